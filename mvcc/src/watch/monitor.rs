//! How far the watchers of a stream are behind.
use std::sync::{Arc, Weak};

use bytes::Bytes;

use super::intervals::End;
use super::matcher::Target;
use super::stream::StreamQueue;
use super::watcher::StreamId;
use crate::core::Core;

/// Observes a [`WatchStream`](crate::store::WatchStream) from another thread. It does not keep the store open.
#[derive(Clone, Debug)]
pub struct WatchMonitor {
    pub(super) core: Weak<Core>,
    pub(super) id: StreamId,
    pub(super) queue: Arc<StreamQueue>,
}

/// The position of one watcher.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WatcherProgress {
    /// Its ID on the stream.
    pub id: i64,
    /// The start of its range.
    pub key: Bytes,
    /// The end of its range, as in [`WatchOptions`](crate::WatchOptions).
    pub end: Bytes,
    /// The oldest revision that is queued for it or that it still has to read, if any.
    pub pending: Option<i64>,
}

impl WatchMonitor {
    /// Lists the stream's watchers.
    pub fn watchers(&self) -> Vec<WatcherProgress> {
        let Some(core) = self.core.upgrade() else {
            return Vec::new();
        };
        let watchers = core.hub.registry.lock().watchers_of(self.id);
        let queued = self.queue.oldest_revisions();
        let progress = watchers.into_iter().map(|(spec, unread)| {
            let (key, end) = match spec.target.clone() {
                Target::Key(key) => (key, Bytes::new()),
                Target::Range(key, End::Open) => (key, Bytes::from_static(b"\0")),
                Target::Range(key, End::Before(end)) => (key, end),
            };
            WatcherProgress {
                id: spec.id,
                key,
                end,
                pending: queued.get(&spec.id).copied().or(unread),
            }
        });
        progress.collect()
    }

    /// The bytes that wait in the stream's queue.
    pub fn queued_bytes(&self) -> usize {
        self.queue.bytes()
    }
}
