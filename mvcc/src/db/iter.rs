//! Lazy, double-ended iteration over a key range at one revision.
//!
//! Each end buffers one chunk. Reading a chunk shrinks the unread interval from that end, so the two ends never
//! return the same key. Once the interval is exhausted, each end continues with the other end's buffer.

use std::collections::VecDeque;
use std::fmt;
use std::iter::FusedIterator;
use std::ops::ControlFlow;

use bytes::Bytes;
use smallvec::{SmallVec, smallvec};
use varve_backend::Direction;

use super::bounds::Interval;
use super::rows::Row;
use super::shared::PinnedView;
use crate::error::{Error, Result};
use crate::record::Record;
use crate::revision::RowKey;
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

    /// Iterates over the remaining keys only. Keys come from the in-memory index, so this reads no values.
    ///
    /// ```
    /// # let db = varve_mvcc::Db::in_memory()?;
    /// db.put("b", "2")?;
    /// db.put("a", "1")?;
    /// assert_eq!(db.range(..)?.keys().collect::<Vec<_>>(), ["a", "b"]);
    /// # Ok::<(), varve_mvcc::Error>(())
    /// ```
    pub fn keys(mut self) -> Keys {
        self.keys_only = true;
        Keys(self)
    }

    /// Buffers the next chunk at one end. On an error, ends the iteration.
    fn fill(&mut self, direction: Direction) -> Result<()> {
        let is_empty = |iter: &Self| match direction {
            Direction::Forward => iter.front.is_empty(),
            Direction::Backward => iter.back.is_empty(),
        };
        let mut filled = Ok(());
        // A chunk can consist of overdue keys.
        while filled.is_ok() && self.unread.is_some() && is_empty(self) {
            filled = self.read_chunk(direction);
        }
        if filled.is_err() {
            self.unread = None;
            self.front.clear();
            self.back.clear();
        }
        filled
    }

    fn read_chunk(&mut self, direction: Direction) -> Result<()> {
        let Some(unread) = &mut self.unread else {
            return Ok(());
        };
        let limit = self.chunk_pairs;
        self.chunk_pairs = MAX_CHUNK_PAIRS.min(2 * limit + 1);
        // Only a key's row has its lease.
        let reads_rows = !self.keys_only || self.view.overdue.is_some();

        let mut chunk = Chunk::default();
        let uses_locators = self.view.view.view.uses_locators();
        let mut rows = PerPair::with_capacity(if reads_rows { limit } else { 0 });
        let (mut count, mut bytes, mut stopped_at) = (0, 0, None);
        let (index, at) = (&self.view.view.published.index, self.view.revision);
        let mut key_buffer = Vec::new();
        index.scan(
            unread.bounds(),
            at,
            direction,
            |key, revision, locator, size| {
                if self.keys_only {
                    key.copy_to(&mut key_buffer);
                    chunk.set(count, &key_buffer[self.prefix_len..], &[]);
                }
                if reads_rows {
                    rows.push((revision, locator.get(uses_locators)));
                    bytes += u64::from(size);
                }
                count += 1;
                if count < limit && bytes < MAX_CHUNK_BYTES {
                    return ControlFlow::Continue(());
                }
                stopped_at = Some(key);
                ControlFlow::Break(())
            },
        );
        match (stopped_at, direction) {
            (None, _) => self.unread = None,
            (Some(key), Direction::Forward) => {
                key.copy_to(&mut unread.start);
                unread.start.push(0);
            }
            (Some(key), Direction::Backward) => key.copy_to(unread.end.get_or_insert_default()),
        }
        if !rows.is_empty() {
            let loaded = self.load(&rows, bytes, &mut chunk);
            // A key whose row is unreadable still exists, and the failure is reported to the backend.
            if !self.keys_only {
                loaded?;
            }
        }
        let buffer = match direction {
            Direction::Forward => &mut self.front,
            Direction::Backward => &mut self.back,
        };
        chunk.move_to(buffer);
        Ok(())
    }

    /// Copies the pairs of `rows` into `chunk`, except for overdue ones.
    fn load(&self, rows: &[Row<'_>], bytes: u64, chunk: &mut Chunk) -> Result<()> {
        let view = &self.view.view.view;
        let keys: PerPair<_> = rows
            .iter()
            .map(|(revision, _)| RowKey::put(*revision).to_array())
            .collect();
        let keys: PerPair<_> = keys
            .iter()
            .zip(rows)
            .map(|(key, (_, locator))| (key.as_ref(), *locator))
            .collect();
        chunk.bytes.reserve(usize::try_from(bytes).unwrap_or(0));
        chunk.pairs.resize(rows.len(), None);
        let mut is_found: PerPair<_> = smallvec![false; rows.len()];
        let mut result = Ok(());
        view.visit_located(KEY, &keys, &mut |at, row| {
            is_found[at] = true;
            match Record::of_row(RowKey::put(rows[at].0), row) {
                Ok(record) if self.view.hides(record.lease) => chunk.pairs[at] = None,
                Ok(_) if self.keys_only => {}
                Ok(record) => {
                    let key = row[record.key].get(self.prefix_len..).unwrap_or_default();
                    chunk.set(at, key, &row[record.value]);
                }
                Err(error) => result = Err(error),
            }
        })?;
        if let Some(at) = is_found.iter().position(|found| !found) {
            result = Err(Error::MissingRow {
                revision: rows[at].0,
            });
        }
        Error::heard(view, result)
    }
}

/// Pairs that share one allocation.
#[derive(Default)]
struct Chunk {
    bytes: Vec<u8>,
    /// Where each key starts, where its value starts, and where that ends.
    pairs: PerPair<Option<[usize; 3]>>,
}

impl Chunk {
    fn set(&mut self, at: usize, key: &[u8], value: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        if at >= self.pairs.len() {
            self.pairs.resize(at + 1, None);
        }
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
#[derive(Debug)]
#[must_use = "iterators are lazy"]
pub struct Keys(Iter);

fn key_of(pair: Result<(Bytes, Bytes)>) -> Bytes {
    pair.expect("scanning the index cannot fail").0
}

impl Iterator for Keys {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        self.0.next().map(key_of)
    }

    /// Uses the index's subtree counts.
    fn count(self) -> usize {
        let Iter {
            view,
            unread,
            front,
            back,
            ..
        } = &self.0;
        if view.overdue.is_some() {
            return self.fold(0, |count, _| count + 1);
        }
        let index = &view.view.published.index;
        let unread = unread
            .as_ref()
            .map(|unread| index.count_at(unread.bounds(), view.revision));
        front.len() + back.len() + unread.unwrap_or(0)
    }

    fn last(mut self) -> Option<Bytes> {
        self.next_back()
    }
}

impl DoubleEndedIterator for Keys {
    fn next_back(&mut self) -> Option<Bytes> {
        self.0.next_back().map(key_of)
    }
}

impl FusedIterator for Keys {}
