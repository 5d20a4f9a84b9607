//! Lease handovers and recovery. They run the server's code; the caller connects the members.
use std::num::NonZeroU64;
use std::time::Duration;

use varve_machine::StartError;
use varve_proto::raftpb::Snapshot;
use varve_state::MemberPlace;
use varve_state::recover::{Built, Bump, NewCluster, Request, Survey};
use varve_vfs::DynFs;

use super::direct::{Peers, network};
use super::open::{config, repair};
use super::{Member, Settings};
use crate::seeded::RecoveryBug;
use crate::start::repair::Startup;

/// The result of [`Member::recover`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Recovery {
    /// The member can start with its files.
    Unchanged,
    /// The member can start with a new database.
    Repaired,
    /// The caller has to try again later.
    Waiting,
}

/// The state of [`Member::repair_database`] between its attempts.
#[derive(Debug, Default)]
pub struct RepairProgress {
    is_installing: bool,
    pub(super) lacks_history: bool,
}

impl RepairProgress {
    /// Whether the old database may have been moved away, so that the member cannot start until the repair completes.
    pub fn is_installing(&self) -> bool {
        self.is_installing
    }

    /// Whether the WAL has turned out not to contain the whole history. A peer's older database is then accepted.
    pub fn lacks_history(&self) -> bool {
        self.lacks_history
    }
}

impl Member {
    /// Runs `varve recover` into the empty `place`, without its questions to the peers. Also returns the last index that it
    /// takes for committed.
    ///
    /// # Errors
    /// The command would fail.
    pub fn recover_cluster(
        mut request: Request,
        place: &MemberPlace,
        mut new: NewCluster,
    ) -> Result<(Built, u64), String> {
        request.committed_only = RecoveryBug::PromotionSkipsTail.is_enabled();
        if RecoveryBug::RevisionRepeated.is_enabled() {
            new.bump = Bump::By(NonZeroU64::MIN);
        }
        let survey = Survey::read(&request);
        let chosen = survey.choose()?;
        new.engine = chosen.engine().unwrap_or(new.engine);
        let built = chosen.build(place, &new, &mut |_| ());
        Ok((
            built.map_err(|error| error.to_string())?,
            chosen.committed().index,
        ))
    }

    /// The member whose remaining lease times this leader may adopt, and the term in which it led.
    pub fn predecessor(&self) -> Option<(u64, u64)> {
        *self.core().handover().predecessor.lock()
    }

    /// The remaining lease times at the end of `term`, if this member ended it with a leadership transfer.
    pub fn take_lease_handover(&self, term: u64) -> Option<Vec<(i64, Duration)>> {
        self.core().handover().take(term, self.store().lessor())
    }

    /// One round of what a server does before it opens its directory. `waited` is the time since the first round.
    ///
    /// # Errors
    /// Those with which the server would exit.
    pub fn recover(
        fs: &DynFs,
        settings: &Settings,
        peers: &mut dyn Peers,
        waited: Duration,
    ) -> Result<Recovery, StartError> {
        let config = config(settings)?;
        let repair = repair(fs, settings, &config);
        let has_resumed = repair.resume()?;
        let network = network(&repair, peers)?;
        Ok(
            match Startup::default().recover(&repair, &network, waited)? {
                None => Recovery::Waiting,
                Some(recovered) if recovered.is_repaired || has_resumed => Recovery::Repaired,
                Some(_) => Recovery::Unchanged,
            },
        )
    }

    /// Removes the journal of a member that serves again.
    ///
    /// # Errors
    /// The settings are invalid, or the directory cannot be listed.
    pub fn finish_recovery(fs: &DynFs, settings: &Settings) -> Result<(), StartError> {
        repair(fs, settings, &config(settings)?).finish();
        Ok(())
    }

    /// Advances the repair of a stopped member's database from a source that the caller has chosen. Returns whether it is
    /// complete. [`recover`](Self::recover) also chooses the source, and proves that it has this member's history.
    ///
    /// An interrupted repair is resumed. Otherwise the source is the database that a peer exported with `snapshot`, and
    /// that was received under its index, or else the member's WAL.
    ///
    /// # Errors
    /// Those of the disk. The caller must repeat the repair before it opens the member.
    pub fn repair_database(
        fs: &DynFs,
        settings: &Settings,
        progress: &mut RepairProgress,
        snapshot: Option<Snapshot>,
    ) -> Result<bool, StartError> {
        let config = config(settings)?;
        let repair = repair(fs, settings, &config);
        progress.is_installing = true;
        let from_wal = snapshot.is_none();
        let is_complete =
            repair.resume()? || repair.repair_from(snapshot, progress.lacks_history)?;
        progress.is_installing = is_complete;
        progress.lacks_history |= from_wal && !is_complete;
        if is_complete {
            repair.finish();
        }
        Ok(is_complete)
    }
}
