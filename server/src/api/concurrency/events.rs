//! The changes of some keys, one after another.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::sync::Notify;
use varve_mvcc::store::{WatchItem, WatchStream};
use varve_mvcc::{Event, WatchOptions};
use varve_proto::rpc::{RpcError, Status};

use crate::member::core::Core;

/// Gives out the events of one watcher.
pub(super) struct Events {
    watcher: WatchStream,
    changed: Arc<Notify>,
    /// With the revision up to which everything was told.
    taken: VecDeque<(i64, Event)>,
}

impl Events {
    pub(super) fn open(core: &Core, options: WatchOptions) -> Result<Self, Status> {
        let changed = Arc::new(Notify::new());
        let wake = Arc::clone(&changed);
        let watcher = core
            .store()
            .watch_stream(Arc::new(move || wake.notify_one()));
        let watching = watcher.watch(options);
        watching.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Self {
            watcher,
            changed,
            taken: VecDeque::new(),
        })
    }

    /// The next change; `None` if it was compacted before it was read.
    ///
    /// # Errors
    /// The store failed.
    pub(super) async fn next(&mut self) -> Result<Option<(i64, Event)>, Status> {
        loop {
            if let Some(event) = self.taken.pop_front() {
                return Ok(Some(event));
            }
            let items = self.watcher.drain(usize::MAX);
            if items.is_empty() {
                self.changed.notified().await;
            }
            for item in items {
                let revision = match &item {
                    WatchItem::Events { revision, .. } => *revision,
                    WatchItem::Compacted { .. } => return Ok(None),
                    WatchItem::Failed { .. } => return Err(RpcError::Stopped.into()),
                    WatchItem::Progress { .. } => continue,
                };
                let events = item.events()?;
                self.taken
                    .extend(events.into_iter().map(|event| (revision, event)));
            }
        }
    }
}
