//! Lazy, double-ended iteration over a key range at one revision.
//!
//! Each end buffers one chunk. Reading a chunk shrinks the unread interval from that end, so the two ends never
//! return the same key. Once the interval is exhausted, each end continues with the other end's buffer.

use std::collections::VecDeque;
use std::fmt;
use std::iter::{FusedIterator, Take};
use std::ops::ControlFlow;

use bytes::Bytes;
use smallvec::{SmallVec, smallvec};
use varve_backend::Direction;

use super::bounds::Interval;
use super::shared::PinnedView;
use super::stored_key::MARK;
use crate::error::{Error, Result};
use crate::index::{IndexView, KeyParts, Loaded, LocatorSet};
use crate::key_history::Entry;
use crate::record::Record;
use crate::revision::{Revision, RowKey};
use crate::schema::KEY;

/// Chunks start small, so that reading only the first or last pair is cheap.
const FIRST_CHUNK_PAIRS: usize = 3;
const MAX_CHUNK_PAIRS: usize = 256;
/// A chunk ends early once its estimated size reaches this. A key or value that is kept holds on to its chunk.
const MAX_CHUNK_BYTES: u64 = 32 << 10;

/// One item per pair of a chunk. Short ranges need no allocation for it.
type PerPair<T> = SmallVec<[T; 16]>;

/// A lazy, double-ended iterator over `(key, value)` pairs in key order.
///
/// It reads one revision, and later writes, compactions and [`Db::close`](crate::Db::close) do not affect it.
/// Each end buffers at most 256 pairs. It ends after the first error.
///
/// Neighboring pairs share an allocation of about 32 KiB. Copy a key or value if you keep only a few of many.
///
/// ```
/// # let db = varve_mvcc::Db::in_memory()?;
/// db.put("log/1", "start")?;
/// db.put("log/2", "stop")?;
/// let (key, value) = db.prefix("log/")?.next_back().expect("not empty")?;
/// assert_eq!((key, value), ("log/2".into(), "stop".into()));
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
#[must_use = "iterators are lazy"]
pub struct Iter {
    view: PinnedView,
    /// `None` once every key has been buffered or returned.
    unread: Option<Interval>,
    /// Ascending.
    front: VecDeque<(Bytes, Bytes)>,
    /// Descending.
    back: VecDeque<(Bytes, Bytes)>,
    chunk_pairs: usize,
    keys_only: bool,
    /// The bytes to remove from the front of each key.
    prefix_len: usize,
}

impl PinnedView {
    /// Iterates over the keys of `interval`, including the overdue ones.
    pub(super) fn stored_keys(&self, interval: Interval) -> Iter {
        let mut view = self.clone();
        view.overdue = None;
        Iter::new(view, interval).keys_only()
    }
}

impl Iter {
    pub(super) fn new(view: PinnedView, interval: Interval) -> Self {
        Self {
            view,
            unread: Some(interval),
            front: VecDeque::new(),
            back: VecDeque::new(),
            chunk_pairs: FIRST_CHUNK_PAIRS,
            keys_only: false,
            prefix_len: 0,
        }
    }

    pub(super) fn without_prefix(self, prefix_len: usize) -> Self {
        Self { prefix_len, ..self }
    }

