//! Keeps the checkpoints that readers in other processes use.
//!
//! A reader pins a commit of the engine, and uses the checkpoint whose token that commit has.

use std::ops::Range;
use std::sync::Arc;

use varve_backend::IndexFile;

use crate::index::page::Extent;

/// The end of the commits of a checkpoint that has no successor yet.
pub(super) const OPEN: u64 = u64::MAX;

#[derive(Debug)]
pub(super) struct Hold {
    /// The commits that may have its token.
    pub commits: Range<u64>,
    /// The ledger protects the nodes of this generation while any reference is left.
    pub _generation: Option<Arc<u64>>,
    pub records: Vec<Extent>,
}

/// Oldest first.
#[derive(Debug, Default)]
pub(super) struct Holds(Vec<Hold>);

impl Holds {
    pub(super) fn add(&mut self, hold: Hold) {
        self.0.push(hold);
    }

    /// Records that, from `commit` on, readers can use only the `kept` newest checkpoints.
    pub(super) fn close(&mut self, kept: usize, commit: u64) {
        for hold in self.0.iter_mut().rev().skip(kept) {
            hold.commits.end = hold.commits.end.min(commit);
        }
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Extent> {
        self.0.iter().flat_map(|hold| &hold.records).copied()
    }

    /// Ends the holds that no reader uses. Returns the sorted records that only these had.
    pub(super) fn prune(&mut self, file: &dyn IndexFile) -> Vec<Extent> {
        let is_unused =
            |hold: &mut Hold| hold.commits.end != OPEN && !file.is_pinned(hold.commits.clone());
        let ended = self.0.extract_if(.., is_unused);
        let mut records: Vec<_> = ended.flat_map(|hold| hold.records).collect();
        if !records.is_empty() {
            let mut held: Vec<_> = self.records().collect();
            held.sort_unstable();
            records.retain(|record| held.binary_search(record).is_err());
            records.sort_unstable();
        }
        records
    }
}
