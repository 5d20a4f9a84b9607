//! The only one who changes a cache.
//!
//! # Invariants
//! 1. What readers see is the prefix as it is at the snapshot's revision, which only grows.
//! 2. `state` has every event up to `heard`. Readers see it once `heard` is beyond what they have been promised.
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use varve_proto::etcdserverpb::WatchResponse;
use varve_proto::mvccpb::event::EventType;

use super::snapshot::detach;
use super::{Change, Shared, Snapshot};
use crate::client::Client;
use crate::error::Error;
use crate::mirror::Mirror;
use crate::watch::Watcher;

/// Pause before the prefix is read again.
const PAUSE: Duration = Duration::from_millis(200);

/// Asks the writer to compare what it has with what the store had at a revision.
pub(super) struct Confirm {
    pub(super) revision: i64,
    /// When a key of the prefix was last put.
    pub(super) newest: i64,
    /// Number of keys.
    pub(super) count: i64,
    /// Dropped when that is done.
    pub(super) _done: oneshot::Sender<()>,
}

pub(super) struct Writer {
    client: Client,
    prefix: Bytes,
    shared: Arc<Shared>,
    state: Snapshot,
    /// Revision of the last event.
    heard: i64,
}

/// Reads a prefix, and watches it from there.
pub(super) async fn load(client: &Client, prefix: &Bytes) -> Result<(Snapshot, Watcher), Error> {
    let mut mirror = Mirror::new(client, prefix.clone());
    let mut snapshot = Snapshot::new(0);
    while let Some(page) = mirror.next_page().await? {
        for pair in page {
            snapshot.load(Arc::new(detach(pair)));
        }
    }
    snapshot.revision = mirror.revision();
    Ok((snapshot, mirror.updates().await?))
}

impl Writer {
    pub(super) fn new(client: &Client, prefix: &Bytes, shared: &Arc<Shared>) -> Self {
        let state = Snapshot::clone(&shared.current.load());
        Self {
            client: client.clone(),
            prefix: prefix.clone(),
            shared: Arc::clone(shared),
            heard: state.revision,
            state,
        }
    }

    /// Follows the prefix until the cache is gone.
    pub(super) async fn run(
        mut self,
        mut watcher: Watcher,
        mut confirms: mpsc::UnboundedReceiver<Confirm>,
    ) {
        loop {
            let error = tokio::select! {
                confirm = confirms.recv() => match confirm {
                    Some(confirm) => {
                        self.confirm(confirm);
                        continue;
                    }
                    None => return,
                },
                answer = watcher.next() => match answer {
                    Some(Ok(answer)) => {
                        self.apply(answer);
                        continue;
                    }
                    Some(Err(error)) => error.to_string(),
                    None => "stream closed".to_owned(),
                },
            };
            tracing::debug!(%error, "cache watch ended; reloading the prefix");
            watcher = tokio::select! {
                watcher = self.reload() => watcher,
                () = gone(&mut confirms) => return,
            };
        }
    }

    fn apply(&mut self, answer: WatchResponse) {
        let mut changes = Vec::new();
        for event in answer.events {
            let is_deletion = event.r#type() == EventType::Delete;
            let Some(kv) = event.kv else {
                continue;
            };
            let revision = kv.mod_revision;
            self.heard = self.heard.max(revision);
            let (before, after) = if is_deletion {
                (self.state.delete(&kv.key), None)
            } else {
                let after = Arc::new(detach(kv));
                (self.state.put(Arc::clone(&after)), Some(after))
            };
            changes.push(Change {
                revision,
                before,
                after,
            });
        }
        if self.heard > self.state.revision {
            self.state.revision = self.heard;
            self.publish();
        }
        self.shared.callbacks.call(&changes);
    }

    /// If no key was put since the last event, and there are as many as then, none has been deleted either: the keys are the
    /// same at both revisions. Events in between that cancel each other may still come.
    fn confirm(&mut self, confirm: Confirm) {
        let count = i64::try_from(self.state.len()).unwrap_or(i64::MAX);
        let has_all = confirm.newest <= self.heard && confirm.count == count;
        if has_all && confirm.revision > self.state.revision {
            self.state.revision = confirm.revision;
            self.publish();
        }
    }

    fn publish(&self) {
        self.shared.current.store(Arc::new(self.state.clone()));
        self.shared.revision.send_replace(self.state.revision);
    }

    /// Reads the prefix until there is a state that is not older than what readers have seen.
    async fn reload(&mut self) -> Watcher {
        loop {
            match load(&self.client, &self.prefix).await {
                Ok((new, watcher)) if new.revision >= self.state.revision => {
                    let changes = new.changes_since(&self.state);
                    self.heard = new.revision;
                    self.state = new;
                    self.publish();
                    self.shared.callbacks.call(&changes);
                    return watcher;
                }
                Ok((old, _)) => tracing::warn!(
                    revision = old.revision,
                    shown = self.state.revision,
                    "store revision is older than the cache; keeping cached data"
                ),
                Err(error) => tracing::warn!(%error, "failed to refresh cache"),
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Waits until nobody has the cache any more. Whoever asks for a comparison meanwhile asks again.
async fn gone(confirms: &mut mpsc::UnboundedReceiver<Confirm>) {
    while let Some(confirm) = confirms.recv().await {
        drop(confirm);
    }
}