    /// Iterates over the remaining keys only. Keys come from the index, so this reads no values.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("b", "2")?;
    /// db.put("a", "1")?;
    /// assert_eq!(db.range(..)?.keys().collect::<Vec<_>>(), ["a", "b"]);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn keys(self) -> Keys {
        Keys(self.keys_only())
    }

    /// Makes the values of all pairs that are not buffered yet empty.
    pub(super) fn keys_only(mut self) -> Self {
        self.keys_only = true;
        self
    }

    /// [`Iterator::take`], except that it looks up the first `limit` pairs together.
    pub fn take(self, limit: usize) -> Take<Self> {
        Iterator::take(self.expecting(limit), limit)
    }

    /// Sizes the next chunk for a caller that wants this many pairs.
    pub(super) fn expecting(mut self, pairs: usize) -> Self {
        self.chunk_pairs = pairs.clamp(1, MAX_CHUNK_PAIRS);
        self
    }

    /// Lends each of the next `limit` pairs to `visit`, in key order, and stops at its first error. This saves the
    /// reference counts of [`next`](Iterator::next), and reads no pair beyond the limit.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// for key in ["a", "b", "c"] {
    ///     db.put(key, "value")?;
    /// }
    /// let mut bytes = 0;
    /// db.range(..)?.visit(2, |key, value| {
    ///     bytes += key.len() + value.len();
    ///     Ok::<(), varve_mvcc::Error>(())
    /// })?;
    /// assert_eq!(bytes, 12);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn visit<E: From<Error>>(
        mut self,
        mut limit: usize,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut found = Located::default();
        while limit > 0 {
            if !self.front.is_empty() || self.unread.is_none() {
                let Some((key, value)) = self.next().transpose()? else {
                    break;
                };
                limit -= 1;
                visit(&key, &value)?;
                continue;
            }
            self.read_chunk(Direction::Forward, limit.min(MAX_CHUNK_PAIRS), &mut found)?;
            let Chunk { bytes, pairs } = &found.chunk;
            for [start, middle, end] in pairs.iter().copied().flatten() {
                limit -= 1;
                visit(&bytes[start..middle], &bytes[middle..end])?;
            }
            found.clear();
        }
        Ok(())
    }

    /// The number of remaining pairs, from the index's subtree counts.
    pub(super) fn try_count(self) -> Result<usize> {
        let (view, buffered) = (&self.view, self.front.len() + self.back.len());
        let Some(unread) = &self.unread else {
            return Ok(buffered);
        };
        let scan = |part: &Interval| {
            let mut keys = Self::new(view.clone(), part.clone()).keys_only();
            keys.try_fold(0, |count, pair| pair.map(|_| count + 1))
        };
        let count = |part: &Interval| view.count(part)?.map_or_else(|| scan(part), Ok);
        Ok(match unread.split_at_keyspaces() {
            // The scan takes one search per keyspace.
            Some((mixed, [before, after])) => {
                buffered + count(&before)? + scan(&mixed)? + count(&after)?
            }
            None => buffered + count(unread)?,
        })
    }

    /// Buffers the next chunk at one end. On an error, ends the iteration.
    fn fill(&mut self, direction: Direction) -> Result<()> {
        let is_empty = |iter: &Self| match direction {
            Direction::Forward => iter.front.is_empty(),
            Direction::Backward => iter.back.is_empty(),
        };
        let mut filled = Ok(());
        let mut run_start = None;
        // A chunk can consist of overdue keys.
        while filled.is_ok() && self.unread.is_some() && is_empty(self) {
            let (limit, mut found) = (self.chunk_pairs, Located::default());
            self.chunk_pairs = MAX_CHUNK_PAIRS.min(2 * limit + 1);
            filled = self.read_chunk(direction, limit, &mut found);
            found.chunk.move_to(match direction {
                Direction::Forward => &mut self.front,
                Direction::Backward => &mut self.back,
            });
            if found.keyspace.is_some() {
                // The view's other iterators skip a recorded run too, so it must not span a keyspace.
                run_start = None;
            } else if filled.is_ok()
                && is_empty(self)
                && let Some(last) = &found.last
            {
                let last = Bytes::copy_from_slice(last);
                let first = run_start.get_or_insert_with(|| last.clone()).clone();
                self.skip_overdue_run(first, last, direction);
            }
        }
        if filled.is_err() {
            self.unread = None;
            self.front.clear();
            self.back.clear();
        }
        filled
    }

    /// Records that all keys from `first` to `last` are overdue, and skips the rest of a run that is already known.
    fn skip_overdue_run(&mut self, first: Bytes, last: Bytes, direction: Direction) {
        if let (Some(overdue), Some(unread)) = (&self.view.overdue, &mut self.unread) {
            let (lowest, highest) = match direction {
                Direction::Forward => overdue.runs.add(first, last),
                Direction::Backward => overdue.runs.add(last, first),
            };
            match direction {
                Direction::Forward => unread.skip_through(&highest, direction),
                Direction::Backward => unread.skip_through(&lowest, direction),
            }
        }
    }

    /// Finds the next `limit` keys, or fewer if their rows are large or an omitted keyspace follows.
    fn locate(
        &self,
        index: &IndexView,
        unread: &Interval,
        direction: Direction,
        limit: usize,
        found: &mut Located,
    ) -> Loaded<()> {
        // Only a key's row has its lease.
        let reads_row = |put: &Entry| !self.keys_only || self.view.may_hide(put);
        let uses_locators = self.view.view.view.uses_locators();
        found.chunk.pairs.reserve(limit);
        index.scan(
            unread.bounds(),
            self.view.revision,
            direction,
            |key, put, locator, size| {
                if unread.is_plain && has_mark(key) {
                    found.keyspace = unread.omitted_around(&key.parts().concat());
                    if found.keyspace.is_some() {
                        return ControlFlow::Break(());
                    }
                }
                let value = if self.keys_only {
                    Some(&[][..])
                } else {
                    put.value()
                };
                let position = found.chunk.pairs.len();
                match value {
                    Some(value) => {
                        if found.chunk.bytes.capacity() == 0 {
                            let [prefix, suffix] = key.parts();
                            let pair = prefix.len() + suffix.len() + value.len();
                            found.chunk.bytes.reserve(pair.min(64) * limit);
                        }
                        found.chunk.push(key, self.prefix_len, value);
                    }
                    None => found.chunk.pairs.push(None),
                }
                if reads_row(put) && put.value().is_none() {
                    let locator = if uses_locators {
                        found.locators.add(locator)
                    } else {
                        0
                    };
                    found.rows.push(Row {
                        revision: put.revision,
                        locator,
                        position,
                    });
                    found.bytes += u64::from(size);
                }
                if position + 1 < limit
                    && found.bytes + (found.chunk.bytes.len() as u64) < MAX_CHUNK_BYTES
                {
                    return ControlFlow::Continue(());
                }
                let last = found.last.insert(SmallVec::new());
                for part in key.parts() {
                    last.extend_from_slice(part);
                }
                ControlFlow::Break(())
            },
        )
    }

    /// Reads at most `limit` pairs into `found`, which is empty.
    fn read_chunk(
        &mut self,
        direction: Direction,
        limit: usize,
        found: &mut Located,
    ) -> Result<()> {
        let Some(unread) = &self.unread else {
            return Ok(());
        };
        self.view.view.with_index(|index| {
            let located = self.locate(index, unread, direction, limit, found);
            located.inspect_err(|_| found.clear())
        })?;
        match (&found.last, &mut self.unread, direction) {
            (Some(key), Some(unread), Direction::Forward) => {
                key[..].clone_into(&mut unread.start);
                unread.start.push(0);
            }
            (Some(key), Some(unread), Direction::Backward) => {
                key[..].clone_into(unread.end.get_or_insert_default());
            }
            (None, Some(unread), _) if let Some(keyspace) = &found.keyspace => {
                unread.skip_keyspace(keyspace, direction);
            }
            _ => self.unread = None,
        }
        if !found.rows.is_empty() {
            let loaded = self.load(found);
            // A key whose row is unreadable still exists, and the failure is reported to the backend.
            if !self.keys_only {
                loaded?;
            }
        }
        Ok(())
    }

    /// Copies the pairs of the rows into the chunk, except for overdue ones.
    fn load(&self, found: &mut Located) -> Result<()> {
        let Located {
            rows,
            locators,
            bytes,
            chunk,
            ..
        } = found;
        let view = &self.view.view.view;
        let keys: PerPair<_> = rows
            .iter()
            .map(|row| RowKey::put(row.revision).to_array())
            .collect();
        let keys: PerPair<_> = keys
            .iter()
            .zip(&*rows)
            .map(|(key, row)| (key.as_ref(), locators.get(row.locator)))
            .collect();
        chunk.bytes.reserve(usize::try_from(*bytes).unwrap_or(0));
        let mut is_found: PerPair<_> = smallvec![false; rows.len()];
        let mut result = Ok(());
        view.visit_located(KEY, &keys, &mut |at, row| {
            is_found[at] = true;
            let Row {
                revision, position, ..
            } = rows[at];
            match Record::of_row(RowKey::put(revision), row) {
                Ok(record) if self.view.hides(record.lease) => chunk.pairs[position] = None,
                Ok(_) if self.keys_only => {}
                Ok(record) => {
                    let key = row[record.key].get(self.prefix_len..).unwrap_or_default();
                    chunk.set(position, key, &row[record.value]);
                }
                Err(error) => result = Err(error),
            }
        })?;
        if let Some(at) = is_found.iter().position(|found| !found) {
            result = Err(Error::MissingRow {
                revision: rows[at].revision,
            });
        }
        Error::heard(view, result)
    }
}

