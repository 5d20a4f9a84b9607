//! Lazy, double-ended iteration over a key range at one revision.
//!
//! Each end buffers one chunk. Reading a chunk shrinks the unread interval from that end, so the two ends never
//! return the same key. Once the interval is exhausted, each end continues with the other end's buffer.

use std::collections::VecDeque;
use std::fmt;
use std::iter::FusedIterator;
use std::ops::ControlFlow;

use bytes::Bytes;
use varve_backend::Direction;

use super::bounds::Interval;
use super::rows;
use super::shared::PinnedView;
use crate::error::{Error, Result};
use crate::revision::RowKey;
use crate::schema::KEY;

/// Chunks start small, so that reading only the first or last pair is cheap.
const FIRST_CHUNK_PAIRS: usize = 2;
const CHUNK_GROWTH: usize = 4;
const MAX_CHUNK_PAIRS: usize = 256;
/// A chunk ends early once its estimated size reaches this.
const MAX_CHUNK_BYTES: u64 = 256 << 10;

/// A lazy, double-ended iterator over `(key, value)` pairs in key order.
///
/// It reads one revision, and later writes, compactions and [`Db::close`](crate::Db::close) do not affect it.
/// Each end buffers at most 256 pairs. It ends after the first error.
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
        }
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
        let filled = self.read_chunk(direction);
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
        let buffer = match direction {
            Direction::Forward => &mut self.front,
            Direction::Backward => &mut self.back,
        };
        let (limit, keys_only) = (self.chunk_pairs, self.keys_only);
        self.chunk_pairs = MAX_CHUNK_PAIRS.min(limit * CHUNK_GROWTH);

        let mut revisions = Vec::with_capacity(limit);
        let mut bytes = 0;
        let mut stopped_at = None;
        let (view, at) = (&self.view.view, self.view.revision);
        let index = &view.published.index;
        index.scan(unread.bounds(), at, direction, |key, revision, size| {
            revisions.push(revision);
            if keys_only {
                buffer.push_back((key.to_vec().into(), Bytes::new()));
            } else {
                bytes += u64::from(size);
            }
            if revisions.len() < limit && bytes < MAX_CHUNK_BYTES {
                return ControlFlow::Continue(());
            }
            stopped_at = Some(key);
            ControlFlow::Break(())
        });
        match (stopped_at, direction) {
            (None, _) => self.unread = None,
            (Some(key), Direction::Forward) => {
                key.copy_to(&mut unread.start);
                unread.start.push(0);
            }
            (Some(key), Direction::Backward) => key.copy_to(unread.end.get_or_insert_default()),
        }
        if keys_only || revisions.is_empty() {
            return Ok(());
        }

        let view = &view.view;
        let row_keys = revisions.iter().map(|r| RowKey::put(*r).to_array());
        let loaded = view.get_many(KEY, &row_keys.collect::<Vec<_>>())?;
        buffer.reserve(loaded.len());
        for (row, revision) in loaded.into_iter().zip(revisions) {
            let Some(row) = row else {
                return Error::heard(view, Err(Error::MissingRow { revision }));
            };
            let pair = rows::decode(view, &row)?;
            buffer.push_back((pair.key, pair.value));
        }
        Ok(())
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
