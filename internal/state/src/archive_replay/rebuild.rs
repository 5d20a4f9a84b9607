//! Rebuilds a member's database from its own WAL, optionally on top of its archive.
use std::path::{Path, PathBuf};

use varve_archive::{Chain, Position};
use varve_machine::StartError;
use varve_machine::apply::conf_change::{
    Verdicts, conf_state, has_listed, learner_count, promoted,
};
use varve_proto::raftpb::Entry;
use varve_raftnode::membership::Cluster;
use varve_vfs::DynFs;

use super::outcome::ReplayError;
use super::replay::{apply, apply_chain, open};
use crate::layout::DB;
use crate::stored_log::is_conf_change;

/// Consecutive committed entries, which need not fit in memory.
pub trait EntrySource: std::fmt::Debug {
    /// Calls `visit` with each entry in order, until it fails.
    fn each(
        &self,
        visit: &mut dyn FnMut(&Entry) -> Result<(), ReplayError>,
    ) -> Result<(), ReplayError>;

    /// Those that are conf changes.
    fn conf_changes(&self) -> Vec<Entry>;
}

impl EntrySource for Vec<Entry> {
    fn each(
        &self,
        visit: &mut dyn FnMut(&Entry) -> Result<(), ReplayError>,
    ) -> Result<(), ReplayError> {
        self.iter().try_for_each(visit)
    }

    fn conf_changes(&self) -> Self {
        self.iter()
            .filter(|entry| is_conf_change(entry))
            .cloned()
            .collect()
    }
}

/// The input of a rebuild.
#[derive(Debug)]
pub struct Rebuild<'a> {
    /// The file system of `dir`.
    pub fs: &'a DynFs,
    /// The directory for the new database. It is empty, or its file `db` is an earlier state of the same history.
    pub dir: &'a Path,
    /// Consecutive committed entries from the WAL.
    pub entries: &'a dyn EntrySource,
    /// The index that the database must reach.
    pub index: u64,
    /// The limit for learners whose entries carry none, if the committed membership does not show their verdict.
    pub max_learners: usize,
    /// Has no effect: the stored TTL of a lease follows from its entry.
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
        let path = self.dir.join(DB);
        let failed = |index, error: &str| ReplayError::Entry {
            index,
            error: error.into(),
        };
        let mut applier = if let Some(chain) = chain {
            let mut base = chain.fetch_base(self.fs, &path, &mut |_| ())?;
            let mut applier = open(self.fs, self.dir, Some(&base), false)?;
            applier.parts.verdicts = self.verdicts(members);
            let reached = apply_chain(&mut applier, chain, &mut base, &mut |_| ())?.position;
            let mut own = Position::default();
            self.entries.each(&mut |entry| {
                if entry.index <= reached.index {
                    own = own.after(std::slice::from_ref(entry), reached.revision);
                }
                Ok(())
            })?;
            if own != reached || !own.has_fingerprint() {
                return Err(failed(
                    reached.index,
                    "the WAL does not contain this archived entry",
                ));
            }
            applier
        } else {
            open(self.fs, self.dir, None, true)?
        };
        applier.parts.verdicts = self.verdicts(members);
        self.entries.each(&mut |entry| {
            let index = entry.index;
            if index == applier.applied + 1 && index <= self.index {
                apply(&mut applier, entry)?;
            }
            Ok(())
        })?;
        if applier.applied < self.index {
            return Err(failed(
                applier.applied + 1,
                "the WAL no longer contains this entry",
            ));
        }
        if applier.applied == self.index
            && members.is_some_and(|members| {
                conf_state(members) != conf_state(&applier.parts.cluster.read())
            })
        {
            return Err(failed(
                self.index,
                "the replay does not reproduce the committed membership",
            ));
        }
        applier.parts.store.close().map_err(StartError::from)?;
        Ok(path)
    }

    fn verdicts(&self, members: Option<&Cluster>) -> Box<dyn Verdicts> {
        let (members, known_to, limit) = (members.cloned(), self.index, self.max_learners);
        let promoted: Vec<_> = promoted(&self.entries.conf_changes()).collect();
        Box::new(move |index, id, cluster: &Cluster| match &members {
            Some(members) if index <= known_to => has_listed(members, id),
            _ => promoted.contains(&id) || learner_count(cluster) < limit,
        })
    }
}
