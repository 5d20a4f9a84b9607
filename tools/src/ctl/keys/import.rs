//! `import`: applies a file of keys, as `undo --from FILE --apply` does.
use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use varve_client::proto::etcdserverpb::{LeaseGrantRequest, LeaseTimeToLiveRequest};
use varve_client::undo::{Action, Conflict, ReadBack, Undo};
use varve_client::{Client, KeepAlive};

use super::undo::lines::{Lines, Rules};
use super::undo::options::{Purpose, WriteFlags};
use super::undo::{detail, explain, vanished_failure, warn};
use crate::console::Progress;
use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::{Format, say};
use crate::go_text::go_quoted;

const COMMAND: &str = "import";

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// Output of `varvectl export`, `etcdctl get -w json`, `etcd-dump-db get --json` or
    /// `etcd-dump-wal --deleted`, or - for standard input. It may be compressed with gzip or zstd.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    write: WriteFlags,
    /// Also restore values that the WAL could not confirm.
    #[arg(long)]
    unconfirmed: bool,
    /// Accept an export that lacks its first or last record, or a limited response of etcdctl.
    #[arg(long)]
    partial: bool,
    /// Directory for a temporary copy of the values (default $TMPDIR).
    #[arg(long, value_name = "DIR")]
    temp_dir: Option<PathBuf>,
}

impl Import {
    /// Lists each key of a file of deletions, and shows a progress bar for any other file.
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        context.form.require(COMMAND, &[Format::Simple])?;
        let rules = Rules {
            prefix: b"",
            keeps: &|_| true,
            allows_unconfirmed: self.unconfirmed,
            allows_partial: self.partial,
            overwrites: self.write.overwrite,
        };
        let lines = Lines::read(
            &self.file,
            &self.temp_dir.unwrap_or_else(std::env::temp_dir),
            &rules,
        )?;
        let purpose = if lines.has_deletions {
            Purpose::Deletions
        } else {
            Purpose::Copy
        };
        let options = self.write.options(purpose, true);

        for skipped in &lines.skipped {
            say(format_args!("skipped {skipped}"))?;
        }
        lines.check_objects(self.write.controllers_stopped)?;
        let (mut total, mut restored) = (lines.skipped.len(), 0);
        let mut progress = (!lines.has_deletions).then(|| Progress::on_terminal(lines.value_bytes));
        let (client, object_revision) = (context.client()?, lines.object_revision);
        // A short lease must outlast the import.
        let _renewals = grant_leases(&client, &lines.ttls).await?;
        let (keys, source) = lines.into_source();
        let explain = |error| explain(error, COMMAND, options, &client);
        let mut undo = Undo::start(&client, keys.clone(), source(), options)
            .await
            .map_err(explain)?;
        let mut read_back = ReadBack::default();
        while let Some(steps) = undo
            .next()
            .await
            .map_err(|error| stopped(explain(error), restored))?
        {
            read_back.record(&steps);
            total += steps.len();
            for step in steps {
                let key = go_quoted(&step.key);
                let skipped = match step.action {
                    Action::Conflict(Conflict::Modified) => {
                        Some("it exists (--overwrite)".to_owned())
                    }
                    Action::Conflict(Conflict::LeaseExpired) => {
                        Some("its lease is gone (--detach-expired-leases)".to_owned())
                    }
                    Action::Conflict(_) => Some(detail(&step)),
                    _ => None,
                };
                restored += usize::from(skipped.is_none());
                match (skipped, &mut progress) {
                    (Some(reason), _) => say(format_args!("skipped {key}: {reason}"))?,
                    (None, Some(progress)) => {
                        progress.advance(step.old.map_or(0, |old| old.value.len() as u64));
                    }
                    (None, None) => say(format_args!("restored {key}"))?,
                }
            }
        }
        drop(progress);
        let vanished = read_back
            .vanished(&client, &keys, None)
            .await
            .map_err(explain)?;
        for key in &vanished {
            say(format_args!("vanished {}", go_quoted(key)))?;
        }
        say(format_args!(
            "Restored {} of {total} keys",
            restored - vanished.len()
        ))?;
        if let Some(revision) = object_revision.filter(|it| *it > undo.as_of()) {
            warn(&format!(
                "the objects are from revision {revision}, but this cluster was at {}, and their watchers would miss changes. \
                 Before an API server uses it, save a snapshot, and pass that to `varve recover`",
                undo.as_of()
            ));
        }
        let cause = match total - restored {
            _ if !vanished.is_empty() => return Err(vanished_failure(vanished.len(), COMMAND)),
            _ if total == 0 => "the input lists no keys".to_owned(),
            0 => return Ok(()),
            skipped => format!("skipped {skipped} of {total} keys"),
        };
        Err(Failure::new(
            Exit::Error,
            format!("failed to import: {cause}"),
        ))
    }
}

/// Creates kine's leases under their own IDs, so that a repeated import finds its keys unchanged.
async fn grant_leases(
    client: &Client,
    ttls: &BTreeMap<i64, i64>,
) -> Result<Vec<KeepAlive>, Failure> {
    let mut renewals = Vec::new();
    for (&id, &ttl) in ttls {
        let lease = client.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false });
        let lease = checked(client, lease.await)?;
        if lease.ttl < 0 {
            checked(
                client,
                client.lease_grant(LeaseGrantRequest { id, ttl }).await,
            )?;
        }
        renewals.push(client.keep_alive(id));
    }
    Ok(renewals)
}

/// Adds the progress to a failure.
fn stopped(mut failure: Failure, restored: usize) -> Failure {
    let progress = |message| {
        format!(
            "{message} (stopped after at least {restored} keys; it is safe to repeat the command)"
        )
    };
    failure.message = failure.message.map(progress);
    failure
}
