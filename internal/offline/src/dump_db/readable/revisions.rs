//! Works out which revisions are missing from the `key` bucket.
//!
//! Above the compaction revision, every revision has at least one row and sub-revisions count up from
//! 0, so holes are visible even where the engine found no corruption. At or below it, only the engine's
//! gaps show a loss.
use std::collections::BTreeSet;

use varve_mvcc::{Revision, schema};

use super::loss::{Loss, LossKind, plural};

pub(crate) const END: Revision = Revision::new(i64::MAX, i64::MAX);

/// Unreadable data between two rows, both exclusive.
#[derive(Debug)]
struct Gap {
    after: Revision,
    before: Revision,
    cause: String,
    /// Further causes between the same two rows.
    more_causes: usize,
}

#[derive(Debug, Default)]
pub(super) struct Revisions {
    compacted: i64,
    seen: BTreeSet<Revision>,
    gaps: Vec<Gap>,
    is_unordered: bool,
    /// Rows that were added by `fill`.
    filled: usize,
}

impl Revisions {
    pub(super) fn new(compacted: i64) -> Self {
        Self {
            compacted,
            ..Self::default()
        }
    }

    pub(super) fn len(&self) -> usize {
        self.seen.len()
    }

    pub(super) fn latest(&self) -> i64 {
        self.seen.last().map_or(0, |last| last.main)
    }

    /// Records the next row. Returns false for a duplicate.
    pub(super) fn insert(&mut self, revision: Revision) -> bool {
        self.is_unordered |= self.seen.last().is_some_and(|last| *last >= revision);
        if let Some(gap) = self.gaps.last_mut().filter(|gap| gap.before == END) {
            gap.before = revision;
        }
        self.seen.insert(revision)
    }

    /// Records unreadable data after the last row.
    pub(super) fn gap(&mut self, cause: String) {
        match self.gaps.last_mut().filter(|gap| gap.before == END) {
            Some(gap) => gap.more_causes += usize::from(gap.cause != cause),
            None => self.gaps.push(Gap {
                after: self.seen.last().copied().unwrap_or_default(),
                before: END,
                cause,
                more_causes: 0,
            }),
        }
    }

    /// Ends the ordered pass. Returns a revision that is greater than every lost one.
    pub(super) fn finish(&mut self) -> Revision {
        if self.is_unordered {
            // A gap's neighbors no longer tell which revisions it held.
            for gap in &mut self.gaps {
                (gap.after, gap.before) = (Revision::default(), END);
            }
        }
        let holes = self.holes().map(|(_, _, next)| next);
        let gaps = self.gaps.iter().map(|gap| gap.before);
        gaps.chain(holes).max().unwrap_or_default()
    }

    /// Records an unreferenced row if it may be a lost one, and returns whether it did.
    pub(super) fn fill(&mut self, revision: Revision) -> bool {
        let next_gap = self.gaps.partition_point(|gap| gap.before <= revision);
        let in_gap = self
            .gaps
            .get(next_gap)
            .is_some_and(|gap| gap.after < revision);
        let in_hole = revision.main > self.compacted && revision.main <= self.latest();
        let is_new = (in_gap || in_hole) && self.seen.insert(revision);
        self.filled += usize::from(is_new);
        is_new
    }

    /// The first and last incomplete revision of each hole, and the row after it.
    fn holes(&self) -> impl Iterator<Item = (i64, i64, Revision)> {
        // The first write to a new store has revision 2.
        let base = self.compacted.max(1);
        let mut previous = Revision::new(base, 0);
        let rows = self.seen.range(Revision::new(base.saturating_add(1), 0)..);
        rows.filter_map(move |&next| {
            let previous = std::mem::replace(&mut previous, next);
            if next.main == previous.main {
                return (next.sub - previous.sub > 1).then_some((next.main, next.main, next));
            }
            let last = next.main - i64::from(next.sub == 0);
            (last > previous.main).then_some((previous.main + 1, last, next))
        })
    }

    pub(super) fn losses(&self) -> Vec<Loss> {
        let mut losses: Vec<_> = self.gaps.iter().map(Gap::loss).collect();
        if self.filled > 0 {
            let note = format!(
                "recovered {} from unreferenced pages or files, which can hold compacted rows",
                plural(self.filled, "row")
            );
            losses.push(Loss::in_bucket(schema::KEY, &note));
        }
        losses.extend(self.holes().map(|(first, last, _)| {
            let message = if first == last {
                format!("revision {first} is missing or incomplete")
            } else {
                format!("revisions {first} to {last} are missing or incomplete")
            };
            Loss::new(LossKind::Revisions { first, last }, message)
        }));
        losses.dedup();
        losses
    }
}

impl Gap {
    fn loss(&self) -> Loss {
        let range = match (self.after.main, self.before) {
            (0, END) => "at any revision".to_owned(),
            (0, before) => format!("up to revision {}", before.main),
            (after, END) => format!("from revision {after} on"),
            (after, before) => format!("between revisions {after} and {}", before.main),
        };
        let more = match self.more_causes {
            0 => String::new(),
            count => format!(" (and {})", plural(count, "more error")),
        };
        let cause = format!("changes {range} may be lost: {}{more}", self.cause);
        Loss::in_bucket(schema::KEY, &cause)
    }
}
