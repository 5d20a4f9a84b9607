//! Reconstructs the keys at a past revision.
use varve_mvcc::store::Store;

use super::analysis::{Inputs, gap_after};
use super::error::Error;
use super::exact::Replay;
use super::machine::Machine;
use super::outcome::Recorder;
use super::stored::{Role, Stored};

impl Inputs<'_> {
    /// A store that has `revision`, or else the last committed entry, and the doubts that `allows_unproven` has overridden.
    ///
    /// It replays the WAL over the newest database that has not compacted the revision, or over the empty state.
    pub fn state_at(&self, revision: Option<i64>) -> Result<(Store, Vec<String>), Error> {
        let (log, findings) = (self.log, self.verify()?);
        let target = revision.unwrap_or(i64::MAX);
        let stored = self.backup.into_iter().chain(self.database);
        let usable = stored.filter(|stored| stored.index > 0 && stored.compacted <= target);
        let base = match usable.max_by_key(|stored| stored.index) {
            Some(stored) => stored.duplicate(self.scratch)?,
            None if log.outline.starts_at_creation() => {
                Stored::new(self.scratch.backend()?, Role::Member)?
            }
            None => {
                let what = "the WAL does not start at the cluster's creation, and no database has that revision or an older one";
                return Err(Error::Unreachable(what.to_owned()));
            }
        };
        let mut recorder = Recorder::default();
        let machine = Machine::open(&base, log.outline.metadata.node_id, findings.rules, false)?;
        let mut replay = Replay::new(machine, &base, &[], &recorder)?;
        let store = replay.machine.store().clone();
        for entry in log.between(base.index, log.outline.reach(base.index)) {
            let entry = entry?;
            if store.revision() >= target
                || (entry.index > log.commit() && !replay.machine.is_alone())
            {
                break;
            }
            replay.step(log, &entry, &mut recorder)?;
        }
        if store.revision() < target && replay.index() < log.outline.state.commit {
            return Err(gap_after(
                log,
                replay.index(),
                &format!("revision {}", store.revision()),
            ));
        }
        let doubt = replay.remaining_doubt(findings.confirmed, self.allows_unproven)?;
        Ok((store, doubt.into_iter().collect()))
    }
}
