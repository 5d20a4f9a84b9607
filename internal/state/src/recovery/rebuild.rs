//! Rebuilds a member's database from its own WAL, optionally on top of its archive.
use std::path::{Path, PathBuf};

use varve_archive::{Chain, Position};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{ConfChange, Entry, EntryType};
use varve_raftnode::StateMachine as _;
use varve_raftnode::membership::Cluster;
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
        self.replay(chain, None)
    }

    /// Like [`run`](Self::run), and reproduces `members`, the committed membership at `index`. It decides which learners
    /// were accepted, because `--max-learners` may have changed since.
    #[doc(hidden)]
    pub fn run_to_members(
        &self,
        chain: Option<&mut Chain>,
        members: &Cluster,
    ) -> Result<PathBuf, ReplayError> {
        self.replay(chain, Some(members))
    }

    fn replay(
        &self,
        chain: Option<&mut Chain>,
        members: Option<&Cluster>,
    ) -> Result<PathBuf, ReplayError> {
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
            let end = self
                .entries
                .partition_point(|entry| entry.index <= reached.index);
            let own = Position::default().after(&self.entries[..end], reached.revision);
            if own != reached || !own.has_fingerprint() {
                return Err(failed(
                    reached.index,
                    "the WAL does not contain this archived entry",
                ));
            }
            applier
        } else {
            open(self.fs, self.dir, None, self.lease_min_ttl_seconds, manual)?
        };
        for entry in self.entries.chunks(1) {
            let index = entry[0].index;
            if index == applier.applied + 1 && index <= self.index {
                if entry[0].r#type() == EntryType::EntryConfChange {
                    let limit = members.map_or(self.max_learners, |members| {
                        learner_limit(&entry[0], members)
                    });
                    applier.parts.cluster.write().max_learners = limit;
                    applier.log_cluster.max_learners = limit;
                }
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
        let roles = |cluster: &Cluster| -> Vec<_> {
            cluster
                .members()
                .map(|member| (member.id, member.is_learner))
                .collect()
        };
        if applier.applied == self.index
            && members.is_some_and(|members| roles(members) != roles(&applier.parts.cluster.read()))
        {
            return Err(failed(
                self.index,
                "the replay does not reproduce the committed membership",
            ));
        }
        applier.parts.store.close().map_err(StartError::from)?;
        Ok(path)
    }
}

/// A limit that accepts the conf change if its member was ever part of `members`.
fn learner_limit(entry: &Entry, members: &Cluster) -> usize {
    match ConfChange::decode(entry.data.clone().unwrap_or_default()) {
        Ok(change)
            if members.member(change.node_id).is_some() || members.is_removed(change.node_id) =>
        {
            usize::MAX
        }
        _ => 0,
    }
}
