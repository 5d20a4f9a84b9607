//! Reads the uncompacted events of one key.
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep, timeout};
use varve_client::proto::etcdserverpb::{RangeRequest, ResponseHeader, WatchCreateRequest};
use varve_client::proto::mvccpb::{Event, KeyValue};
use varve_client::{Client, Code, Error, Status};

use crate::ctl::context::checked;
use crate::ctl::failure::{Exit, Failure};

/// The interval between progress requests.
const PAUSE: Duration = Duration::from_millis(120);
/// Consecutive progress notifications that mean there are no more events. Early etcd 3.5 releases send one before they
/// have read the history, which they do every 100 ms.
const QUIET_RESPONSES: usize = 3;
/// Each compaction during the read restarts it.
const ATTEMPTS: usize = 10;

/// What the server still has of a key.
#[derive(Debug)]
pub(super) struct KeyHistory {
    pub(super) header: ResponseHeader,
    /// The compaction revision, if there is one.
    pub(super) compacted: Option<i64>,
    /// The key at the compaction revision.
    pub(super) base: Option<KeyValue>,
    /// Later events, oldest first.
    pub(super) events: Vec<Event>,
}

/// Fails if the watch makes no progress for `stall_timeout`.
pub(super) async fn read(
    client: &Client,
    key: &Bytes,
    stall_timeout: Duration,
) -> Result<KeyHistory, Failure> {
    let mut compacted = None;
    for _ in 0..ATTEMPTS {
        match read_since(client, key, compacted, stall_timeout).await {
            Err(Error::Compacted { revision }) => compacted = Some(revision),
            // Only a watch reports the new compaction revision.
            Err(error) if error.code() == Some(Code::OutOfRange) => compacted = None,
            outcome => return checked(client, outcome),
        }
    }
    let text = "failed to read the history: it was compacted during every attempt";
    Err(Failure::new(Exit::Error, text))
}

async fn read_since(
    client: &Client,
    key: &Bytes,
    compacted: Option<i64>,
    stall_timeout: Duration,
) -> Result<KeyHistory, Error> {
    let now = client.get(key.clone()).await?;
    let header = now.header.unwrap_or_default();
    let current = now.kvs.first().map(|pair| pair.mod_revision);
    let mut base = None;
    if let Some(revision) = compacted {
        let request = RangeRequest {
            revision,
            ..varve_client::get(key.clone())
        };
        base = client.range(request).await?.kvs.pop();
    }
    let base_revision = base.as_ref().map(|pair| pair.mod_revision);
    let mut events = Vec::new();
    if current.is_none() || current != base_revision {
        // Starting after the compaction revision would miss a deletion at that revision. It could also be in the
        // future, and servers send no progress notifications to such a watcher.
        let request = WatchCreateRequest {
            key: key.clone(),
            start_revision: compacted.unwrap_or(1),
            ..WatchCreateRequest::default()
        };
        events = follow(client, request, current, header.revision, stall_timeout).await?;
        let wanted = base_revision.unwrap_or(0) + 1..=header.revision;
        events.retain(|event| wanted.contains(&revision_of(event)));
    }
    Ok(KeyHistory {
        header,
        compacted,
        base,
        events,
    })
}

pub(super) fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |pair| pair.mod_revision)
}

/// Collects events up to the key's `current` mod revision, or, if the key is missing, up to the store's `last` one.
async fn follow(
    client: &Client,
    request: WatchCreateRequest,
    current: Option<i64>,
    last: i64,
    stall_timeout: Duration,
) -> Result<Vec<Event>, Error> {
    let stalled = || {
        let text = "the watch on the key's history made no progress; raise --command-timeout";
        Error::from(Status::new(Code::Unavailable, text))
    };
    let watcher = timeout(stall_timeout, client.watch(request)).await;
    let mut watcher = watcher.map_err(|_| stalled())??;
    let mut found: Vec<Event> = Vec::new();
    let (mut quiet, mut progressed) = (0, Instant::now());
    while quiet < QUIET_RESPONSES && found.last().map_or(0, revision_of) < current.unwrap_or(last) {
        let Ok(response) = timeout(PAUSE, watcher.next()).await else {
            if progressed.elapsed() > stall_timeout {
                return Err(stalled());
            }
            watcher.request_progress();
            continue;
        };
        let closed = || Error::WatchCanceled("the watch ended unexpectedly".to_owned());
        let response = response.ok_or_else(closed)??;
        if !response.events.is_empty() {
            (quiet, progressed) = (0, Instant::now());
            found.extend(response.events);
        } else if current.is_none() && response.header.is_some_and(|h| h.revision >= last) {
            (quiet, progressed) = (quiet + 1, Instant::now());
            sleep(PAUSE).await;
            watcher.request_progress();
        }
    }
    Ok(found)
}
