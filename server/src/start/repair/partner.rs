//! Recovers one of two voters under its old ID.
//!
//! Its log continues from a snapshot that has both voters. It must not replay the log from the beginning: an earlier
//! membership can make it the only voter, and it would then elect itself.
use varve_proto::raftpb::{Snapshot, SnapshotMetadata};
use varve_raftnode::Bootstrapped;
use varve_state::StartError;

use super::Repair;
use super::case::Case;
use super::survey::{Network, Reached};
use crate::member::copy;
use crate::start::bootstrap::{conf_state, v2_store};

impl Repair<'_> {
    /// Continues the log after the last entry that this member's database has applied.
    pub(super) fn resume_from_database(
        &self,
        case: &Case,
        partner: &Reached,
    ) -> Result<(), StartError> {
        let (boot, (index, members)) = (self.open_or_create_log(partner)?, &case.target);
        if !boot.lacks_entry(*index, case.applied_term) {
            return Ok(());
        }
        let mut v2 = v2_store(&boot)?;
        members
            .complete_v2(&mut v2)
            .map_err(|error| StartError::Other(error.to_string()))?;
        boot.install_snapshot(&Snapshot {
            data: Some(v2.to_json().into()),
            metadata: SnapshotMetadata {
                conf_state: conf_state(members),
                index: *index,
                term: case.applied_term,
            },
        })?;
        tracing::warn!(
            index,
            "the database is ahead of the WAL, and there is only one other voter; resuming from the database's index"
        );
        Ok(())
    }

    /// Begins the log of an empty member at its partner's database. The start installs that like a leader's snapshot.
    ///
    /// The inner error is a failed download.
    pub(super) fn fetch_from_partner(
        &self,
        partner: &Reached,
        network: &dyn Network,
    ) -> Result<Result<(), String>, StartError> {
        let snapshot = match network.download(partner, listed_id(partner)) {
            Ok(snapshot) => snapshot,
            Err(failure) => return Ok(Err(failure)),
        };
        copy::mark(&self.fs, &self.dir.snap)
            .map_err(varve_state::data_dir::unusable(&self.dir.snap))?;
        self.open_or_create_log(partner)?
            .install_snapshot(&snapshot)?;
        tracing::warn!(
            peer = partner.url,
            "this member was empty; copied the database of the only other voter"
        );
        Ok(Ok(()))
    }

    fn open_or_create_log(&self, partner: &Reached) -> Result<Bootstrapped, StartError> {
        let (fs, wal, snap) = (&self.fs, &self.dir.wal, &self.dir.snap);
        if varve_raftnode::has_wal(fs, wal)? {
            return self.open_log();
        }
        let (id, cluster_id) = (listed_id(partner), partner.cluster_id);
        Ok(varve_raftnode::create(
            fs,
            wal,
            snap,
            &[],
            id,
            cluster_id,
            self.wal,
        )?)
    }
}

fn listed_id(partner: &Reached) -> u64 {
    partner
        .listed
        .as_ref()
        .expect("a partner lists this member")
        .id
}
