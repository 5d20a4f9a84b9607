//! Reconstructs the keys at a past revision.
use varve_mvcc::store::Store;

use super::analysis::{Inputs, gap_after};
use super::error::Error;
use super::exact::Replay;
use super::machine::Machine;
use super::outcome::Recorder;

impl Inputs<'_> {
    /// A store that has `revision`, or else the last committed entry, and the doubts that `allows_unproven` has overridden.
    ///
    /// It replays the WAL over the newest database that has not compacted the revision, or over the empty state.
    pub fn state_at(&self, revision: Option<i64>) -> Result<(Store, Vec<String>), Error> {
        let (log, findings) = (self.log, self.verify()?);
        let target = revision.unwrap_or(i64::MAX);
        let stored = self.backup.into_iter().chain(self.database);
        let usable = stored.filter(|stored| stored.index > 0 && stored.compacted <= target);
        let base = usable.max_by_key(|stored| stored.index);
        if base.is_none() && !log.outline.starts_at_creation() {
            let what = "the WAL does not start at the cluster's creation, and no database has that revision or an older one";
            return Err(Error::Unreachable(what.to_owned()));
        }
        let base = self.copy_of(base)?;
        let machine = Machine::open(&base, log.outline.metadata.node_id, findings.rules, false)?;
        let mut replay = Replay::new(machine, &base, &[], &Recorder::default())?;
        let end = replay.run(log, base.position(), false, |it| it.revision >= target)?;
        if end.revision < target && end.index < log.outline.state.commit {
            let point = format!("revision {}", end.revision);
            return Err(gap_after(log, end.index, &point));
        }
        let doubt = replay.remaining_doubt(findings.confirmed, self.allows_unproven)?;
        Ok((replay.machine.store().clone(), doubt.into_iter().collect()))
    }
}
