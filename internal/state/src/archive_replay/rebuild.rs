//! Rebuilds a member's database from its own WAL, optionally on top of its archive.
use std::path::{Path, PathBuf};

use varve_archive::{Chain, Position};
use varve_machine::StartError;
use varve_machine::apply::conf_change::{conf_state, has_listed};
use varve_proto::raftpb::Entry;
use varve_raftnode::membership::Cluster;
use varve_vfs::DynFs;

use super::outcome::{ReplayError, failed_entry};
use super::replay::{apply, start};
use crate::layout::DB;

/// Consecutive committed entries, which need not fit in memory.
pub trait EntrySource: std::fmt::Debug {
    /// Calls `visit` with each entry in order, until it fails.
    fn each(
        &self,
        visit: &mut dyn FnMut(&Entry) -> Result<(), ReplayError>,
    ) -> Result<(), ReplayError>;
}

impl EntrySource for Vec<Entry> {
    fn each(
        &self,
        visit: &mut dyn FnMut(&Entry) -> Result<(), ReplayError>,
    ) -> Result<(), ReplayError> {
        self.iter().try_for_each(visit)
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
    /// The committed membership at `index`, which the replay must reproduce. It decides which learners were accepted,
    /// because `--max-learners` may have changed since. Otherwise, an entry without a limit accepts its learner.
    pub members: Option<&'a Cluster>,
}

impl Rebuild<'_> {
    /// Returns the path of the new database. Without a `chain`, the entries must continue the state in `dir`, and
    /// all work happens on the calling thread, so the result is deterministic.
    pub fn run(&self, chain: Option<&mut Chain>) -> Result<PathBuf, ReplayError> {
        let (members, known_to) = (self.members.cloned(), self.index);
        let verdicts = Box::new(move |index, id, _: &Cluster| {
            index > known_to || members.as_ref().is_none_or(|it| has_listed(it, id))
        });
        let is_archived = chain.is_some();
        let (mut applier, archived, _) =
            start(self.fs, self.dir, chain, Some(verdicts), &mut |_| ())?;
        if is_archived {
            let reached = archived.position;
            let mut own = Position::default();
            self.entries.each(&mut |entry| {
                if entry.index <= reached.index {
                    own = own.after(std::slice::from_ref(entry), reached.revision);
                }
                Ok(())
            })?;
            if own != reached || !own.has_fingerprint() {
                return Err(failed_entry(
                    reached.index,
                    "the WAL does not contain this archived entry",
                ));
            }
        }
        self.entries.each(&mut |entry| {
            let index = entry.index;
            if index == applier.applied + 1 && index <= self.index {
                apply(&mut applier, entry)?;
            }
            Ok(())
        })?;
        if applier.applied < self.index {
            return Err(failed_entry(
                applier.applied + 1,
                "the WAL no longer contains this entry",
            ));
        }
        if applier.applied == self.index
            && self.members.is_some_and(|members| {
                conf_state(members) != conf_state(&applier.parts.cluster.read())
            })
        {
            return Err(failed_entry(
                self.index,
                "the replay does not reproduce the committed membership",
            ));
        }
        applier.parts.store.close().map_err(StartError::from)?;
        Ok(self.dir.join(DB))
    }
}
