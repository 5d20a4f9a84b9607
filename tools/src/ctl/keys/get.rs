//! `get`: reads keys.
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;

use clap::Args;
use varve_client::proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use varve_client::proto::etcdserverpb::{RangeRequest, RangeResponse, RangeStreamResponse};
use varve_client::proto::prost::Message as _;
use varve_client::{Client, Code, Error, Method, Status, range_prefix};

use super::at_time::revision_at;
use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::{Answer, Format};
use crate::flags::{values, warn_of_surplus};

#[derive(Debug, Args)]
pub(crate) struct Get {
    /// Key, and an optional range end (exclusive).
    #[arg(value_names = ["KEY", "RANGE_END"], required = true, num_args = 1..=2, action = clap::ArgAction::Set)]
    args: Vec<OsString>,
    /// Read consistency: linearizable (l), or serializable (s), which may return stale data.
    #[arg(long, default_value = "l", value_name = "l|s")]
    consistency: String,
    /// Sort order: ASCEND or DESCEND.
    #[arg(long, default_value = "", hide_default_value = true)]
    order: String,
    /// Sort target: CREATE, KEY, MODIFY, VALUE or VERSION.
    #[arg(
        long,
        default_value = "",
        hide_default_value = true,
        value_name = "TARGET"
    )]
    sort_by: String,
    /// Maximum number of results (0 is no limit).
    #[arg(long, default_value = "0", value_parser = values::int)]
    limit: i64,
    /// Match all keys that have KEY as a prefix.
    #[arg(long)]
    prefix: bool,
    /// Match all keys greater than or equal to KEY in byte order.
    #[arg(long)]
    from_key: bool,
    /// Revision to read at (0 is the latest).
    #[arg(long, default_value = "0", value_parser = values::int)]
    rev: i64,
    /// Point in time to read at, with one-second resolution: 2026-12-24T18:00:00Z, or -10m for ten
    /// minutes ago. Requires a Varve server.
    #[arg(long, value_name = "TIME", conflicts_with = "rev")]
    at_time: Option<String>,
    /// Get only the keys.
    #[arg(long)]
    keys_only: bool,
    /// Get only the number of keys (requires `-w fields`).
    #[arg(long)]
    count_only: bool,
    /// Print only the values (requires `-w simple`).
    #[arg(long)]
    print_value_only: bool,
    /// Minimum create revision.
    #[arg(long, default_value = "0", value_parser = values::int, value_name = "REV")]
    min_create_rev: i64,
    /// Maximum create revision.
    #[arg(long, default_value = "0", value_parser = values::int, value_name = "REV")]
    max_create_rev: i64,
    /// Minimum mod revision.
    #[arg(long, default_value = "0", value_parser = values::int, value_name = "REV")]
    min_mod_rev: i64,
    /// Maximum mod revision.
    #[arg(long, default_value = "0", value_parser = values::int, value_name = "REV")]
    max_mod_rev: i64,
    /// Receive the result in chunks with the RangeStream RPC (etcd 3.7 or later).
    #[arg(long)]
    stream: bool,
}

const ONE_OF_TWO: &str = "`--prefix` and `--from-key` cannot be set at the same time, choose one";
const TOO_MANY: &str =
    "too many arguments, only accept one argument when `--prefix` or `--from-key` is set";

/// The range that arguments and flags stand for: a key and an end, empty for the key alone.
pub(super) fn range(
    args: Vec<OsString>,
    prefix: bool,
    from_key: bool,
    missing: &'static str,
) -> Result<[Vec<u8>; 2], Failure> {
    let mut args = args.into_iter().map(OsString::into_vec);
    let key = args.next().ok_or_else(|| Failure::arguments(missing))?;
    if prefix && from_key {
        return Err(Failure::arguments(ONE_OF_TWO));
    }
    match args.next() {
        Some(_) if prefix || from_key => Err(Failure::arguments(TOO_MANY)),
        Some(end) => {
            warn_of_surplus(args);
            Ok([key, end])
        }
        None if prefix => {
            let range = range_prefix(key);
            Ok([range.key.into(), range.range_end.into()])
        }
        None if from_key && key.is_empty() => Ok([vec![0], vec![0]]),
        None if from_key => Ok([key, vec![0]]),
        None => Ok([key, Vec::new()]),
    }
}

/// Whether `--consistency` asks for what one server has.
pub(crate) fn is_serializable(consistency: &str) -> Result<bool, Failure> {
    match consistency {
        "l" => Ok(false),
        "s" => Ok(true),
        other => {
            let text = format!("unknown consistency flag {other:?}");
            Err(Failure::new(Exit::Feature, text))
        }
    }
}

