//! Reads the uncompacted events of a key or prefix.
use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use varve_client::proto::etcdserverpb::{
    MemberListRequest, RangeRequest, ResponseHeader, WatchCreateRequest,
};
use varve_client::proto::mvccpb::Event;
use varve_client::proto::mvccpb::event::EventType;
use varve_client::{Client, Code, Error, RangeReader, Status};

use crate::ctl::context::checked;
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::tell;

/// The interval between progress requests.
const PAUSE: Duration = Duration::from_millis(120);
/// Consecutive progress notifications that mean there are no more events. Early etcd 3.5 releases send one before they
/// have read the history, which they do every 100 ms.
const QUIET_RESPONSES: usize = 3;
/// The time without progress after which the endpoint may be a gRPC proxy, which ignores progress requests.
const PROXY_SUSPECTED_AFTER: Duration = Duration::from_secs(1);
/// Each compaction during the read restarts it.
const ATTEMPTS: usize = 10;
const OUTAGE_ADVICE: &str = "Note: --consistency s reads one member's history without a quorum, but a password login needs one; \
    `etcd-dump-db history` reads a data directory without logging in";

#[derive(Debug)]
pub(super) struct Query {
    /// The keys and the read consistency.
    pub(super) range: RangeRequest,
    /// The number of newest events to keep.
    pub(super) limit: usize,
    /// How long the watch may make no progress.
    pub(super) stall_timeout: Duration,
}

/// What the server still has of the keys.
#[derive(Debug)]
pub(super) struct KeyHistory {
    pub(super) header: ResponseHeader,
    /// The compaction revision, if there is one.
    pub(super) compacted: Option<i64>,
    /// A put for each key at the compaction revision, and the later events with their previous values, oldest first.
    pub(super) events: VecDeque<Event>,
    /// The number of older events beyond the limit.
    pub(super) omitted: usize,
}

impl KeyHistory {
    fn truncate(&mut self, limit: usize) {
        let excess = self.events.len().saturating_sub(limit);
        self.events.drain(..excess);
        self.omitted += excess;
    }
}

pub(super) async fn read(client: &Client, query: &Query) -> Result<KeyHistory, Failure> {
    let mut compacted = None;
    for _ in 0..ATTEMPTS {
        match read_since(client, query, compacted).await {
            Err(Error::Compacted { revision }) => compacted = Some(revision),
            // Only a watch reports the new compaction revision.
            Err(error) if error.code() == Some(Code::OutOfRange) => compacted = None,
            Err(error) if error.code() == Some(Code::DeadlineExceeded) => {
                tell(OUTAGE_ADVICE)?;
                return checked(client, Err(error));
            }
            outcome => return checked(client, outcome),
        }
    }
    let text = "failed to read the history: it was compacted during every attempt";
    Err(Failure::new(Exit::Error, text))
}

async fn read_since(
    client: &Client,
    query: &Query,
    compacted: Option<i64>,
) -> Result<KeyHistory, Error> {
    let now = client
        .range(RangeRequest {
            limit: 1,
            ..query.range.clone()
        })
        .await?;
    // The last event is known in advance only for a single key that exists.
    let only_key = now.kvs.first().filter(|_| query.range.range_end.is_empty());
    let current = only_key.map(|pair| pair.mod_revision);
    let mut history = KeyHistory {
        header: now.header.unwrap_or_default(),
        compacted,
        events: VecDeque::new(),
        omitted: 0,
    };
    if let Some(revision) = compacted {
        read_base(client, query, revision, &mut history).await?;
    }
    if current.is_none() || current > compacted {
        follow(client, query, current, &mut history).await?;
    }
    Ok(history)
}

/// Adds the keys at the compaction revision.
async fn read_base(
    client: &Client,
    query: &Query,
    revision: i64,
    history: &mut KeyHistory,
) -> Result<(), Error> {
    let request = RangeRequest {
        revision,
        ..query.range.clone()
    };
    let keep_newest = |history: &mut KeyHistory| {
        history.events.make_contiguous().sort_by_key(revision_of);
        history.truncate(query.limit);
    };
    let mut reader = RangeReader::new(client, request);
    while let Some(page) = reader.next_page().await? {
        let puts = page.into_iter().map(|pair| Event {
            kv: Some(pair),
            ..Event::default()
        });
        history.events.extend(puts);
        if history.events.len() / 2 > query.limit {
            keep_newest(history);
        }
    }
    keep_newest(history);
    Ok(())
}

