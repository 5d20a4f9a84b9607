//! The synced watchers, by key.
//!
//! They have a separate lock, so that counting them does not wait for the delivery of a transaction. It is only
//! write-locked under the hub's lock, and for one watcher at a time.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::{RwLock, RwLockReadGuard};

use super::event::Change;
use super::matcher::{Matcher, Target};
use super::watcher::{Spec, WatcherId};
use crate::range::Keys;

/// The most distinct keys and ranges that one count visits.
const COUNTED_TARGETS: usize = 1024;

/// A synced watcher, with everything that delivery needs, so that it requires no lookup.
#[derive(Debug)]
pub(super) struct Synced {
    pub id: WatcherId,
    /// The first revision that it wants.
    pub next: i64,
    pub spec: Arc<Spec>,
}

impl Synced {
    pub(super) fn wants(&self, change: &Change) -> bool {
        change.row.revision.main >= self.next && self.spec.accepts(change)
    }
}

#[derive(Debug)]
pub(super) struct SyncedSet {
    matcher: RwLock<Matcher<Synced>>,
    len: AtomicUsize,
}

impl SyncedSet {
    pub(super) fn new() -> Self {
        Self {
            matcher: RwLock::new(Matcher::new()),
            len: AtomicUsize::new(0),
        }
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, Matcher<Synced>> {
        self.matcher.read()
    }

    /// See [`Matcher::insert`].
    pub(super) fn insert(&self, target: &Target, watcher: Synced) -> usize {
        self.len.fetch_add(1, Ordering::Relaxed);
        self.matcher.write().insert(target, watcher)
    }

    /// See [`Matcher::remove`].
    pub(super) fn remove(&self, target: &Target, position: usize, moved: &mut dyn FnMut(&Synced)) {
        self.len.fetch_sub(1, Ordering::Relaxed);
        self.matcher.write().remove(target, position, moved);
    }

    /// The number of watchers that overlap `keys`, or of all watchers if counting would take too long.
    pub(super) fn count(&self, keys: &Keys<'_>) -> usize {
        let all = self.len.load(Ordering::Relaxed);
        if all == 0 {
            return 0;
        }
        let (mut count, mut targets) = (0, 0);
        let flow = self.read().overlapping(keys, &mut |members| {
            count += members.len();
            targets += 1;
            if targets > COUNTED_TARGETS {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
        if flow.is_break() { all } else { count }
    }
}
