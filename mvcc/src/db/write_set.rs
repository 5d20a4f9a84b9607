//! The uncommitted writes of a transaction: the last write of each key, in key order.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::bounds::Interval;
use super::gaps::Gaps;
use super::ttl::Expiry;
use crate::error::Result;
use crate::record;
pub(super) use arena::detach;
use arena::{Arena, copy};

mod arena;

/// A validated write of one key.
#[derive(Clone, Debug)]
pub(super) enum Write {
    Put { value: Bytes, expiry: Expiry },
    Delete,
}

impl Write {
    pub(super) fn value(&self) -> Option<&Bytes> {
        match self {
            Self::Put { value, .. } => Some(value),
            Self::Delete => None,
        }
    }

    /// The value for a caller, who may keep it.
    pub(super) fn into_value(self) -> Option<Bytes> {
        match self {
            Self::Put { value, .. } => Some(detach(value)),
            Self::Delete => None,
        }
    }

    fn value_bytes(&self) -> usize {
        self.value().map_or(0, Bytes::len)
    }
}

/// A key that carries its first eight bytes, which decide most comparisons without a cache miss.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Key {
    head: u64,
    bytes: Bytes,
}

impl Key {
    fn new(bytes: Bytes) -> Self {
        let mut head = [0; 8];
        let len = bytes.len().min(head.len());
        head[..len].copy_from_slice(&bytes[..len]);
        let head = u64::from_be_bytes(head);
        Self { head, bytes }
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        let heads = self.head.cmp(&other.head);
        heads.then_with(|| self.bytes.cmp(&other.bytes))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        &self.bytes
    }
}

type Entry = (Key, Write);

#[derive(Debug, Default)]
pub(super) struct WriteSet {
    map: BTreeMap<Key, Write>,
    /// Ascending keys that exceed every key in `map`. Sorted and single-key transactions never touch the map.
    tail: Vec<Entry>,
    arena: Arena,
    /// The size of the keys and values in `map` and `tail`. The arena also has the replaced ones.
    bytes: usize,
    puts: usize,
    has_ttl: bool,
    /// The time up to which the transaction has seen keys expire, if it has read.
    pub read_at_ms: Option<u64>,
    /// The deleted ranges that may have overdue keys, which the transaction has not seen. Those must expire first.
    pub deleted_ranges: Vec<Interval>,
    pub gaps: Gaps,
}

impl WriteSet {
    /// Validates the put, so that it cannot fail halfway through a commit.
    pub(super) fn put(&mut self, key: &[u8], value: &[u8], expiry: Expiry) -> Result<()> {
        record::check_size(key, value)?;
        let buffer = self.arena.reserve(key, key.len() + value.len());
        let (key, value) = (copy(buffer, key), copy(buffer, value));
        self.has_ttl |= expiry != Expiry::Never;
        let mut gaps = std::mem::take(&mut self.gaps);
        gaps.remove_key(&key, || self.neighbors(&key));
        self.gaps = gaps;
        self.insert(key, Write::Put { value, expiry });
        Ok(())
    }

    pub(super) fn delete(&mut self, key: &[u8]) {
        let key = copy(self.arena.reserve(key, key.len()), key);
        self.insert(key, Write::Delete);
    }

    fn insert(&mut self, key: Bytes, write: Write) {
        self.bytes += key.len() + write.value_bytes();
        self.puts += usize::from(write.value().is_some());
        let (key_bytes, key) = (key.len(), Key::new(key));
        if self.last().is_none_or(|last| *last < key) {
            self.tail.push((key, write));
            return;
        }
        self.map.extend(self.tail.drain(..));
        if let Some(replaced) = self.map.insert(key, write) {
            self.bytes -= key_bytes + replaced.value_bytes();
            self.puts -= usize::from(replaced.value().is_some());
            if self.arena.is_mostly_unused(self.bytes) {
                self.repack();
            }
        }
        self.arena.divide(self.map.keys().map(|key| &key.bytes));
    }

    /// Copies the writes to a new arena, because a buffer is freed only once all of its writes are replaced.
    fn repack(&mut self) {
        self.arena = Arena::default();
        let entries = std::mem::take(&mut self.map).into_iter();
        let copies = entries.map(|(key, mut write)| {
            let buffer = self
                .arena
                .reserve(&key.bytes, key.bytes.len() + write.value_bytes());
            let bytes = copy(buffer, &key.bytes);
            if let Write::Put { value, .. } = &mut write {
                *value = copy(buffer, value);
            }
            (Key { bytes, ..key }, write)
        });
        self.map = copies.collect();
    }

    /// The nearest written keys before and after `key`.
    fn neighbors(&self, key: &[u8]) -> [Option<Bytes>; 2] {
        let before = self.range(&Interval::of(&(..key))).next_back();
        let after = Interval::of(&(Bound::Excluded(key), Bound::Unbounded));
        [before, self.range(&after).next()].map(|entry| entry.map(|(key, _)| key.clone()))
    }

    fn last(&self) -> Option<&Key> {
        let last = self.tail.last().map(|(last, _)| last);
        last.or_else(|| self.map.last_key_value().map(|(last, _)| last))
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Write> {
        match self.tail.get(self.tail_position(key)) {
            Some((found, write)) if found.bytes == key => Some(write),
            _ => self.map.get(key),
        }
    }

    pub(super) fn range<'a>(
        &'a self,
        interval: &Interval,
    ) -> impl DoubleEndedIterator<Item = (&'a Bytes, &'a Write)> + use<'a> {
        let (start, end) = (&interval.start[..], interval.end.as_deref());
        let bounds = (
            Bound::Included(start),
            end.map_or(Bound::Unbounded, Bound::Excluded),
        );
        let tail_end = end.map_or(self.tail.len(), |end| self.tail_position(end));
        let tail = &self.tail[self.tail_position(start)..tail_end];
        let tail = tail.iter().map(|(key, write)| (key, write));
        let entries = self.map.range::<[u8], _>(bounds).chain(tail);
        entries.map(|(key, write)| (&key.bytes, write))
    }

    /// The first and the last key.
    pub(super) fn span(&self) -> Option<(&[u8], &[u8])> {
        let first = self
            .map
            .keys()
            .chain(self.tail.iter().map(|(key, _)| key))
            .next()?;
        Some((&first.bytes, &self.last()?.bytes))
    }

    pub(super) fn len(&self) -> usize {
        self.map.len() + self.tail.len()
    }

    /// The size of the keys and values that the commit writes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The same with the replaced ones that are still in memory.
    pub(super) fn held_bytes(&self) -> usize {
        self.arena.bytes
    }

    pub(super) fn has_puts(&self) -> bool {
        self.puts > 0
    }

    pub(super) fn has_ttl(&self) -> bool {
        self.has_ttl
    }

    pub(super) fn into_sorted(self) -> impl Iterator<Item = (Bytes, Write)> {
        let entries = self.map.into_iter().chain(self.tail);
        entries.map(|(key, write)| (key.bytes, write))
    }

    fn tail_position(&self, key: &[u8]) -> usize {
        self.tail
            .partition_point(|(other, _)| &other.bytes[..] < key)
    }
}