impl Get {
    pub(crate) async fn run(mut self, context: &Context) -> Result<(), Failure> {
        let mut form = context.form;
        let (count_only, print_value_only) = (self.count_only, self.print_value_only);
        let stream = self.stream;
        let at_time = self.at_time.take();
        let mut request = self.request()?;
        if count_only && form.format != Format::Fields {
            let text = "--count-only is only for `--write-out=fields`";
            return Err(Failure::arguments(text));
        }
        if print_value_only && form.format != Format::Simple {
            let text = "print-value-only is only for `--write-out=simple`";
            return Err(Failure::arguments(text));
        }
        form.value_only = print_value_only;
        if let Some(when) = at_time {
            request.revision = revision_at(context, &when).await?;
        }
        let client = context.client()?;
        let answer = if stream {
            let timeout = context.global.command_timeout;
            let answer = tokio::time::timeout(timeout, range_stream(&client, &request)).await;
            let timed_out = Status::new(Code::DeadlineExceeded, "context deadline exceeded");
            answer.unwrap_or(Err(timed_out.into()))
        } else {
            client.range(request).await
        };
        form.print(&Answer::Get(checked(&client, answer)?))
    }

    pub(super) fn request(self) -> Result<RangeRequest, Failure> {
        let missing = "get command needs one argument as key and an optional argument as range_end";
        let [key, range_end] = range(self.args, self.prefix, self.from_key, missing)?;
        if self.at_time.is_some() {
            return Err(Failure::arguments(
                "--at-time is not supported in transactions",
            ));
        }
        if self.keys_only && self.count_only {
            let text =
                "`--keys-only` and `--count-only` cannot be set at the same time, choose one";
            return Err(Failure::arguments(text));
        }
        let serializable = is_serializable(&self.consistency)?;
        let unsupported = |text: String| Err(Failure::new(Exit::Feature, text));
        let order = match self.order.to_uppercase().as_str() {
            "" => SortOrder::None,
            "ASCEND" => SortOrder::Ascend,
            "DESCEND" => SortOrder::Descend,
            _ => return unsupported(format!("bad sort order {}", self.order)),
        };
        let target = match self.sort_by.to_uppercase().as_str() {
            "" | "KEY" => SortTarget::Key,
            "CREATE" => SortTarget::Create,
            "MODIFY" => SortTarget::Mod,
            "VALUE" => SortTarget::Value,
            "VERSION" => SortTarget::Version,
            _ => return unsupported(format!("bad sort target {}", self.sort_by)),
        };
        for (name, min, max) in [
            ("CreateRev", self.min_create_rev, self.max_create_rev),
            ("ModRev", self.min_mod_rev, self.max_mod_rev),
        ] {
            if max > 0 && min > max {
                return unsupported(format!("getMin{name}(={min}) > getMax{name}(={max})"));
            }
        }
        // Keys come in ascending order anyway; asked for it, a server would read all of them before it cuts at the limit.
        let is_natural = target == SortTarget::Key && order == SortOrder::Ascend;
        let order = if is_natural { SortOrder::None } else { order };
        Ok(RangeRequest {
            key: key.into(),
            range_end: range_end.into(),
            limit: self.limit,
            revision: self.rev.max(0),
            sort_order: order.into(),
            sort_target: target.into(),
            serializable,
            keys_only: self.keys_only,
            count_only: self.count_only,
            min_mod_revision: self.min_mod_rev.max(0),
            max_mod_revision: self.max_mod_rev.max(0),
            min_create_revision: self.min_create_rev.max(0),
            max_create_revision: self.max_create_rev.max(0),
        })
    }
}

/// Merges the chunks of a RangeStream call into one response.
async fn range_stream(client: &Client, request: &RangeRequest) -> Result<RangeResponse, Error> {
    let method = Method::repeatable("/etcdserverpb.KV/RangeStream");
    let mut chunks = client
        .call_for_many(method, &request.encode_to_vec())
        .await?;
    let mut merged = RangeResponse::default();
    while let Some(RangeStreamResponse { range_response }) = chunks.next().await? {
        let chunk = range_response.unwrap_or_default();
        merged.header = chunk.header.or(merged.header);
        merged.kvs.extend(chunk.kvs);
        merged.more |= chunk.more;
        merged.count = merged.count.max(chunk.count);
    }
    Ok(merged)
}
