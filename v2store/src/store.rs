//! The store, with its reads and watches. The submodules implement writes, snapshots and Raft requests.
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::entry::Entry;
use crate::error::{Code, Error};
use crate::event::{Action, Event};
use crate::history::EventHistory;
use crate::node::Node;
use crate::path;
use crate::stats::{Stats, Tally};
use crate::text::Text;
use crate::time::Time;
use crate::tree::{Body, Miss, ROOT, Tree};
use crate::watch_options::WatchOptions;
use crate::watcher::Watcher;
use crate::watcher_hub::WatcherHub;

mod apply;
mod compare;
mod delete;
mod load;
mod save;
mod set;

/// The directory that holds the cluster's membership and version.
pub const CLUSTER: &str = "/0";

/// The directory that clients of `/v2/keys` see as `/`.
pub const KEYS: &str = "/1";

/// The key tree of etcd's v2 API, with its event history, watchers and counters.
///
/// Paths are absolute, so a client's `/foo` is `/1/foo` here. Writes need `&mut self`, while reads and watches need
/// only `&self`. The store reads no clock: the `now` argument only determines the TTLs in events, and keys expire only
/// through [`delete_expired`](Self::delete_expired).
#[derive(Debug)]
pub struct Store {
    tree: Tree,
    /// How many writes there were.
    index: u64,
    history: EventHistory,
    hub: WatcherHub,
    /// All but the reads, which are counted beside it.
    stats: Stats,
    reads: Reads,
}

/// Counters that change while the store is shared.
#[derive(Debug, Default)]
struct Reads {
    success: AtomicU64,
    fail: AtomicU64,
    /// How many watchers there were when somebody last asked. etcd saves this number.
    watchers: AtomicU64,
}

impl Reads {
    fn of(stats: Stats) -> Self {
        Self {
            success: stats.gets.success.into(),
            fail: stats.gets.fail.into(),
            watchers: stats.watchers.into(),
        }
    }
}

impl Store {
    /// Creates the store of a new cluster, with the empty directories [`CLUSTER`] and [`KEYS`].
    pub fn new() -> Self {
        let mut tree = Tree::new();
        for path in [CLUSTER, KEYS] {
            let name = path::split(path.as_bytes()).1;
            tree.add(ROOT, name, path.into(), 0, Body::Dir(BTreeMap::new()));
        }
        Self {
            tree,
            index: 0,
            history: EventHistory::default(),
            hub: WatcherHub::default(),
            stats: Stats::default(),
            reads: Reads::default(),
        }
    }

