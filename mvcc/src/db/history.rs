//! Lazy iteration over the versions of one key.

use std::fmt;
use std::iter::FusedIterator;
use std::ops::Range;

use bytes::Bytes;

use super::rows;
use super::shared::PinnedView;
use super::stored_key::plain;
use crate::error::{Error, Result};
use crate::index::{Unreadable, Writes};
use crate::pair::Event;

/// A lazy, double-ended iterator over the puts and deletions of one key, oldest first.
///
/// It omits versions removed by compaction, and never sets an event's `previous`. Later writes and compactions do
/// not affect it. See [`Db::history`](crate::Db::history).
#[doc(alias("keyIndex", "generation", "tombstone"))]
#[must_use = "iterators are lazy"]
pub struct History {
    view: PinnedView,
    key: Bytes,
    /// An error is the only item.
    writes: Result<Option<Writes>, Option<Error>>,
    /// Counted from the oldest write.
    positions: Range<usize>,
}

impl History {
    pub(super) fn new(view: PinnedView, key: &[u8]) -> Self {
        let compacted = view.view.compact_revision();
        let writes = view
            .view
            .with_index(|index| index.writes(key, compacted, view.revision));
        let positions = match &writes {
            Ok(Some(writes)) if !key.is_empty() => 0..writes.positions.len(),
            Ok(_) => 0..0,
            Err(_) => 0..1,
        };
        Self {
            view,
            key: Bytes::copy_from_slice(key),
            writes: writes.map_err(Some),
            positions,
        }
    }

    /// Like [`new`](Self::new), but yields an error for a keyspace's key.
    pub(super) fn of_plain(view: PinnedView, key: &[u8]) -> Self {
        match plain(key) {
            Ok(key) => Self::new(view, key),
            Err(error) => Self {
                view,
                key: Bytes::copy_from_slice(key),
                writes: Err(Some(error)),
                positions: 0..1,
            },
        }
    }

    fn load(&mut self, position: usize) -> Result<Event> {
        let view = &self.view.view;
        let writes = match &mut self.writes {
            Ok(writes) => writes.as_mut().expect("it has positions"),
            Err(error) => return Err(error.take().expect("it has one position")),
        };
        let entry = |writes: &Writes| writes.entry(writes.positions.start + position);
        // After an unreadable node, this continues with a rebuilt index.
        let write = entry(writes).or_else(|_| {
            let again = view.with_index(|index| {
                let found = index.writes(&self.key, view.compact_revision(), self.view.revision)?;
                let found = found.filter(|found| position < found.positions.len());
                found
                    .map(|found| {
                        *writes = found;
                        entry(writes)
                    })
                    .transpose()
            });
            again?.ok_or(Error::from(Unreadable))
        })?;
        Ok(if write.is_tombstone() {
            Event::Delete {
                key: self.key.clone(),
                revision: write.revision.main,
                previous: None,
            }
        } else {
            Event::Put {
                pair: rows::load(&view.view, write.revision)?,
                previous: None,
            }
        })
    }
}

impl Iterator for History {
    type Item = Result<Event>;

    fn next(&mut self) -> Option<Self::Item> {
        self.nth(0)
    }

    fn nth(&mut self, n: usize) -> Option<Self::Item> {
        self.positions.nth(n).map(|position| self.load(position))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.positions.size_hint()
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl DoubleEndedIterator for History {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.nth_back(0)
    }

    fn nth_back(&mut self, n: usize) -> Option<Self::Item> {
        let position = self.positions.nth_back(n);
        position.map(|position| self.load(position))
    }
}

impl ExactSizeIterator for History {}

impl FusedIterator for History {}

impl fmt::Debug for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("History")
            .field("key", &self.key)
            .field("remaining", &self.positions.len())
            .finish_non_exhaustive()
    }
}
