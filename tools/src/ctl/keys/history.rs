//! `history`: the uncompacted revisions of a key or prefix, with their changes, times and authors.
mod authors;
mod events;

use std::ffi::OsString;
use std::fmt::Write as _;
use std::io::IsTerminal as _;
use std::os::unix::ffi::OsStringExt as _;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use serde_json::{Value, json};
use varve_client::proto::etcdserverpb::WatchResponse;
use varve_client::proto::json::{method, write_struct};
use varve_client::proto::mvccpb::KeyValue;
use varve_client::proto::mvccpb::event::EventType;
use varve_client::proto::prost::Message as _;
use varve_console::{Side, changed_lines};
use varve_diagnosis::reports::Change;
use varve_kubernetes::{decode, yaml};

use self::events::{Query, revision_of};
use super::get::is_serializable;
use crate::console::terminal_shows_colours;
use crate::ctl::context::Context;
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::{Answer, Format, say, say_json, tell};
use crate::go_text::{Signed, go_quoted, printable};

/// How long a server may scan its history without finding an event, unless `--command-timeout` is set.
const STALL_TIMEOUT: Duration = Duration::from_mins(1);

/// Shows the uncompacted revisions of a key or prefix.
#[derive(Debug, Args)]
pub(crate) struct History {
    /// Key whose revisions to show, or the prefix with --prefix.
    #[arg(value_name = "KEY", required = true, num_args = 1, action = clap::ArgAction::Set)]
    args: Vec<OsString>,
    /// Show the changes of all keys that start with KEY.
    #[arg(long)]
    prefix: bool,
    /// Show only the newest N changes (0 is no limit).
    #[arg(long, value_name = "N", default_value_t = 0)]
    limit: usize,
    /// Read consistency: linearizable (l), or serializable (s), which needs no quorum but may miss
    /// the newest changes.
    #[arg(long, default_value = "l", value_name = "l|s")]
    consistency: String,
}

impl History {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let Ok([key]) = <[OsString; 1]>::try_from(self.args) else {
            return Err(Failure::arguments("history command needs exactly one key"));
        };
        let key = Bytes::from(key.into_vec());
        let mut range = if self.prefix {
            varve_client::range_prefix(key)
        } else {
            varve_client::get(key)
        };
        range.serializable = is_serializable(&self.consistency)?;
        let query = Query {
            range,
            limit: if self.limit == 0 {
                usize::MAX
            } else {
                self.limit
            },
            stall_timeout: context.long_timeout().unwrap_or(STALL_TIMEOUT),
        };
        let client = context.client()?;
        let mut found = Box::pin(events::read(&client, &query)).await?;
        if found.omitted > 0 {
            tell(format_args!(
                "Older changes omitted by --limit: {}",
                found.omitted
            ))?;
        }
        if let Some(revision) = found
            .compacted
            .filter(|_| !found.events.is_empty() || context.form.format != Format::Simple)
        {
            tell(format_args!(
                "History before revision {revision} is compacted."
            ))?;
        }
        let previous: Vec<_> = found
            .events
            .iter_mut()
            .map(|event| event.prev_kv.take())
            .collect();
        let response = WatchResponse {
            header: Some(found.header),
            events: found.events.into(),
            ..WatchResponse::default()
        };
        let format = context.form.format;
        if !matches!(format, Format::Simple | Format::Json) {
            return context.print(&Answer::Watch(response));
        }
        let mut revisions: Vec<_> = response.events.iter().map(revision_of).collect();
        revisions.dedup();
        let known = Box::pin(authors::find(context, &client, &revisions)).await?;
        if format == Format::Json {
            return say_json(&to_json(&response, &known.values().collect::<Vec<_>>())?);
        }
        if revisions.is_empty() {
            return match found.compacted {
                Some(revision) => tell(format_args!(
                    "No revisions found. History before revision {revision} is compacted."
                )),
                None => tell("No revisions found."),
            };
        }
        let colours = std::io::stdout().is_terminal() && terminal_shows_colours();
        for (event, before) in response.events.into_iter().zip(previous) {
            let is_deletion = event.r#type() == EventType::Delete;
            let pair = event.kv.unwrap_or_default();
            let revision = pair.mod_revision;
            let origin = known.get(&revision).map_or_default(authors::describe);
            let key = if self.prefix {
                go_quoted(&pair.key) + " "
            } else {
                String::new()
            };
            let note = if Some(revision) <= found.compacted {
                " (older revisions are compacted)"
            } else {
                ""
            };
            if is_deletion {
                say(format_args!(
                    "{key}revision {revision}: deleted{origin}{note}"
                ))?;
            } else {
                say(format_args!("{key}{}{origin}{note}", heading(&pair)))?;
                say(changes(before.as_ref(), &pair, colours).trim_end())?;
            }
        }
        Ok(())
    }
}

/// The fields of `watch -w json`, followed by `Changes`.
fn to_json(response: &WatchResponse, known: &[&Change]) -> Result<Value, Failure> {
    let failed = |error: &dyn std::fmt::Display| {
        Failure::new(
            Exit::Error,
            format!("failed to encode the history: {error}"),
        )
    };
    let watch = method("etcdserverpb.Watch", "Watch").ok_or_else(|| failed(&"no schema"))?;
    let mut text = String::new();
    write_struct(watch.response, &response.encode_to_vec(), &mut text).map_err(|e| failed(&e))?;
    let mut message: Value = serde_json::from_str(&text).map_err(|e| failed(&e))?;
    let events = message.get_mut("events").map_or(json!([]), Value::take);
    Ok(json!({
        "Header": message["header"],
        "Events": events,
        "CompactRevision": 0,
        "Canceled": false,
        "Created": false,
        "Changes": known,
    }))
}

fn heading(pair: &KeyValue) -> String {
    let (revision, version) = (pair.mod_revision, pair.version);
    let lease = match pair.lease {
        0 => String::new(),
        lease => format!(", lease {:016x}", Signed(lease)),
    };
    format!("revision {revision}: version {version}{lease}")
}

/// A diff of two values. Kubernetes objects are decoded, and other binary values are quoted.
fn changes(before: Option<&KeyValue>, pair: &KeyValue, colours: bool) -> String {
    let text = |pair: &KeyValue| {
        let lines = pair.value.split(|byte| *byte == b'\n');
        if lines.into_iter().all(|line| printable(line).is_some()) {
            String::from_utf8_lossy(&pair.value).into_owned()
        } else {
            go_quoted(&pair.value)
        }
    };
    let decoded = |pair: &KeyValue| match decode(&pair.value) {
        Some(Ok(object)) => yaml(&object.json),
        Some(Err(opaque)) => format!("# {opaque}\n{}", text(pair)),
        None => text(pair),
    };
    let (mut old, mut new) = (before.map_or_default(decoded), decoded(pair));
    // Different bytes can decode to the same text.
    if old == new {
        (old, new) = (before.map_or_default(text), text(pair));
    }
    let mut out = String::new();
    for (side, line) in changed_lines(&old, &new, 1) {
        let (sign, colour) = match side {
            Side::Old => ('-', "\x1b[31m"),
            Side::New => ('+', "\x1b[32m"),
            Side::Both => (' ', ""),
            Side::Gap => continue,
        };
        let written = if colours && !colour.is_empty() {
            writeln!(out, "{colour}{sign} {line}\x1b[0m")
        } else {
            writeln!(out, "{sign} {line}")
        };
        written.expect("a String takes everything");
    }
    if out.is_empty() {
        out.push_str(before.map_or("  (empty value)\n", |_| "  (value unchanged)\n"));
    }
    out
}

#[cfg(test)]
mod tests;
