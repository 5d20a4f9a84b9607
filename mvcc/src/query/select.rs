//! Finds the versions that a range returns: filters, order, limit and count.
//!
//! Memory is proportional to the result. With a limit, a sort keeps only the best candidates so far, and the index skips
//! subtrees that cannot beat them. Sorting by value must still read every row of the range.

use std::cell::Cell;
use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::ops::{ControlFlow, RangeInclusive};

use bytes::Bytes;

use crate::compare::KeyField;
use crate::error::Result;
use crate::index::{IndexView, KeyParts, Loaded, Order, Span, Subtree, Version};
use crate::key_history::Found;
use crate::range::{Keys, RangeOptions, SortOrder, SortTarget};
use crate::record::Record;
use crate::revision::RowKey;
use crate::rows::{Rows, load};

/// The fields of a range's result other than its versions.
pub(super) struct Extent {
    pub count: i64,
    pub more: bool,
}

/// A range request against one snapshot.
pub(super) struct Selection<'a> {
    pub index: &'a IndexView,
    pub rows: &'a dyn Rows,
    pub options: &'a RangeOptions,
    /// The revision to read at.
    pub at: i64,
    /// Whether that is the snapshot's own revision.
    pub is_current: bool,
}

impl Selection<'_> {
    /// Calls `each` with the versions of the result, in order. A sorted result has its keys only for a keys-only request.
    pub(super) fn run(&self, mut each: impl FnMut(Version<'_>)) -> Result<Extent> {
        let o = self.options;
        let limit = usize::try_from(o.limit).ok().filter(|limit| *limit > 0);
        let limit = limit.unwrap_or(usize::MAX);
        // One version past the limit shows whether there are more.
        let wanted = limit.saturating_add(1);
        let mut matched = 0;
        let mut emit = |version: Version<'_>| {
            matched += 1;
            if matched > limit {
                return ControlFlow::Break(());
            }
            each(version);
            ControlFlow::Continue(())
        };
        let descend = o.sort == SortOrder::Descend;
        let sorted = match o.target {
            _ if o.count_only => Vec::new(),
            SortTarget::Key => {
                let order = if descend {
                    Order::Backward
                } else {
                    Order::Forward
                };
                self.search(order, |_| true, &mut emit)?;
                Vec::new()
            }
            SortTarget::Version => self.by_field(KeyField::Version, descend, wanted)?,
            SortTarget::Create => self.by_field(KeyField::CreateRevision, descend, wanted)?,
            SortTarget::Mod => self.by_field(KeyField::ModRevision, descend, wanted)?,
            SortTarget::Value if descend => self.by_value(Reverse, wanted)?,
            SortTarget::Value => self.by_value(|value| value, wanted)?,
        };
        let _stopped = sorted.iter().map(Candidate::version).try_for_each(emit);
        let more = matched > limit;
        let saw_all = !more && !o.count_only && !o.is_filtered();
        let count = if saw_all || (o.skip_count && (o.count_only || !o.looks_at_all())) {
            matched
        } else {
            self.count()?
        };
        Ok(Extent {
            count: i64::try_from(count).unwrap_or(i64::MAX),
            more,
        })
    }

    fn count(&self) -> Loaded<usize> {
        match Keys::of(&self.options.key, &self.options.end) {
            Keys::One(key) => Ok(usize::from(self.index.get(key, self.at)?.is_some())),
            Keys::Range(bounds) if self.is_current => self.index.count_live(bounds),
            Keys::Range(bounds) => self.index.count_at(bounds, self.at),
        }
    }

    /// Visits the versions that pass the request's filters.
    fn search(
        &self,
        order: Order<'_>,
        mut enter: impl FnMut(&Subtree) -> bool,
        mut each: impl FnMut(Version<'_>) -> ControlFlow<()>,
    ) -> Loaded<()> {
        let o = self.options;
        let filters = [
            (
                KeyField::ModRevision,
                allowed(o.min_mod_revision, o.max_mod_revision),
            ),
            (
                KeyField::CreateRevision,
                allowed(o.min_create_revision, o.max_create_revision),
            ),
        ];
        let enter = |subtree: &Subtree| {
            let may_pass = filters.iter().all(|(field, allowed)| {
                let within = field.within(&subtree.span);
                within.start() <= allowed.end() && allowed.start() <= within.end()
            });
            may_pass && enter(subtree)
        };
        let mut each = |version: Version<'_>| {
            let mut filters = filters.iter();
            if filters.all(|(field, allowed)| allowed.contains(&field.of(&version.found))) {
                return each(version);
            }
            ControlFlow::Continue(())
        };
        match Keys::of(&o.key, &o.end) {
            Keys::Range(bounds) => self.index.search(bounds, self.at, order, enter, each),
            Keys::One(key) => {
                if let Some(found) = self.index.get(key, self.at)? {
                    let _stopped = each(Version {
                        key: KeyParts::whole(key),
                        found,
                        position: 0,
                    });
                }
                Ok(())
            }
        }
    }

    /// Whether to stop collecting. Without an order or a filter, etcd sorts only the first keys.
    fn has_enough<R>(&self, best: &Best<R>) -> ControlFlow<()> {
        if best.is_full() && !self.options.looks_at_all() {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }

    fn by_field(&self, field: KeyField, descend: bool, wanted: usize) -> Loaded<Vec<Candidate>> {
        // Bitwise negation reverses the order and cannot overflow.
        let rank = |number: i64| if descend { !number } else { number };
        let best_possible = |span: &Span| {
            let within = field.within(span);
            rank(if descend {
                *within.end()
            } else {
                *within.start()
            })
        };
        let order = if self.options.looks_at_all() {
            Order::Ranked(&best_possible)
        } else {
            Order::Forward
        };
        let mut best = Best::new(wanted, self.options.keys_only);
        let to_beat = Cell::new((i64::MAX, usize::MAX));
        let enter =
            |subtree: &Subtree| (best_possible(&subtree.span), subtree.position) < to_beat.get();
        self.search(order, enter, |version| {
            best.offer(rank(field.of(&version.found)), version);
            if let Some(worst) = best.worst() {
                to_beat.set((worst.rank, worst.version.position));
            }
            self.has_enough(&best)
        })?;
        Ok(best.into_sorted())
    }

    fn by_value<R: Ord>(&self, rank: fn(Bytes) -> R, wanted: usize) -> Result<Vec<Candidate>> {
        let value = |version: &Version<'_>| {
            let revision = version.found.revision;
            let row = load(self.rows, revision)?;
            Ok(row.slice(Record::of_row(RowKey::put(revision), &row)?.value))
        };
        let (mut best, mut outcome) = (Best::new(wanted, self.options.keys_only), Ok(()));
        self.search(
            Order::Forward,
            |_| true,
            |version| {
                outcome = value(&version).map(|value| best.offer(rank(value), version));
                if outcome.is_err() {
                    return ControlFlow::Break(());
                }
                self.has_enough(&best)
            },
        )?;
        outcome.map(|()| best.into_sorted())
    }
}

