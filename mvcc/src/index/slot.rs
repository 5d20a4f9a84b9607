//! What the tree keeps for a key: one packed version, or a history shared by all snapshots.
//!
//! Most keys have a single version; it lies in the leaf, in 24 bytes. A second write moves the key to
//! a history on the heap, and a compaction that leaves one version moves it back.
//!
//! A history is appended to in place and not copied: a snapshot asks for revisions up to its own, so
//! what is appended later does not concern it. A compaction makes a new history and leaves the old
//! one to the snapshots that hold it.

use std::sync::Arc;

use parking_lot::Mutex;

use super::tree::{Span, Stamped};
use crate::key_history::{Entry, Found, KeyHistory, Packed};
use crate::revision::RowKey;

/// Versions of one key.
#[derive(Clone, Debug)]
pub(super) enum Slot {
    /// One write.
    One(Packed),
    /// More than one, or one that cannot be packed. The lock is held for one push or one search at a time.
    Many(Arc<Mutex<KeyHistory>>),
}

const _: () = assert!(
    size_of::<Slot>() == 24,
    "the index's memory goal depends on it"
);

impl Slot {
    /// The smallest form of a key with the single version `entry`.
    pub(super) fn of(entry: Entry) -> Self {
        match Packed::of(entry) {
            Some(one) => Self::One(one),
            None => Self::many(KeyHistory::new(entry)),
        }
    }

    pub(super) fn many(versions: KeyHistory) -> Self {
        Self::Many(Arc::new(Mutex::new(versions)))
    }

    /// What becomes of a slot (or of nothing) when at least one newer write is added.
    ///
    /// A saved index may have taken a key's lease from one of these newer writes, so its flag is cleared.
    pub(super) fn with(was: Option<&Self>, mut newer: impl Iterator<Item = Entry>) -> Self {
        let mut next = || newer.next();
        let first = match was {
            Some(Self::Many(history)) => {
                let mut versions = history.lock();
                versions.forget_lease_of_last();
                while let Some(entry) = next() {
                    versions.push(entry);
                }
                return Self::Many(Arc::clone(history));
            }
            Some(Self::One(one)) => one.entry().with_unleased(false),
            None => next().expect("the caller has one"),
        };
        let Some(second) = next() else {
            return Self::of(first);
        };
        let mut versions = KeyHistory::of_two(first, second);
        while let Some(entry) = next() {
            versions.push(entry);
        }
        Self::many(versions)
    }

    /// The slot with one more write. A history is appended to in place.
    pub(super) fn pushed(&self, entry: Entry) -> Self {
        match self {
            Self::One(one) => Self::many(KeyHistory::of_two(one.entry(), entry)),
            Self::Many(history) => {
                history.lock().push(entry);
                self.clone()
            }
        }
    }

    /// Adds the first `limit` rows whose main revision is in `first..=last` to `rows`.
    pub(super) fn rows(&self, first: i64, last: i64, limit: usize, rows: &mut Vec<RowKey>) {
        match self {
            Self::One(one) if limit > 0 && (first..=last).contains(&one.main()) => {
                rows.push(one.entry().row());
            }
            Self::One(_) => {}
            Self::Many(history) => {
                let history = history.lock();
                if history.last().revision.main >= first {
                    let positions = history.up_to(first.saturating_sub(1))..history.up_to(last);
                    rows.extend(positions.take(limit).map(|i| history.entry(i).row()));
                }
            }
        }
    }

    /// Adds all writes to `all`, oldest first.
    pub(super) fn list(&self, all: &mut Vec<Entry>) {
        match self {
            Self::One(one) => all.push(one.entry()),
            Self::Many(history) => all.extend(history.lock().entries()),
        }
    }

    /// The newest write whose main revision is at most `at`.
    #[inline]
    pub(super) fn write_at(&self, at: i64) -> Option<Entry> {
        match self {
            Self::One(one) => (one.main() <= at).then(|| one.entry()),
            Self::Many(history) => history.lock().write_at(at),
        }
    }

    /// The version visible at main revision `at`.
    #[inline]
    pub(super) fn get(&self, at: i64) -> Option<Found> {
        self.write_at(at)?.found()
    }

    /// Adds what a compaction at `at` removes to `dead`. What is left of the slot, and whether that is less
    /// than before.
    pub(super) fn compacted(&self, at: i64, dead: &mut Vec<RowKey>) -> Compacted {
        match self {
            Self::One(one) if one.entry().dies_as_newest(at) => {
                dead.push(one.entry().row());
                Compacted::Gone
            }
            Self::One(_) => Compacted::Same,
            Self::Many(history) => {
                let versions = history.lock();
                let dying = versions.dying_at(at);
                if dying == 0 {
                    return Compacted::Same;
                }
                dead.extend(versions.entries().take(dying).map(|entry| entry.row()));
                match versions.without_oldest(dying) {
                    None => Compacted::Gone,
                    Some(left) if left.len() == 1 => Compacted::Left(Self::of(left.last())),
                    Some(left) => Compacted::Left(Self::many(left)),
                }
            }
        }
    }

    /// Memory behind the slot, in bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::One(_) => 0,
            // Two reference counts stand before the history.
            Self::Many(history) => {
                2 * size_of::<usize>()
                    + size_of::<Mutex<KeyHistory>>()
                    + history.lock().heap_bytes()
            }
        }
    }
}

impl Stamped for Slot {
    fn span(&self) -> Span {
        match self {
            Self::One(one) => span_of(one.entry(), one.main()),
            Self::Many(history) => {
                let history = history.lock();
                incarnations(&history).fold(Span::EMPTY, Span::union)
            }
        }
    }

    fn newest_span(&self) -> Span {
        match self {
            Self::One(_) => self.span(),
            Self::Many(history) => incarnations(&history.lock()).next().unwrap_or(Span::EMPTY),
        }
    }
}

/// The span of each deletion and of each run of puts between two deletions, newest first.
fn incarnations(history: &KeyHistory) -> impl Iterator<Item = Span> {
    let mut end = history.len();
    std::iter::from_fn(move || {
        let position = end.checked_sub(1)?;
        let last = history.entry(position);
        let mut first = position;
        if let Some(found) = last.found() {
            first = history.up_to(found.created.saturating_sub(1)).min(position);
        }
        end = first;
        let began = history.entry(first).revision.main;
        Some(span_of(history.entry(first), began).union(span_of(last, began)))
    })
}

/// The span of one write of a key that was last created or deleted at `flipped`.
fn span_of(entry: Entry, flipped: i64) -> Span {
    let main = entry.revision.main;
    let (created, version) = entry
        .found()
        .map_or((main, 1), |found| (found.created, found.version));
    Span {
        oldest: main.min(created),
        flipped: flipped.max(created),
        written: main,
        min_version: version.min(1),
        max_version: version,
    }
}

/// What a compaction leaves of a slot.
pub(super) enum Compacted {
    /// Everything.
    Same,
    /// Nothing: the key leaves the index.
    Gone,
    Left(Slot),
}
