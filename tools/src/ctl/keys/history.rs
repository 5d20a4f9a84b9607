//! `history`: every revision of a key that is still kept, and what changed.
use std::ffi::OsString;
use std::fmt::Write as _;
use std::io::IsTerminal as _;
use std::os::unix::ffi::OsStringExt as _;
use std::time::Duration;

use clap::Args;
use varve_client::proto::etcdserverpb::{RangeRequest, WatchCreateRequest, WatchResponse};
use varve_client::proto::mvccpb::event::EventType;
use varve_client::proto::mvccpb::{Event, KeyValue};
use varve_client::{Client, Error};
use varve_console::{Side, changed_lines};

use crate::console::terminal_shows_colours;
use crate::ctl::context::{Context, checked};
use crate::ctl::failure::Failure;
use crate::ctl::output::{Answer, Format, say};
use crate::go_text::{Signed, go_quoted, printable};

/// Between two questions to the server whether there is more.
const PAUSE: Duration = Duration::from_millis(120);
/// Answers in a row, without an event between them, by which a server is believed that there is no more. Early releases of
/// etcd 3.5 say so before they have looked into the history, which they do every 100 ms.
const QUIET_ANSWERS: usize = 3;

/// Shows the uncompacted revisions of a key.
#[derive(Debug, Args)]
pub(crate) struct History {
    /// Key whose revisions to show.
    #[arg(value_name = "KEY", required = true, num_args = 1, action = clap::ArgAction::Set)]
    args: Vec<OsString>,
}

impl History {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let Ok([key]) = <[OsString; 1]>::try_from(self.args) else {
            return Err(Failure::arguments("history command needs exactly one key"));
        };
        let key = key.into_vec();
        let client = context.client()?;
        let now = checked(&client, client.get(key.clone()).await)?;
        let current = now.kvs.first().map_or(0, |pair| pair.mod_revision);
        let header = now.header.unwrap_or_default();
        let (base, events) = events(&client, &key, current, header.revision).await?;
        if context.form.format != Format::Simple {
            let first = base.into_iter().map(|pair| Event {
                kv: Some(pair),
                ..Event::default()
            });
            return context.print(&Answer::Watch(WatchResponse {
                header: Some(header),
                events: first.chain(events).collect(),
                ..WatchResponse::default()
            }));
        }
        let colours = std::io::stdout().is_terminal() && terminal_shows_colours();
        let mut before = None;
        if let Some(pair) = base {
            say(format_args!(
                "{} (older revisions are compacted)",
                heading(&pair)
            ))?;
            say(changes(None, &pair, colours).trim_end())?;
            before = Some(pair);
        }
        for event in events {
            let is_deletion = event.r#type() == EventType::Delete;
            let pair = event.kv.unwrap_or_default();
            if is_deletion {
                say(format_args!("revision {}: deleted", pair.mod_revision))?;
                before = None;
            } else {
                say(heading(&pair))?;
                say(changes(before.as_ref(), &pair, colours).trim_end())?;
                before = Some(pair);
            }
        }
        Ok(())
    }
}

fn heading(pair: &KeyValue) -> String {
    let (revision, version) = (pair.mod_revision, pair.version);
    let lease = match pair.lease {
        0 => String::new(),
        lease => format!(", lease {:016x}", Signed(lease)),
    };
    format!("revision {revision}: version {version}{lease}")
}

/// The key's events up to `last`, oldest first, and the pair that stood before them if history begins later. `current`: when
/// the pair of today was written, 0 if there is none.
async fn events(
    client: &Client,
    key: &[u8],
    current: i64,
    last: i64,
) -> Result<(Option<KeyValue>, Vec<Event>), Failure> {
    let (base, mut events) = match follow(client, key, 1, current).await {
        Err(Error::Compacted { revision }) => {
            let request = RangeRequest {
                key: key.to_vec().into(),
                revision,
                ..RangeRequest::default()
            };
            let base = checked(client, client.range(request).await)?.kvs.pop();
            let is_newest = base
                .as_ref()
                .is_some_and(|pair| pair.mod_revision == current);
            let events = if is_newest {
                Vec::new()
            } else {
                follow(client, key, revision + 1, current).await?
            };
            (base, events)
        }
        all => (None, all?),
    };
    events.retain(|event| written(event) <= last);
    Ok((base, events))
}

fn written(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |pair| pair.mod_revision)
}

/// The events from `start` on, up to `current` or until the server has no more.
async fn follow(
    client: &Client,
    key: &[u8],
    start: i64,
    current: i64,
) -> Result<Vec<Event>, Error> {
    let request = WatchCreateRequest {
        key: key.to_vec().into(),
        start_revision: start,
        ..WatchCreateRequest::default()
    };
    let mut watcher = client.watch(request).await?;
    let mut found: Vec<Event> = Vec::new();
    let mut quiet = 0;
    while quiet < QUIET_ANSWERS && (current == 0 || found.last().map_or(0, written) < current) {
        let Ok(answer) = tokio::time::timeout(PAUSE, watcher.next()).await else {
            watcher.request_progress();
            continue;
        };
        let Some(answer) = answer.transpose()? else {
            break;
        };
        if answer.events.is_empty() {
            quiet += 1;
            tokio::time::sleep(PAUSE).await;
            watcher.request_progress();
        } else {
            quiet = 0;
        }
        found.extend(answer.events);
    }
    Ok(found)
}

/// The lines of a value that are new, gone, or near those; of a value that is no text, the value.
fn changes(before: Option<&KeyValue>, pair: &KeyValue, colours: bool) -> String {
    let text = |pair: &KeyValue| {
        let lines = pair.value.split(|byte| *byte == b'\n');
        if lines.into_iter().all(|line| printable(line).is_some()) {
            String::from_utf8_lossy(&pair.value).into_owned()
        } else {
            go_quoted(&pair.value)
        }
    };
    let (old, new) = (before.map(text).unwrap_or_default(), text(pair));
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
        out.push_str("  (value unchanged)\n");
    }
    out
}

#[cfg(test)]
mod tests;