#[inline]
fn has_mark(key: KeyParts<'_>) -> bool {
    let [prefix, suffix] = key.parts();
    prefix.first().or(suffix.first()) == MARK.first()
        && prefix.iter().chain(suffix).take(MARK.len()).eq(MARK)
}

/// What the index says about the next pairs.
#[derive(Default)]
struct Located {
    /// The rows that the chunk still needs.
    rows: PerPair<Row>,
    locators: LocatorSet,
    /// An estimate of the rows' size.
    bytes: u64,
    chunk: Chunk,
    /// The last key, if the chunk is full.
    last: Option<SmallVec<[u8; 64]>>,
    /// The omitted keyspace at which the chunk has ended.
    keyspace: Option<Interval>,
}

impl Located {
    /// Keeps the allocations.
    fn clear(&mut self) {
        self.rows.clear();
        self.chunk.bytes.clear();
        self.chunk.pairs.clear();
        (self.locators, self.bytes, self.last) = (LocatorSet::default(), 0, None);
        self.keyspace = None;
    }
}

#[derive(Clone, Copy)]
struct Row {
    revision: Revision,
    /// The number of its locator.
    locator: usize,
    /// The position of its pair in the chunk.
    position: usize,
}

/// Pairs that share one allocation.
#[derive(Default)]
struct Chunk {
    bytes: Vec<u8>,
    /// Where each key starts, where its value starts, and where that ends.
    pairs: PerPair<Option<[usize; 3]>>,
}

