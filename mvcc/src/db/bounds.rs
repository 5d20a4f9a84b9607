//! Key ranges: Rust's range syntax and prefixes, normalized to a half-open interval.

use std::ops::{
    Bound, Range, RangeBounds, RangeFrom, RangeFull, RangeInclusive, RangeTo, RangeToInclusive,
};

use varve_backend::Direction;

use super::stored_key::{self, MARK, MARK_END};
use crate::index::Bounds;
use crate::range::prefix_end;

/// A range of keys: `"a".."c"`, `"a"..="c"`, `"a"..`, `.."c"`, `..="c"`, `..`, or a pair of [`Bound`]s.
///
/// Keys can be any `AsRef<[u8]>` and are compared as bytes. A range whose start exceeds its end is empty.
pub trait KeyBounds {
    /// The lower and upper bound.
    ///
    /// ```
    /// use std::ops::Bound;
    /// use varve_mvcc::KeyBounds;
    ///
    /// assert_eq!(("a"..).key_bounds(), (Bound::Included(&b"a"[..]), Bound::Unbounded));
    /// ```
    fn key_bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>);
}

macro_rules! impl_key_bounds {
    ($($range:ty),*) => {$(
        impl<K: AsRef<[u8]>> KeyBounds for $range {
            fn key_bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
                (self.start_bound().map(K::as_ref), self.end_bound().map(K::as_ref))
            }
        }
    )*};
}

impl_key_bounds!(
    Range<K>,
    RangeInclusive<K>,
    RangeFrom<K>,
    RangeTo<K>,
    RangeToInclusive<K>,
    (Bound<K>, Bound<K>)
);

impl KeyBounds for RangeFull {
    fn key_bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (Bound::Unbounded, Bound::Unbounded)
    }
}

/// The keys from `start` up to, but excluding, `end`. `start` never exceeds `end`.
#[derive(Clone, Debug)]
pub(super) struct Interval {
    pub start: Vec<u8>,
    pub end: Option<Vec<u8>>,
    /// Whether iterators omit the keys of keyspaces, as they do by default. [`contains`](Self::contains) and
    /// [`bounds`](Self::bounds) ignore it.
    pub is_plain: bool,
}

impl Interval {
    fn new(mut start: Vec<u8>, mut end: Option<Vec<u8>>) -> Self {
        // A restore with a revision bump stores a marker under the empty key, which reads must skip.
        if start.is_empty() {
            start.push(0);
        }
        if let Some(end) = &mut end
            && *end < start
        {
            end.clone_from(&start);
        }
        Self {
            start,
            end,
            is_plain: true,
        }
    }

    /// The same range of stored keys, whether or not they are in a keyspace.
    pub(super) fn with_keyspaces(self) -> Self {
        Self {
            is_plain: false,
            ..self
        }
    }

    /// The keys of one keyspace.
    pub(super) fn of_keyspace(name: &str) -> Self {
        Self::of(&..).under(&stored_key::prefix_of(name))
    }

    /// The keys of `key`'s keyspace, if this interval omits them.
    #[inline]
    pub(super) fn omitted_around(&self, key: &[u8]) -> Option<Self> {
        let name = stored_key::keyspace_of(key).filter(|_| self.is_plain)?;
        Some(Self::of_keyspace(name))
    }

    /// Whether this interval may omit a key between `a` and `b`, in either order.
    pub(super) fn may_omit_between(&self, a: &[u8], b: &[u8]) -> bool {
        self.is_plain && a.min(b) < MARK_END && MARK <= a.max(b)
    }

    /// If this interval may omit keys, returns the part that has those, and the parts before and after it.
    pub(super) fn split_at_keyspaces(&self) -> Option<(Self, [Self; 2])> {
        let end = self.end.as_deref().unwrap_or(MARK_END);
        self.may_omit_between(&self.start, end).then(|| {
            let part = |start: &[u8], end: Option<&[u8]>| {
                let mut part = self.clone();
                part.narrow(start, end);
                part
            };
            let outside = [part(&[], Some(MARK)), part(MARK_END, None)];
            (part(MARK, Some(MARK_END)), outside)
        })
    }

    /// Removes the keys before `start`, and those from `end` on.
    fn narrow(&mut self, start: &[u8], end: Option<&[u8]>) {
        if *start > *self.start {
            start.clone_into(&mut self.start);
        }
        if let Some(end) = end.filter(|end| self.end.as_deref().is_none_or(|own| *end < own)) {
            end.clone_into(self.end.get_or_insert_default());
        }
        if let Some(end) = self.end.as_mut().filter(|end| **end < self.start) {
            end.clone_from(&self.start);
        }
    }

    /// Removes the keys up to and including those of `keyspace`, from the front or from the back.
    pub(super) fn skip_keyspace(&mut self, keyspace: &Self, direction: Direction) {
        match direction {
            Direction::Forward => self.narrow(keyspace.end.as_deref().unwrap_or(MARK_END), None),
            Direction::Backward => self.narrow(&[], Some(&keyspace.start)),
        }
    }

    pub(super) fn of(range: &impl KeyBounds) -> Self {
        let successor = |key: &[u8]| [key, &[0]].concat();
        let (start, end) = range.key_bounds();
        let start = match start {
            Bound::Included(key) => key.to_vec(),
            Bound::Excluded(key) => successor(key),
            Bound::Unbounded => Vec::new(),
        };
        let end = match end {
            Bound::Included(key) => Some(successor(key)),
            Bound::Excluded(key) => Some(key.to_vec()),
            Bound::Unbounded => None,
        };
        Self::new(start, end)
    }

    pub(super) fn of_prefix(prefix: &[u8]) -> Self {
        let end = prefix_end(prefix);
        Self::new(prefix.to_vec(), (end[..] != [0]).then(|| end.into()))
    }

    /// The same keys, in intervals that are disjoint unless only one of them is plain.
    pub(super) fn union(mut intervals: Vec<Self>) -> Vec<Self> {
        intervals.sort_unstable_by(|a, b| (a.is_plain, &a.start).cmp(&(b.is_plain, &b.start)));
        intervals.dedup_by(|next, kept| {
            let overlaps = kept.is_plain == next.is_plain
                && kept.end.as_ref().is_none_or(|end| next.start <= *end);
            if overlaps {
                kept.end = (kept.end.take().zip(next.end.take())).map(|(a, b)| a.max(b));
            }
            overlaps
        });
        intervals
    }

    /// The same keys, each behind a keyspace's `prefix`.
    pub(super) fn under(self, prefix: &[u8]) -> Self {
        let end = self.end.map(|end| [prefix, &end].concat());
        let end = end.or_else(|| Self::of_prefix(prefix).end);
        Self::new([prefix, &self.start].concat(), end).with_keyspaces()
    }

    /// Removes the keys up to and including `key`, from the front or from the back.
    pub(super) fn skip_through(&mut self, key: &[u8], direction: Direction) {
        match direction {
            Direction::Forward => self.narrow(&[key, &[0]].concat(), None),
            Direction::Backward => self.narrow(&[], Some(key)),
        }
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        *self.start <= *key && self.end.as_deref().is_none_or(|end| key < end)
    }

    pub(super) fn bounds(&self) -> Bounds<'_> {
        Bounds {
            start: &self.start,
            end: self.end.as_deref(),
        }
    }
}
