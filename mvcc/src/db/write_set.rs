//! The uncommitted writes of a transaction: the last write of each key, in key order.

use std::collections::{BTreeMap, btree_map};
use std::iter::{Chain, Map};
use std::ops::Bound;
use std::slice;

use bytes::Bytes;

use super::bounds::Interval;
use crate::error::Result;
use crate::record;

/// A validated write of one key.
#[derive(Debug)]
pub(super) enum Write {
    /// `ttl_ms` is 0 for a key that does not expire.
    Put {
        value: Bytes,
        ttl_ms: u64,
    },
    Delete,
}

impl Write {
    /// Validates a put, so that it cannot fail halfway through a commit.
    pub(super) fn put(key: &[u8], value: &[u8], ttl_ms: u64) -> Result<(Bytes, Self)> {
        let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        record::check_size(&key, &value)?;
        Ok((key, Self::Put { value, ttl_ms }))
    }

    pub(super) fn value(&self) -> Option<&Bytes> {
        match self {
            Self::Put { value, .. } => Some(value),
            Self::Delete => None,
        }
    }
}

type Entry = (Bytes, Write);
type EntryRef<'a> = (&'a Bytes, &'a Write);

pub(super) type WriteRange<'a> = Chain<
    btree_map::Range<'a, Bytes, Write>,
    Map<slice::Iter<'a, Entry>, fn(&'a Entry) -> EntryRef<'a>>,
>;

#[derive(Debug, Default)]
pub(super) struct WriteSet {
    map: BTreeMap<Bytes, Write>,
    /// Ascending keys that exceed every key in `map`. Sorted and single-key transactions never touch the map.
    tail: Vec<Entry>,
}

impl WriteSet {
    pub(super) fn insert(&mut self, key: Bytes, write: Write) {
        let last = self.tail.last().map(|(last, _)| last);
        let last = last.or_else(|| self.map.last_key_value().map(|(last, _)| last));
        if last.is_none_or(|last| *last < key) {
            self.tail.push((key, write));
        } else {
            self.map.extend(self.tail.drain(..));
            self.map.insert(key, write);
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Write> {
        match self.tail.get(self.tail_position(key)) {
            Some((found, write)) if found == key => Some(write),
            _ => self.map.get(key),
        }
    }

    pub(super) fn range<'a>(&'a self, interval: &Interval) -> WriteRange<'a> {
        let (start, end) = (&interval.start[..], interval.end.as_deref());
        let bounds = (
            Bound::Included(start),
            end.map_or(Bound::Unbounded, Bound::Excluded),
        );
        let tail_end = end.map_or(self.tail.len(), |end| self.tail_position(end));
        let tail = &self.tail[self.tail_position(start)..tail_end];
        let as_refs: fn(&'a Entry) -> EntryRef<'a> = |(key, write)| (key, write);
        let map = self.map.range::<[u8], _>(bounds);
        map.chain(tail.iter().map(as_refs))
    }

    pub(super) fn len(&self) -> usize {
        self.map.len() + self.tail.len()
    }

    pub(super) fn into_sorted(self) -> impl Iterator<Item = Entry> {
        self.map.into_iter().chain(self.tail)
    }

    fn tail_position(&self, key: &[u8]) -> usize {
        self.tail.partition_point(|(other, _)| &other[..] < key)
    }
}
