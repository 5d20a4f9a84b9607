//! What entries did. Outcomes are spooled to disk, because a later comparison can still refute them.
use std::ops::RangeInclusive;

use bytes::Bytes;
use varve_mvcc::store::Store;

use super::error::Error;
use super::log::{Log, Logged};
use super::scratch::{Cursor, Scratch, Spool};
use super::stored::rows;

#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Status {
    Unknown = 0,
    Applied = 1,
    /// It was committed, and failed without an effect.
    Rejected = 2,
    /// The files do not show that it was committed.
    Uncommitted = 3,
    /// A later leader replaced it.
    Overwritten = 4,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Outcome {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(enumeration = "Status", tag = "2")]
    pub status: i32,
    /// The store's revision after the entry. The changed keys are known exactly if this is.
    #[prost(int64, optional, tag = "3")]
    pub revision: Option<i64>,
    /// Whether the comparisons of a transaction succeeded, and then those of each nested one that ran.
    #[prost(bool, repeated, tag = "4")]
    pub branches: Vec<bool>,
    /// The error of a rejected entry if it is known, or why the outcome is unknown.
    #[prost(string, optional, tag = "5")]
    pub detail: Option<String>,
    /// Whether it was derived from a database's history instead of a replay.
    #[prost(bool, tag = "6")]
    pub is_matched: bool,
    /// Only an outcome without a revision can have one.
    #[prost(message, optional, tag = "7")]
    pub guess: Option<Guess>,
}

/// What an entry did if no failed request in the WAL repeats an older one. The files do not prove this.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Guess {
    /// The store's revision after the entry.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    #[prost(bool, tag = "2")]
    pub has_changed_keys: bool,
}

impl Outcome {
    pub(super) fn new(status: Status) -> Self {
        Self {
            status: status.into(),
            ..Self::default()
        }
    }

    pub(super) fn applied(branches: Vec<bool>) -> Self {
        Self {
            branches,
            ..Self::new(Status::Applied)
        }
    }

    pub(super) fn rejected(error: Option<&str>) -> Self {
        Self {
            detail: error.map(str::to_owned),
            ..Self::new(Status::Rejected)
        }
    }

    pub(super) fn unknown(reason: &str) -> Self {
        Self {
            detail: Some(reason.to_owned()),
            ..Self::new(Status::Unknown)
        }
    }
}

/// A key that an entry put or deleted.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Change {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bool, tag = "2")]
    pub is_delete: bool,
    /// Whether the key is a v2 path.
    #[prost(bool, tag = "3")]
    pub is_v2: bool,
    #[prost(int64, tag = "4")]
    pub(super) revision: i64,
    /// The value that was put or deleted, if it was requested.
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub(super) value: Option<Bytes>,
    #[prost(int64, tag = "6")]
    pub(super) lease: i64,
    /// Whether it belongs to a [`Guess`].
    #[prost(bool, tag = "7")]
    pub(super) is_guess: bool,
    /// The value and lease that a put replaced, if they were requested.
    #[prost(bytes = "bytes", optional, tag = "8")]
    pub(super) replaced: Option<Bytes>,
    #[prost(int64, tag = "9")]
    pub(super) replaced_lease: i64,
}

/// An entry's changes precede its outcome.
#[derive(Clone, prost::Message)]
struct Item {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(message, optional, tag = "2")]
    change: Option<Change>,
    #[prost(message, optional, tag = "3")]
    outcome: Option<Outcome>,
}

/// Takes outcomes in index order. The default discards them.
#[derive(Debug, Default)]
pub(super) struct Recorder {
    spool: Option<Spool>,
    /// The prefix of the keys whose values are kept.
    values_of: Option<Bytes>,
    /// Why entries have no recorded outcome, where the cause is not a missing base.
    pub(super) unknown: Vec<(RangeInclusive<u64>, String)>,
}

impl Recorder {
    pub(super) fn new(scratch: &Scratch, values_of: Option<Bytes>) -> Result<Self, Error> {
        Ok(Self {
            spool: Some(scratch.spool()?),
            values_of,
            unknown: Vec::new(),
        })
    }

    fn push(&mut self, item: &Item) -> Result<(), Error> {
        self.spool.as_mut().map_or(Ok(()), |spool| spool.push(item))
    }

    pub(super) fn change(&mut self, index: u64, change: Change) -> Result<(), Error> {
        self.push(&Item {
            index,
            change: Some(change),
            outcome: None,
        })
    }