pub(super) fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |pair| pair.mod_revision)
}

fn covers(range: &RangeRequest, key: &[u8]) -> bool {
    let start: &[u8] = &range.key;
    match &range.range_end[..] {
        [] => key == start,
        [0] => key >= start,
        end => (start..end).contains(&key),
    }
}

/// A gRPC proxy lists itself, without an ID, instead of the members.
async fn is_proxy(client: &Client) -> bool {
    let list = client.member_list(MemberListRequest::default());
    let list = timeout(PROXY_SUSPECTED_AFTER * 5, list).await;
    matches!(list, Ok(Ok(list)) if list.members.iter().all(|it| it.id == 0))
}

fn explain_refusal(error: Error) -> Error {
    if !error.to_string().contains("permission denied") {
        return error;
    }
    let text = "through a gRPC proxy, this history needs permission to read all keys; set --endpoints to a member";
    Status::new(Code::FailedPrecondition, text).into()
}

/// Adds the events up to the key's `current` mod revision, or else up to the revision in the header.
async fn follow(
    client: &Client,
    query: &Query,
    current: Option<i64>,
    history: &mut KeyHistory,
) -> Result<(), Error> {
    let stalled = || {
        let text = "the watch on the history made no progress; raise --command-timeout";
        Error::from(Status::new(Code::Unavailable, text))
    };
    let (compacted, last) = (history.compacted, history.header.revision);
    // Starting after the compaction revision would miss a deletion at that revision. It could also be in the
    // future, and servers send no progress notifications to such a watcher.
    let request = WatchCreateRequest {
        key: query.range.key.clone(),
        range_end: query.range.range_end.clone(),
        start_revision: compacted.unwrap_or(1),
        prev_kv: true,
        ..WatchCreateRequest::default()
    };
    let is_new = |event: &Event| {
        let revision = revision_of(event);
        let is_wanted = event
            .kv
            .as_ref()
            .is_some_and(|it| covers(&query.range, &it.key));
        is_wanted
            && revision <= last
            && (Some(revision) > compacted || event.r#type() == EventType::Delete)
    };
    let watcher = timeout(query.stall_timeout, client.watch(request.clone())).await;
    let mut watcher = watcher.map_err(|_| stalled())??;
    let (mut seen, mut quiet, mut progressed) = (0, 0, Instant::now());
    let mut may_be_proxy = current.is_none();
    while quiet < QUIET_RESPONSES && seen < current.unwrap_or(last) {
        let Ok(response) = timeout(PAUSE, watcher.next()).await else {
            if progressed.elapsed() > query.stall_timeout {
                return Err(stalled());
            }
            if may_be_proxy && progressed.elapsed() > PROXY_SUSPECTED_AFTER {
                may_be_proxy = false;
                if Box::pin(is_proxy(client)).await {
                    // Revision 1 has no events.
                    if last == 1 {
                        break;
                    }
                    // Every later revision has an event for some key, which shows how far the watch has come.
                    let all_keys = WatchCreateRequest {
                        key: "\0".into(),
                        range_end: "\0".into(),
                        start_revision: request.start_revision.max(seen + 1),
                        ..request.clone()
                    };
                    let wider =
                        timeout(query.stall_timeout, Box::pin(client.watch(all_keys))).await;
                    watcher = wider.map_err(|_| stalled())?.map_err(explain_refusal)?;
                    progressed = Instant::now();
                }
            }
            watcher.request_progress();
            continue;
        };
        let closed = || Error::WatchCanceled("the watch ended unexpectedly".to_owned());
        let response = response.ok_or_else(closed)??;
        if let Some(newest) = response.events.last() {
            (seen, quiet, progressed) = (revision_of(newest), 0, Instant::now());
            history
                .events
                .extend(response.events.into_iter().filter(is_new));
            history.truncate(query.limit);
        } else if current.is_none() && response.header.is_some_and(|h| h.revision >= last) {
            (quiet, progressed) = (quiet + 1, Instant::now());
            sleep(PAUSE).await;
            watcher.request_progress();
        }
    }
    Ok(())
}
