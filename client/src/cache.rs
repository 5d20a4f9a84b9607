//! A prefix in memory, kept up to date by a watch.
mod snapshot;
mod writer;

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};
use varve_proto::etcdserverpb::{
    RangeRequest,
    range_request::{SortOrder, SortTarget},
};
use varve_proto::mvccpb::KeyValue;

use crate::client::Client;
use crate::error::Error;
use crate::requests::range::range_prefix;
pub use snapshot::{Change, Snapshot};
use writer::{Confirm, Writer};

/// How long the watch may take to bring a revision until the store is asked whether there is anything to bring.
const PATIENCE: Duration = Duration::from_millis(20);
/// The same after several answers: the revision may not exist yet.
const LONGEST_PATIENCE: Duration = Duration::from_secs(1);

type Callback = Arc<dyn Fn(&Change) + Send + Sync>;

/// An in-memory copy of a prefix, kept current by a watch.
///
/// Reads are local, lock-free and monotonic, even across a failover. They lag by the watch latency, and without
/// bound while no server is reachable. To observe a specific write, [wait for](Self::wait_for) its revision. Clones
/// share the data, and dropping the last one cancels the watch.
///
/// ```no_run
/// # async fn example(client: varve_client::Client) -> Result<(), varve_client::Error> {
/// use varve_client::Cache;
///
/// let flags = Cache::new(&client, "flags/").await?;
/// let written = client.put("flags/dark-mode", "on").await?;
/// flags.wait_for(written.header.unwrap_or_default().revision).await?;
/// assert_eq!(flags.get("flags/dark-mode").unwrap().value, "on");
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Cache {
    shared: Arc<Shared>,
    client: Client,
    prefix: Bytes,
    /// The writer ends with the last of these.
    confirms: mpsc::UnboundedSender<Confirm>,
}

/// What the writer and the readers have in common.
#[derive(Debug)]
struct Shared {
    current: ArcSwap<Snapshot>,
    /// Told of every new snapshot's revision.
    revision: watch::Sender<i64>,
    callbacks: Callbacks,
}

#[derive(Default)]
struct Callbacks {
    next: AtomicU64,
    all: Mutex<Vec<(u64, Callback)>>,
}

impl Cache {
    /// Loads the prefix and starts watching it.
    pub async fn new(client: &Client, prefix: impl Into<Bytes>) -> Result<Self, Error> {
        let prefix = prefix.into();
        let (snapshot, watcher) = writer::load(client, &prefix).await?;
        let shared = Arc::new(Shared {
            revision: watch::Sender::new(snapshot.revision()),
            current: ArcSwap::from_pointee(snapshot),
            callbacks: Callbacks::default(),
        });
        let (confirms, requests) = mpsc::unbounded_channel();
        let writer = Writer::new(client, &prefix, &shared);
        drop(tokio::spawn(writer.run(watcher, requests)));
        Ok(Self {
            shared,
            client: client.clone(),
            prefix,
            confirms,
        })
    }

    /// Looks a key up.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<Arc<KeyValue>> {
        self.shared.current.load().get(key).cloned()
    }

    /// Returns an immutable view of all keys at one revision.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.shared.current.load_full()
    }

    /// The cache's revision. Writes outside the prefix can put the store's revision ahead of it.
    pub fn revision(&self) -> i64 {
        self.shared.current.load().revision()
    }

    /// Waits until the cache has reached `revision`, whether or not that revision changed the prefix.
    ///
    /// # Errors
    /// A necessary request to the server failed.
    pub async fn wait_for(&self, revision: i64) -> Result<(), Error> {
        let mut news = self.shared.revision.subscribe();
        let mut patience = PATIENCE;
        loop {
            let reached = news.wait_for(|reached| *reached >= revision);
            if tokio::time::timeout(patience, reached).await.is_ok() {
                return Ok(());
            }
            self.confirm().await?;
            patience = LONGEST_PATIENCE.min(patience * 2);
        }
    }

    /// Waits for a snapshot that is newer than this revision.
    pub async fn changed(&self, since: i64) -> Arc<Snapshot> {
        let mut news = self.shared.revision.subscribe();
        // The sender lives as long as `self`.
        drop(news.wait_for(|revision| *revision > since).await);
        self.snapshot()
    }

    /// Calls `callback` for each later change, in order, until the subscription is dropped. The change is already
    /// visible to reads. If a compaction interrupts the watch, only the net difference is reported.
    ///
    /// Callbacks delay cache updates, so they must not block.
    pub fn on_change(&self, callback: impl Fn(&Change) + Send + Sync + 'static) -> Subscription {
        let callbacks = &self.shared.callbacks;
        let id = callbacks.next.fetch_add(1, Ordering::Relaxed);
        let mut all = callbacks.all.lock().unwrap_or_else(PoisonError::into_inner);
        all.push((id, Arc::new(callback)));
        Subscription {
            id,
            shared: Arc::clone(&self.shared),
        }
    }

    /// Asks the store for its revision and for what the writer needs to tell whether it has everything up to there. The watch
    /// itself would tell of its progress, but etcd before 3.5.8 does so too early.
    async fn confirm(&self) -> Result<(), Error> {
        let newest = RangeRequest {
            limit: 1,
            keys_only: true,
            sort_target: SortTarget::Mod.into(),
            sort_order: SortOrder::Descend.into(),
            ..range_prefix(self.prefix.clone())
        };
        let answer = self.client.range(newest).await?;
        let (done, is_done) = oneshot::channel();
        let confirm = Confirm {
            revision: answer.header.map_or(0, |header| header.revision),
            newest: answer.kvs.first().map_or(0, |kv| kv.mod_revision),
            count: answer.count,
            _done: done,
        };
        // The writer lives as long as `self`, and drops the other end.
        drop(self.confirms.send(confirm));
        drop(is_done.await);
        Ok(())
    }
}

impl fmt::Debug for Callbacks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Callbacks").finish_non_exhaustive()
    }
}

impl Callbacks {
    fn call(&self, changes: &[Change]) {
        // Weak references let a subscription end between two changes.
        let callbacks: Vec<_> = {
            let all = self.all.lock().unwrap_or_else(PoisonError::into_inner);
            all.iter()
                .map(|(_, callback)| Arc::downgrade(callback))
                .collect()
        };
        for change in changes {
            for callback in callbacks.iter().filter_map(Weak::upgrade) {
                // A cache that ended with a callback would show old keys for ever.
                if catch_unwind(AssertUnwindSafe(move || callback(change))).is_err() {
                    tracing::error!("cache callback panicked");
                }
            }
        }
    }
}

/// A registered [`Cache`] callback. Dropping it unsubscribes.
#[derive(Debug)]
#[must_use = "dropping this unregisters the callback"]
pub struct Subscription {
    id: u64,
    shared: Arc<Shared>,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let callbacks = &self.shared.callbacks.all;
        let mut all = callbacks.lock().unwrap_or_else(PoisonError::into_inner);
        let position = all.iter().position(|(id, _)| *id == self.id);
        let callback = position.map(|position| all.remove(position));
        // The callback may own another subscription, whose drop needs the lock.
        drop(all);
        drop(callback);
    }
}
