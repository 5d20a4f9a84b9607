//! `export`: writes the keys of one revision as JSON lines.
//!
//! The first and the last record are marked, so that `import` recognizes a truncated file. The marks are fields and not
//! records, because scripts and Varve 0.4 expect a key in every line.
use std::ffi::OsString;
use std::io::{BufWriter, Write as _};

use clap::{Args, value_parser};
use serde_json::json;
use varve_client::Client;
use varve_client::proto::etcdserverpb::{LeaseTimeToLiveRequest, RangeRequest};
use varve_client::undo::{self, Cursor, Selection, Source};

use crate::console::Progress;
use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::{Format, tell};
use crate::id::Id;
use crate::json_text::bytes_value;

const KINE_HAS_NO_LEASES: &str = "lease time to live is not supported";

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Key to export, or the prefix with --prefix. Without it, all keys are exported.
    #[arg(value_name = "KEY")]
    selected: Option<OsString>,
    /// Export all keys that start with KEY.
    #[arg(long)]
    prefix: bool,
    /// Revision to export (default: the current one).
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(1..))]
    rev: Option<i64>,
}

impl Export {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        context
            .form
            .require("export", &[Format::Simple, Format::Json])?;
        let keys = match self.selected.map(|key| key.into_encoded_bytes().into()) {
            Some(key) if !self.prefix => Selection::Key(key),
            prefix => Selection::Prefix(prefix.unwrap_or_default()),
        };
        let probe = RangeRequest {
            count_only: true,
            revision: self.rev.unwrap_or(0),
            ..keys.range()
        };
        let client = context.client()?;
        let probe = checked(&client, client.range(probe).await)?;
        let (total, header) = (probe.count, probe.header.unwrap_or_default());
        let revision = self.rev.unwrap_or(header.revision);
        let has_ttls_as_leases = header.cluster_id == 0 && is_kine(&client).await?;
        if total == 0 && matches!(keys, Selection::Key(_)) {
            return Err(Failure::new(
                Exit::Error,
                "failed to export: no such key; for a prefix, add --prefix",
            ));
        }
        let incomplete = |error| {
            let text = format!("failed to export, so the output is incomplete: {error}");
            match &error {
                undo::Error::Client(error) => Failure::of_request(error, text),
                _ => Failure::new(Exit::Error, text),
            }
        };
        let mut progress = Progress::of_keys(total.cast_unsigned());
        let mut cursor = Cursor::new(&client, &keys, Source::revision(revision));
        let mut out = BufWriter::new(std::io::stdout());
        let (mut next, mut count) = (cursor.next().await.map_err(incomplete)?, 0_u64);
        while let Some(pair) = next {
            next = cursor.next().await.map_err(incomplete)?;
            let mut line = json!({
                "key": bytes_value(&pair.key),
                "value": bytes_value(&pair.value),
                "lease": (pair.lease != 0).then(|| Id::from(pair.lease)),
                "revision": pair.mod_revision,
            });
            if has_ttls_as_leases && pair.lease != 0 {
                line["ttl"] = pair.lease.into();
            }
            for (mark, applies) in [("first", count == 0), ("last", next.is_none())] {
                if applies {
                    line[mark] = true.into();
                }
            }
            count += 1;
            if next.is_none() {
                line["count"] = count.into();
            }
            writeln!(out, "{line}")?;
            progress.advance(1);
        }
        drop(progress);
        out.flush()?;
        tell(format_args!("Exported {count} keys at revision {revision}"))
    }
}

/// kine has no leases: it returns the requested TTL as the ID, and expires each key on its own.
async fn is_kine(client: &Client) -> Result<bool, Failure> {
    let request = LeaseTimeToLiveRequest::default();
    match client.lease_time_to_live(request).await {
        Err(error)
            if error
                .status()
                .is_some_and(|it| it.message == KINE_HAS_NO_LEASES) =>
        {
            Ok(true)
        }
        outcome => checked(client, outcome).map(|_| false),
    }
}
