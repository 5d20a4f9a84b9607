//! The writes of an open transaction, which its views change while its iterators read them.
//!
//! An iterator must not see later writes, or a loop that inserts ahead of itself would never end. A write therefore first
//! saves what it replaces for each iterator that has yet to reach the key.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use varve_backend::Direction;

use super::bounds::Interval;
use super::write_set::{Write, WriteSet};

#[derive(Debug, Default)]
pub(super) struct Pending {
    writes: WriteSet,
    /// The number of writes so far.
    version: u64,
    cursors: Mutex<Vec<Weak<Mutex<Cursor>>>>,
}

#[derive(Debug)]
struct Cursor {
    unread: Interval,
    /// For each key that was written after the iterator's creation, its write at that time.
    replaced: BTreeMap<Bytes, Option<Write>>,
}

impl Pending {
    pub(super) fn writes(&self) -> &WriteSet {
        &self.writes
    }

    pub(super) fn into_writes(self) -> WriteSet {
        self.writes
    }

    pub(super) fn version(&self) -> u64 {
        self.version
    }

    /// Returns the writes, of which the caller may change only that of `key`.
    pub(super) fn for_write_of(&mut self, key: &[u8]) -> &mut WriteSet {
        self.version += 1;
        self.cursors.get_mut().retain(|cursor| {
            let Some(cursor) = cursor.upgrade() else {
                return false;
            };
            let mut cursor = cursor.lock();
            if cursor.unread.contains(key) {
                let saved = cursor.replaced.entry(Bytes::copy_from_slice(key));
                saved.or_insert_with(|| self.writes.get(key).cloned());
            }
            true
        });
        &mut self.writes
    }
}

/// The writes that a range had when this iterator was created.
#[derive(Debug)]
pub(super) struct PendingIter<'a> {
    pending: &'a RwLock<Pending>,
    /// `None` if no writes remain. A `Drop` that unregistered it would keep the transaction borrowed after the last use.
    cursor: Option<Arc<Mutex<Cursor>>>,
}

impl<'a> PendingIter<'a> {
    pub(super) fn new(pending: &'a RwLock<Pending>, interval: &Interval) -> Self {
        let state = pending.read_recursive();
        let cursor = state.writes.range(interval).next().map(|_| {
            let cursor = Arc::new(Mutex::new(Cursor {
                unread: interval.clone(),
                replaced: BTreeMap::new(),
            }));
            let mut cursors = state.cursors.lock();
            cursors.retain(|other| other.strong_count() > 0);
            cursors.push(Arc::downgrade(&cursor));
            cursor
        });
        Self { pending, cursor }
    }

    fn advance(&mut self, direction: Direction) -> Option<(Bytes, Write)> {
        let shared = self.cursor.take()?;
        let (state, mut cursor) = (self.pending.read_recursive(), shared.lock());
        let mut unread = state.writes.range(&cursor.unread);
        let (key, write) = loop {
            let (key, write) = match direction {
                Direction::Forward => unread.next()?,
                Direction::Backward => unread.next_back()?,
            };
            if let Some(keyspace) = cursor.unread.omitted_around(key) {
                cursor.unread.skip_keyspace(&keyspace, direction);
                unread = state.writes.range(&cursor.unread);
                continue;
            }
            let replaced = cursor.replaced.remove(key);
            if let Some(write) = replaced.unwrap_or_else(|| Some(write.clone())) {
                break (key.clone(), write);
            }
        };
        cursor.unread.skip_through(&key, direction);
        drop(cursor);
        self.cursor = Some(shared);
        Some((key, write))
    }
}

impl Iterator for PendingIter<'_> {
    type Item = (Bytes, Write);

    fn next(&mut self) -> Option<Self::Item> {
        self.advance(Direction::Forward)
    }
}

impl DoubleEndedIterator for PendingIter<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.advance(Direction::Backward)
    }
}
