//! Rebuilds a member's database from its own WAL, optionally on top of its archive.
use std::path::{Path, PathBuf};

use varve_archive::Chain;
use varve_proto::raftpb::Entry;
use varve_raftnode::StateMachine as _;
use varve_vfs::DynFs;

use super::outcome::ReplayError;
use super::replay::{NoRaft, apply_chain, open};
use crate::error::StartError;

/// The input of a rebuild.
#[derive(Debug)]
pub struct Rebuild<'a> {
    /// The file system of `dir`.
    pub fs: &'a DynFs,
    /// The directory for the new database. It is empty, or its file `db` is an earlier state of the same history.
    pub dir: &'a Path,
    /// Consecutive committed entries from the WAL.
    pub entries: &'a [Entry],
    /// The index that the database must reach.
    pub index: u64,
    /// The member's `--max-learners`, which decides whether a conf change applies.
    pub max_learners: usize,
    /// The TTL that shorter leases are raised to.
    pub lease_min_ttl_seconds: i64,
}

impl Rebuild<'_> {
    /// Returns the path of the new database. Without a `chain`, the entries must continue the state in `dir`, and
    /// all work happens on the calling thread, so the result is deterministic.
    pub fn run(&self, chain: Option<&mut Chain>) -> Result<PathBuf, ReplayError> {
        let path = self.dir.join("db");
        let failed = |index, error: &str| ReplayError::Entry {
            index,
            error: error.into(),
        };
        let manual = chain.is_none();
        let mut applier = if let Some(chain) = chain {
            let mut base = chain.fetch_base(self.fs, &path, &mut |_| ())?;
            let mut applier = open(
                self.fs,
                self.dir,
                Some(&base),
                self.lease_min_ttl_seconds,
                manual,
            )?;
            let reached = apply_chain(&mut applier, chain, &mut base, &mut |_| ())?.position;
            // Raft's log matching property extends this check to all earlier entries.
            if !self
                .entries
                .iter()
                .any(|entry| (entry.index, entry.term) == (reached.index, reached.term))
            {
                return Err(failed(
                    reached.index,
                    "the WAL does not contain this archived entry",
                ));
            }
            applier
        } else {
            open(self.fs, self.dir, None, self.lease_min_ttl_seconds, manual)?
        };
        applier.parts.cluster.write().max_learners = self.max_learners;
        applier.log_cluster.max_learners = self.max_learners;
        for entry in self.entries.chunks(1) {
            let index = entry[0].index;
            if index == applier.applied + 1 && index <= self.index {
                applier
                    .apply(entry, &mut NoRaft)
                    .map_err(|error| ReplayError::Entry { index, error })?;
                let store = &applier.parts.store;
                while manual && store.step_compaction().map_err(StartError::from)? {}
            }
        }
        if applier.applied < self.index {
            return Err(failed(
                applier.applied + 1,
                "the WAL no longer contains this entry",
            ));
        }
        applier.parts.store.close().map_err(StartError::from)?;
        Ok(path)
    }
}