    /// Records the rows of `revision` as an entry's changes. The store must still have the revision before it.
    pub(super) fn revision(
        &mut self,
        index: u64,
        store: &Store,
        revision: i64,
        is_guess: bool,
    ) -> Result<(), Error> {
        if self.spool.is_none() {
            return Ok(());
        }
        let view = store.backend().view();
        for row in rows(&view, revision, revision)? {
            let row = row?;
            let (key, is_delete) = (row.pair.key.clone(), row.key.tombstone);
            let (pair, replaced) = match &self.values_of {
                Some(prefix) if key.starts_with(prefix) && !key.is_empty() => {
                    let old = store.read().get_at(&key, revision - 1)?;
                    if is_delete {
                        (old, None)
                    } else {
                        (Some(row.pair), old)
                    }
                }
                _ => (None, None),
            };
            let change = Change {
                key,
                is_delete,
                is_v2: false,
                is_guess,
                revision,
                lease: pair.as_ref().map_or(0, |pair| pair.lease),
                value: pair.map(|pair| pair.value),
                replaced_lease: replaced.as_ref().map_or(0, |pair| pair.lease),
                replaced: replaced.map(|pair| pair.value),
            };
            self.change(index, change)?;
        }
        Ok(())
    }

    pub(super) fn outcome(&mut self, outcome: Outcome) -> Result<(), Error> {
        self.push(&Item {
            index: outcome.index,
            change: None,
            outcome: Some(outcome),
        })
    }

    /// A position for [`rewind`](Self::rewind).
    pub(super) fn mark(&self) -> u64 {
        self.spool.as_ref().map_or(0, Spool::end)
    }

    /// Forgets everything after `mark`.
    pub(super) fn rewind(&mut self, mark: u64) -> Result<(), Error> {
        (self.spool.as_mut()).map_or(Ok(()), |spool| spool.truncate(mark))
    }

    pub(super) fn finish(self) -> Result<Outcomes, Error> {
        Ok(Outcomes {
            cursor: self.spool.map(Spool::into_cursor).transpose()?,
            pending: None,
            unknown: self.unknown,
        })
    }
}

/// Returns outcomes for entries in the order of [`Log::entries`]. Entries may be skipped.
#[derive(Debug)]
pub struct Outcomes {
    cursor: Option<Cursor>,
    pending: Option<Item>,
    unknown: Vec<(RangeInclusive<u64>, String)>,
}

impl Outcomes {
    /// Passes the entry's changes to `on_change`, and returns its outcome.
    pub fn of(
        &mut self,
        log: &Log,
        logged: &Logged,
        mut on_change: impl FnMut(Change) -> Result<(), Error>,
    ) -> Result<Outcome, Error> {
        let proven = |it: Change| if it.is_guess { Ok(()) } else { on_change(it) };
        self.with_guesses(log, logged, proven)
    }

    /// Like [`of`](Self::of), and also passes the changes of a [`Guess`].
    pub(super) fn with_guesses(
        &mut self,
        log: &Log,
        logged: &Logged,
        mut on_change: impl FnMut(Change) -> Result<(), Error>,
    ) -> Result<Outcome, Error> {
        let index = logged.entry.index;
        let outcome = if logged.is_overwritten && log.outline.was_dropped(index) {
            Outcome::unknown("--force-new-cluster dropped it, possibly after it was applied")
        } else if logged.is_overwritten {
            Outcome::new(Status::Overwritten)
        } else if log.outline.may_be_superseded(index) {
            Outcome::unknown("the gap after it may have replaced it")
        } else if index > log.commit() {
            Outcome::new(Status::Uncommitted)
        } else {
            while let Some(item) = self.next_up_to(index)? {
                match (item.change, item.outcome) {
                    _ if item.index < index => {}
                    (Some(change), _) => on_change(change)?,
                    (_, Some(outcome)) => return Ok(outcome),
                    (None, None) => {}
                }
            }
            let cause = self.unknown.iter().find(|(at, _)| at.contains(&index));
            Outcome::unknown(cause.map_or("no base to replay from", |(_, cause)| cause))
        };
        Ok(Outcome { index, ..outcome })
    }

    fn next_up_to(&mut self, index: u64) -> Result<Option<Item>, Error> {
        if let (None, Some(cursor)) = (&self.pending, &mut self.cursor) {
            self.pending = cursor.next()?;
        }
        Ok(self.pending.take_if(|item| item.index <= index))
    }
}