    /// Returns the store index, which each successful write increments.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Looks up a key or directory without building an event. This does not count as a read in [`Stats`].
    pub fn entry(&self, path: impl AsRef<[u8]>) -> Option<Entry<'_>> {
        let id = self.tree.find(&path::clean(path.as_ref())).ok()?;
        Some(Entry::new(&self.tree, id))
    }

    /// Reads a key, or lists a directory in name order. With `recursive`, the listing includes all descendants.
    /// It omits hidden names, which start with `_`.
    ///
    /// # Errors
    /// [`Code::KeyNotFound`] and [`Code::NotDir`].
    pub fn get(&self, path: impl AsRef<[u8]>, recursive: bool, now: Time) -> Result<Event, Error> {
        let found = self.find(&path::clean(path.as_ref()));
        let counter = match &found {
            Ok(_) => &self.reads.success,
            Err(_) => &self.reads.fail,
        };
        counter.fetch_add(1, Ordering::Relaxed);
        Ok(Event {
            action: Action::Get,
            node: self.list(found?, recursive, now),
            prev_node: None,
            refresh: false,
            etcd_index: self.index,
        })
    }

    /// Watches a path. If the history has a matching event at or after [`WatchOptions::since`], the watcher receives
    /// only that event.
    ///
    /// # Errors
    /// [`Code::EventIndexCleared`] if that index is older than the history.
    ///
    /// ```
    /// use std::task::Poll;
    /// use varve_v2store::{Expiry, Store, Time, WatchOptions};
    ///
    /// let now = Time::from_unix_nanos(0);
    /// let mut store = Store::new();
    /// let mut watcher = store.watch("/1/foo", WatchOptions::default())?;
    /// assert!(watcher.try_next().is_pending());
    ///
    /// store.set("/1/foo", "bar", Expiry::NEVER, now)?;
    /// let Poll::Ready(Some(event)) = watcher.try_next() else { panic!("no event") };
    /// assert_eq!(event.node.value.as_ref().unwrap(), "bar");
    /// # Ok::<(), varve_v2store::Error>(())
    /// ```
    pub fn watch(&self, path: impl AsRef<[u8]>, options: WatchOptions) -> Result<Watcher, Error> {
        let path = Text::from(path::clean(path.as_ref()));
        let since = match options.since {
            0 => self.index + 1,
            since => since,
        };
        let past = self
            .history
            .scan(path.as_bytes(), options.recursive, since)
            .map_err(|cleared| {
                let oldest = cleared.start_index;
                let cause = format!("the requested history has been cleared [{oldest}/{since}]");
                Error::new(Code::EventIndexCleared, &*cause, self.index)
            })?;
        Ok(match past {
            Some(event) => Watcher::past(event, self.index),
            None => {
                let options = WatchOptions { since, ..options };
                Watcher::live(self.hub.registry(), path, options, self.index)
            }
        })
    }

    /// Returns the counters that `/v2/stats/store` reports.
    pub fn stats(&self) -> Stats {
        let watchers = self.hub.count();
        self.reads.watchers.store(watchers, Ordering::Relaxed);
        self.saved_stats()
    }

    /// Returns the earliest expiration time, if any. The leader must then propose a `SYNC` request, because keys do
    /// not expire without one.
    pub fn next_expiry(&self) -> Option<Time> {
        self.tree.next_expiry().map(|(_, time)| time)
    }

    fn saved_stats(&self) -> Stats {
        Stats {
            gets: Tally {
                success: self.reads.success.load(Ordering::Relaxed),
                fail: self.reads.fail.load(Ordering::Relaxed),
            },
            watchers: self.reads.watchers.load(Ordering::Relaxed),
            ..self.stats
        }
    }

    fn find(&self, path: &[u8]) -> Result<usize, Error> {
        self.tree.find(path).map_err(|miss| self.missed(miss))
    }

    fn missed(&self, miss: Miss) -> Error {
        match miss {
            Miss::Absent(path) => self.error(Code::KeyNotFound, path),
            Miss::NotDir(path) => self.error(Code::NotDir, path),
        }
    }

    fn error(&self, code: Code, cause: impl Into<Text>) -> Error {
        Error::new(code, cause, self.index)
    }

    /// A node without what is in it.
    fn show(&self, id: usize, now: Time) -> Node {
        let slot = self.tree.get(id);
        let expiration = slot.expires();
        Node {
            key: slot.path.clone(),
            value: slot.value().cloned(),
            dir: slot.value().is_none(),
            expiration: expiration.map(Time::in_utc),
            ttl: expiration.map_or(0, |time| time.seconds_after(now)),
            modified_index: slot.modified_index,
            created_index: slot.created_index,
            ..Node::default()
        }
    }

    /// A node with what is in it.
    fn list(&self, id: usize, recursive: bool, now: Time) -> Node {
        let children = |id| self.tree.get(id).children().into_iter().flatten();
        let mut node = self.show(id, now);
        let mut rest = children(id);
        // The directories around `node`, with what is still to come in them.
        let mut around = Vec::new();
        loop {
            match rest.next() {
                Some((name, _)) if path::is_hidden(name.as_bytes()) => {}
                Some((_, child)) if recursive => {
                    around.push((node, rest));
                    node = self.show(*child, now);
                    rest = children(*child);
                }
                Some((_, child)) => node.nodes.push(self.show(*child, now)),
                None => match around.pop() {
                    Some((mut dir, rest_of_dir)) => {
                        dir.nodes.push(node);
                        node = dir;
                        rest = rest_of_dir;
                    }
                    None => return node,
                },
            }
        }
    }
}

impl Default for Store {
    fn default() -> Self {
        Self::new()
    }
}

impl Clone for Store {
    /// Copies everything except the watchers. Values are shared, so a copy is suitable for saving in the background.
    fn clone(&self) -> Self {
        Self {
            tree: self.tree.clone(),
            index: self.index,
            history: self.history.clone(),
            hub: WatcherHub::default(),
            stats: self.stats,
            reads: Reads::of(self.saved_stats()),
        }
    }
}

#[cfg(test)]
mod tests;