/// The revisions that a filter allows. A bound of 0 is no bound.
fn allowed(min: i64, max: i64) -> RangeInclusive<i64> {
    let or = |bound, none| if bound == 0 { none } else { bound };
    or(min, i64::MIN)..=or(max, i64::MAX)
}

/// The `wanted` versions with the lowest ranks. Equal ranks stay in key order, as in etcd's small results.
struct Best<R> {
    wanted: usize,
    keeps_keys: bool,
    heap: BinaryHeap<Ranked<R>>,
}

struct Ranked<R> {
    rank: R,
    version: Candidate,
}

/// A version that outlives the visit of its leaf.
struct Candidate {
    key: Box<[u8]>,
    found: Found,
    position: usize,
}

impl Candidate {
    fn version(&self) -> Version<'_> {
        Version {
            key: KeyParts::whole(&self.key),
            found: self.found,
            position: self.position,
        }
    }
}

impl<R> Best<R> {
    fn is_full(&self) -> bool {
        self.heap.len() == self.wanted
    }
}

impl<R: Ord> Best<R> {
    fn new(wanted: usize, keeps_keys: bool) -> Self {
        Self {
            wanted,
            keeps_keys,
            heap: BinaryHeap::new(),
        }
    }

    /// The version that a better one would replace.
    fn worst(&self) -> Option<&Ranked<R>> {
        self.heap.peek().filter(|_| self.is_full())
    }

    fn offer(
        &mut self,
        rank: R,
        Version {
            key,
            found,
            position,
        }: Version<'_>,
    ) {
        if self
            .worst()
            .is_some_and(|worst| (&worst.rank, worst.version.position) <= (&rank, position))
        {
            return;
        }
        let key = if self.keeps_keys {
            key.parts().concat().into()
        } else {
            Box::default()
        };
        let version = Candidate {
            key,
            found,
            position,
        };
        let offered = Ranked { rank, version };
        if !self.is_full() {
            self.heap.push(offered);
        } else if let Some(mut worst) = self.heap.peek_mut() {
            *worst = offered;
        }
    }

    fn into_sorted(self) -> Vec<Candidate> {
        let mut all = self.heap.into_vec();
        all.sort_unstable();
        all.into_iter().map(|ranked| ranked.version).collect()
    }
}

impl<R: Ord> Ord for Ranked<R> {
    fn cmp(&self, other: &Self) -> Ordering {
        (&self.rank, self.version.position).cmp(&(&other.rank, other.version.position))
    }
}

impl<R: Ord> PartialOrd for Ranked<R> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<R: Ord> PartialEq for Ranked<R> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<R: Ord> Eq for Ranked<R> {}
