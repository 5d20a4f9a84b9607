//! The file `member/forced`, which keeps a forgotten `--force-new-cluster` from acting on a cluster that has grown again.
//!
//! It lists the other members at the first start with the setting, and is durable before that start changes the WAL. Later
//! starts may remove only those, so one that crashed can be repeated. A start without the setting deletes the file.
use std::collections::BTreeSet;

use varve_state::StartError;
use varve_state::directory::evidence::{Objection, StoredState};
use varve_state::directory::layout::unusable;
use varve_state::directory::side_file::SideFile;

use super::Repair;
use crate::seeded::RecoveryBug;
use crate::start::advice;

impl Repair<'_> {
    /// # Errors
    /// This start would remove a member that has joined since the setting was first used.
    pub(crate) fn refuse_repeated_force(&self) -> Result<(), StartError> {
        let bugs = [RecoveryBug::ForceRepeated, RecoveryBug::ForceNotRecorded];
        if !self.forces_new_cluster()? || bugs.into_iter().any(RecoveryBug::is_enabled) {
            return Ok(());
        }
        let record = SideFile::FORCED.read::<BTreeSet<u64>>(&self.fs, &self.dir)?;
        let Some(removable) = record.found() else {
            return Ok(());
        };
        let members = self.other_members()?;
        let joined = members.difference(&removable).map(|id| format!("{id:x}"));
        let joined = joined.collect::<Vec<_>>().join(", ");
        if joined.is_empty() {
            return Ok(());
        }
        let what = format!(
            "force-new-cluster has been set since an earlier start, as {} records, and would now remove members that joined \
             after it ({joined})",
            self.dir.forced().display()
        );
        Err(StartError::unrecovered(None, what, advice::FORCED_AGAIN))
    }

    /// Call this before the WAL is opened.
    ///
    /// # Errors
    /// Those of [`Self::refuse_repeated_force`], since a repair can reveal more members, or the file cannot be written.
    pub(crate) fn record_force(&self) -> Result<(), StartError> {
        if !self.config.force_new_cluster {
            return Ok(());
        }
        if Objection::find(&self.fs, &self.dir)? == Some(Objection::Outvoted) {
            tracing::warn!(
                "a quorum has outvoted this member's data; force-new-cluster overrides that, and the new cluster serves it"
            );
        }
        let path = self.dir.forced();
        if self.fs.exists(&path).map_err(unusable(&path))? {
            return self.refuse_repeated_force();
        }
        // The setting has no effect on an empty directory, but would at the next start.
        let removable = if self.forces_new_cluster()? {
            self.other_members()?
        } else {
            BTreeSet::new()
        };
        SideFile::FORCED.write(&self.fs, &self.dir, &removable)
    }

    pub(super) fn forget_force(&self) -> Result<(), StartError> {
        if self.config.force_new_cluster || !self.fs.exists(&self.dir.forced()).unwrap_or(false) {
            return Ok(());
        }
        SideFile::FORCED.remove(&self.fs, &self.dir)
    }

    /// The members that a forced start would remove.
    fn other_members(&self) -> Result<BTreeSet<u64>, StartError> {
        if !self.has_wal()? {
            return Ok(BTreeSet::new());
        }
        let database = self.database()?;
        let stored = StoredState::read(&database, false)?;
        let found = self.files.examine(database, stored, self.journal()?)?;
        let members = found.latest_members();
        let ids = members.members().map(|member| member.id);
        Ok(ids.filter(|id| Some(*id) != found.member_id()).collect())
    }
}