impl Chunk {
    /// Adds a pair, without the first `skipped` bytes of its key.
    #[inline]
    fn push(&mut self, key: KeyParts<'_>, skipped: usize, value: &[u8]) {
        let (start, [prefix, suffix]) = (self.bytes.len(), key.parts());
        let in_prefix = skipped.min(prefix.len());
        self.bytes.extend_from_slice(&prefix[in_prefix..]);
        self.bytes
            .extend_from_slice(suffix.get(skipped - in_prefix..).unwrap_or_default());
        let middle = self.bytes.len();
        self.bytes.extend_from_slice(value);
        self.pairs.push(Some([start, middle, self.bytes.len()]));
    }

    fn set(&mut self, at: usize, key: &[u8], value: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        self.pairs[at] = Some([start, start + key.len(), self.bytes.len()]);
    }

    fn move_to(self, buffer: &mut VecDeque<(Bytes, Bytes)>) {
        let bytes = Bytes::from(self.bytes);
        let pair = |[start, middle, end]: [usize; 3]| {
            (bytes.slice(start..middle), bytes.slice(middle..end))
        };
        buffer.reserve(self.pairs.len());
        buffer.extend(self.pairs.iter().copied().flatten().map(pair));
    }
}

impl Iterator for Iter {
    type Item = Result<(Bytes, Bytes)>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.front.is_empty()
            && let Err(error) = self.fill(Direction::Forward)
        {
            return Some(Err(error));
        }
        let pair = self.front.pop_front();
        pair.or_else(|| self.back.pop_back()).map(Ok)
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl DoubleEndedIterator for Iter {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.back.is_empty()
            && let Err(error) = self.fill(Direction::Backward)
        {
            return Some(Err(error));
        }
        let pair = self.back.pop_front();
        pair.or_else(|| self.front.pop_back()).map(Ok)
    }
}

impl FusedIterator for Iter {}

impl fmt::Debug for Iter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Iter")
            .field("revision", &self.view.revision)
            .finish_non_exhaustive()
    }
}

/// A lazy, double-ended iterator over keys. See [`Iter::keys`].
///
/// # Panics
/// If the index file is unreadable, the index is rebuilt from the stored data. If that is unreadable too, the methods of
/// `Iterator` panic instead of ending early. The `try_` methods return the error.
#[derive(Debug)]
#[must_use = "iterators are lazy"]
pub struct Keys(Iter);

impl Keys {
    /// Like [`next`](Iterator::next), but returns an error instead of panicking.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("a", "1")?;
    /// assert_eq!(db.range(..)?.keys().try_next()?, Some("a".into()));
    /// assert_eq!(db.range(..)?.keys().try_next_back()?, Some("a".into()));
    /// assert_eq!(db.range(..)?.keys().try_count()?, 1);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn try_next(&mut self) -> Result<Option<Bytes>> {
        Ok(self.0.next().transpose()?.map(|(key, _)| key))
    }

    /// Like [`next_back`](DoubleEndedIterator::next_back), but returns an error instead of panicking.
    pub fn try_next_back(&mut self) -> Result<Option<Bytes>> {
        Ok(self.0.next_back().transpose()?.map(|(key, _)| key))
    }

    /// Like [`count`](Iterator::count), but returns an error instead of panicking.
    pub fn try_count(self) -> Result<usize> {
        self.0.try_count()
    }
}

fn readable<T>(read: Result<T>) -> T {
    read.unwrap_or_else(|error| panic!("failed to read keys: {error}"))
}

impl Iterator for Keys {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        readable(self.try_next())
    }

    /// Uses the index's subtree counts.
    fn count(self) -> usize {
        readable(self.try_count())
    }

    fn last(mut self) -> Option<Bytes> {
        self.next_back()
    }
}

impl DoubleEndedIterator for Keys {
    fn next_back(&mut self) -> Option<Bytes> {
        readable(self.try_next_back())
    }
}

impl FusedIterator for Keys {}
