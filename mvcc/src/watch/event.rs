//! The changes of one transaction, turned into events at most once each.
//!
//! A previous value may be on disk, so an event names it at first, and [`load`] reads it later without holding a lock.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use varve_backend::View;

use crate::error::{Error, Result};
use crate::index::Replaced;
use crate::record::{self, Record};
use crate::revision::RowKey;
use crate::schema::KEY;

/// Previous values that are requested from the backend at once.
const ROWS_AT_ONCE: usize = 256;
/// Previous values that a stream loads before it lets another one use its thread.
const ROWS_PER_STEP: usize = 32;

/// One write of a transaction.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub row: RowKey,
    pub key: Bytes,
    /// The row's value, as stored.
    pub stored: Bytes,
    /// The key's version before the transaction. `None` for a change that was read from the backend.
    pub replaced: Option<Replaced>,
}

impl Change {
    pub(crate) fn is_create(&self) -> Result<bool> {
        Ok(!self.row.tombstone
            && Record::of_row(self.row, &self.stored)?.created == self.row.revision.main)
    }
}

/// An encoded event, as a queue holds it.
#[derive(Clone, Debug)]
pub(super) enum QueuedEvent {
    Plain(Bytes),
    WithPrevious(Arc<LazyEvent>),
}

/// An event with a previous value, shared by all watchers that want it.
#[derive(Debug)]
pub(super) struct LazyEvent {
    plain: Bytes,
    replaced: Replaced,
    /// `None` if the previous value is unreadable.
    loaded: OnceLock<Option<Bytes>>,
    /// Whether a stream has begun to load it.
    is_claimed: AtomicBool,
}

impl QueuedEvent {
    /// The event without its previous value.
    pub(super) fn plain(&self) -> &Bytes {
        match self {
            Self::Plain(event) => event,
            Self::WithPrevious(lazy) => &lazy.plain,
        }
    }

    /// `None` unless its previous value has been loaded.
    pub(super) fn complete(&self) -> Option<&Bytes> {
        match self {
            Self::Plain(event) => Some(event),
            Self::WithPrevious(lazy) => lazy.loaded.get()?.as_ref(),
        }
    }

    /// The size of the complete event.
    pub(super) fn len(&self) -> usize {
        match self.unloaded() {
            Some(lazy) => lazy.plain.len() + lazy.replaced.weight as usize,
            None => self.complete().map_or(0, Bytes::len),
        }
    }

    pub(super) fn unloaded(&self) -> Option<&Arc<LazyEvent>> {
        match self {
            Self::WithPrevious(lazy) if lazy.is_unloaded() => Some(lazy),
            _ => None,
        }
    }
}

impl LazyEvent {
    fn is_unloaded(&self) -> bool {
        self.loaded.get().is_none()
    }
}

/// Splits a stream's loads into short steps. Streams that share events divide them, so that their reads overlap. The last
/// steps cover the events whose stream is slow or has closed.
pub(super) fn steps(events: Vec<Arc<LazyEvent>>) -> impl Iterator<Item = Vec<Arc<LazyEvent>>> {
    let own = events
        .clone()
        .into_iter()
        .filter(|lazy| !lazy.is_claimed.swap(true, Ordering::Relaxed));
    let mut missing = own.chain(events).filter(|lazy| lazy.is_unloaded());
    std::iter::from_fn(move || {
        let step: Vec<_> = missing.by_ref().take(ROWS_PER_STEP).collect();
        (!step.is_empty()).then_some(step)
    })
}

/// Reads the previous values that are still missing, and returns their size. `view` must be newer than the events.
pub(super) fn load(view: &View, events: &[Arc<LazyEvent>]) -> Result<usize> {
    let mut bytes = 0;
    for events in events.chunks(ROWS_AT_ONCE) {
        let events: Vec<_> = events.iter().filter(|lazy| lazy.is_unloaded()).collect();
        let rows = events
            .iter()
            .map(|lazy| RowKey::put(lazy.replaced.revision));
        let keys: Vec<_> = rows.map(RowKey::to_array).collect();
        for (lazy, row) in events.into_iter().zip(view.get_many(KEY, &keys)?) {
            // A compaction or a restore loads an event before it removes the row.
            if lazy.is_unloaded() {
                let revision = lazy.replaced.revision;
                let row = Error::heard(view, row.ok_or(Error::MissingRow { revision }))?;
                bytes += row.len();
                drop(
                    lazy.loaded
                        .set(Some(record::with_previous(&lazy.plain, &row))),
                );
            }
        }
    }
    Ok(bytes)
}

/// Like [`load`], but marks the unreadable events, whose watchers then fail. The backend reports the error.
pub(super) fn load_or_fail(view: &View, events: &[Arc<LazyEvent>]) {
    if load(view, events).is_err() {
        for lazy in events {
            if load(view, std::slice::from_ref(lazy)).is_err() {
                drop(lazy.loaded.set(None));
            }
        }
    }
}

/// A change and its encodings, which are created on first use.
#[derive(Debug)]
pub(super) struct SharedEvent<'a> {
    change: &'a Change,
    replaced: Option<Replaced>,
    plain: Option<Bytes>,
    pub lazy: Option<Arc<LazyEvent>>,
}

impl<'a> SharedEvent<'a> {
    pub(super) fn new(change: &'a Change, replaced: Option<Replaced>) -> Self {
        Self {
            change,
            replaced,
            plain: None,
            lazy: None,
        }
    }

    pub(super) fn get(&mut self, with_previous: bool) -> QueuedEvent {
        let Change {
            row, key, stored, ..
        } = self.change;
        let plain = self
            .plain
            .get_or_insert_with(|| record::event(*row, stored, key));
        let Some(replaced) = self.replaced.filter(|_| with_previous) else {
            return QueuedEvent::Plain(plain.clone());
        };
        let lazy = self.lazy.get_or_insert_with(|| {
            Arc::new(LazyEvent {
                plain: plain.clone(),
                replaced,
                loaded: OnceLock::new(),
                is_claimed: AtomicBool::new(false),
            })
        });
        QueuedEvent::WithPrevious(Arc::clone(lazy))
    }
}
