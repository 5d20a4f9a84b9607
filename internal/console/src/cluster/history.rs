//! The revisions of a key, from the newest back.
use std::time::Duration;

use bytes::Bytes;
use varve_client::proto::etcdserverpb::watch_create_request::FilterType;
use varve_client::proto::etcdserverpb::{RangeRequest, WatchCreateRequest};
use varve_client::proto::mvccpb::KeyValue;
use varve_client::{Client, Code, Error};

/// The interval between progress requests.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// Consecutive progress notifications that end a search. Early etcd 3.5 releases send one before they have replayed
/// history, which they do every 100 ms.
const PROGRESS_NOTIFICATIONS: usize = 3;

/// What stood under a key at some time.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    /// Each state of the key, the newest first.
    pub(crate) states: Vec<KeyValue>,
    /// What is before the last of them.
    pub(crate) before: Before,
}

/// Why no older state is shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Before {
    /// The key was created then.
    #[default]
    Created,
    /// A compaction has removed it.
    Compacted,
    /// Nobody asked for it yet.
    More,
}

/// The key as it was at `revision`; 0 for now.
pub(crate) async fn at(
    client: &Client,
    key: &Bytes,
    revision: i64,
) -> Result<Option<KeyValue>, Error> {
    let request = RangeRequest {
        revision,
        serializable: true,
        ..varve_client::get(key.clone())
    };
    Ok(client.range(request).await?.kvs.pop())
}

/// Up to `limit` states from `newest` back. Each costs one read of one key.
pub(crate) async fn back(
    client: &Client,
    key: &Bytes,
    newest: KeyValue,
    limit: usize,
) -> Result<History, Error> {
    let mut states = vec![newest];
    let before = loop {
        let Some(oldest) = states.last() else {
            break Before::Created;
        };
        if oldest.mod_revision == oldest.create_revision {
            break Before::Created;
        }
        if states.len() >= limit {
            break Before::More;
        }
        match at(client, key, oldest.mod_revision - 1).await {
            Ok(Some(pair)) => states.push(pair),
            Ok(None) => break Before::Created,
            Err(error) if error.code() == Some(Code::OutOfRange) => break Before::Compacted,
            Err(error) => return Err(error),
        }
    };
    Ok(History { states, before })
}

/// The key's last deletion up to `revision` (0 for no limit), unless it was compacted.
///
/// This waits for progress notifications, so the caller must apply a timeout.
pub(crate) async fn last_deletion(
    client: &Client,
    key: &Bytes,
    revision: i64,
) -> Result<Option<i64>, Error> {
    let mut start = 1;
    loop {
        match replay_deletions(client, key, start, revision).await {
            // Resume at the compacted revision itself. The next one may not exist yet, and a server sends no progress
            // notification to a watcher that starts in the future.
            Err(Error::Compacted { revision: oldest }) if oldest > start => start = oldest,
            result => return result,
        }
    }
}

async fn replay_deletions(
    client: &Client,
    key: &Bytes,
    start: i64,
    end: i64,
) -> Result<Option<i64>, Error> {
    let request = WatchCreateRequest {
        key: key.clone(),
        start_revision: start,
        filters: vec![FilterType::Noput.into()],
        ..WatchCreateRequest::default()
    };
    let mut watcher = client.watch(request).await?;
    let end = if end > 0 { end } else { watcher.revision() };
    let (mut last, mut notifications) = (None, 0);
    watcher.request_progress();
    while notifications < PROGRESS_NOTIFICATIONS {
        let Ok(response) = tokio::time::timeout(PROGRESS_INTERVAL, watcher.next()).await else {
            watcher.request_progress();
            continue;
        };
        let closed = || Error::WatchCanceled("the watch closed unexpectedly".to_owned());
        let events = response.ok_or_else(closed)??.events;
        notifications = if events.is_empty() {
            notifications + 1
        } else {
            0
        };
        for deleted in events.into_iter().filter_map(|event| event.kv) {
            if deleted.mod_revision > end {
                return Ok(last);
            }
            last = Some(deleted.mod_revision);
        }
    }
    Ok(last)
}
