//! Compares the revisions or versions of keys with a number, using only the index.

use std::cmp::Ordering;
use std::ops::{ControlFlow, RangeInclusive};

use crate::index::{IndexView, Loaded, Order, Span, Subtree};
use crate::key_history::Found;
use crate::range::Keys;

/// A number that the index stores for each version of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyField {
    /// The number of puts since the key was created.
    Version,
    /// The revision that created the key.
    CreateRevision,
    /// The revision of the last put.
    ModRevision,
}

impl KeyField {
    pub(crate) fn of(self, found: &Found) -> i64 {
        match self {
            Self::Version => found.version,
            Self::CreateRevision => found.created,
            Self::ModRevision => found.revision.main,
        }
    }

    /// Bounds on this field in a subtree.
    pub(crate) fn within(self, span: &Span) -> RangeInclusive<i64> {
        match self {
            Self::Version => span.min_version..=span.max_version,
            Self::CreateRevision => span.oldest..=span.flipped,
            Self::ModRevision => span.oldest..=span.written,
        }
    }
}

/// A condition on a [`KeyField`]; see [`ReadView::compare`](crate::store::ReadView::compare).
#[derive(Clone, Copy, Debug)]
pub struct Comparison {
    field: KeyField,
    operand: i64,
    accepts: fn(Ordering) -> bool,
}

impl Comparison {
    /// Holds for a key if `accepts(field.cmp(&operand))`. Pass a function such as [`Ordering::is_lt`].
    pub fn new(field: KeyField, accepts: fn(Ordering) -> bool, operand: i64) -> Self {
        Self {
            field,
            operand,
            accepts,
        }
    }

    fn holds_for(&self, number: i64) -> bool {
        (self.accepts)(number.cmp(&self.operand))
    }

    fn holds_throughout(&self, numbers: &RangeInclusive<i64>) -> bool {
        self.holds_for(*numbers.start())
            && self.holds_for(*numbers.end())
            && (!numbers.contains(&self.operand) || self.holds_for(self.operand))
    }

    /// `now` is the revision of `index`.
    pub(crate) fn holds(&self, index: &IndexView, keys: Keys<'_>, now: i64) -> Loaded<bool> {
        let bounds = match keys {
            Keys::One(key) => {
                let found = index.get(key, now)?;
                return Ok(self.holds_for(found.map_or(0, |found| self.field.of(&found))));
            }
            Keys::Range(bounds) => bounds,
        };
        let count = if index.has_abandoned_writes {
            index.count_at(bounds, now)?
        } else {
            index.count_live(bounds)?
        };
        if count == 0 {
            return Ok(self.holds_for(0));
        }
        let mut holds = true;
        let enter = |subtree: &Subtree| !self.holds_throughout(&self.field.within(&subtree.span));
        index.search(bounds, now, Order::Forward, enter, |version| {
            holds = self.holds_for(self.field.of(&version.found));
            if holds {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        Ok(holds)
    }
}
