//! Bumps the revision of a member whose forced start has removed the other voters.
//!
//! No entry can express a bump, because etcd would not apply it. The bump therefore takes a Raft index that has no entry,
//! as if a leader had sent a snapshot. Nothing can replay the log across that index: a new member gets the database, also
//! from etcd, and a repair or a tool finds an entry missing.
//!
//! # Failure model
//! One commit has the bump and its index. Before it, the next start repeats the work. After it, the database is ahead of
//! the WAL and lists only this member, so any start continues from the database.
use std::time::SystemTime;

use varve_backend::Batch;
use varve_machine::StartError;
use varve_machine::apply::LocalOptions;
use varve_machine::apply::conf_change::{Verdicts, conf_state};
use varve_machine::apply::reconcile::Membership;
use varve_mvcc::store::Store;
use varve_raftnode::{Bootstrapped, StateMachine as _};
use varve_v2store::Store as V2Store;
use varve_wal::outline::FIRST_TERM;

use crate::database::Database;
use crate::directory::plan::refuse_removed;
use crate::new_cluster::continue_at;
use crate::recover::Bump;
use crate::replay::offline::{apply_entries, offline_applier};

/// The open files of a member whose WAL is committed to its end, and ends with the removal of all other members.
#[expect(missing_debug_implementations, reason = "contains closures")]
pub struct Forced {
    pub database: Database,
    /// The only handle of the open `database`, which has the entries up to `applied`.
    pub store: Store,
    pub applied: u64,
    pub boot: Bootstrapped,
    /// The v2 store at the Raft snapshot in `boot`.
    pub v2: V2Store,
    pub membership: Membership,
    pub verdicts: Box<dyn Verdicts>,
    pub local: LocalOptions,
}

impl Forced {
    /// Applies the WAL, bumps the revision and closes the files. Returns the new revision, or `None` for [`Bump::Off`].
    pub fn bump(self, bump: Bump, now: SystemTime) -> Result<Option<i64>, StartError> {
        let (database, mut boot) = (self.database, self.boot);
        let mut applier = offline_applier(
            self.store,
            database.clone(),
            self.v2,
            self.applied,
            self.membership,
            self.verdicts,
        )?;
        if self.local.persist_lease_checkpoints {
            applier.parts.store.lessor().set_checkpoint_persist(true);
        }
        applier.local = self.local;
        for entry in boot.entries(0..u64::MAX) {
            // Only the store's own error shows that a repair could help.
            apply_entries(&mut applier, &[entry?])
                .map_err(|error| applier.parts.store.failure().map_or(error, Into::into))?;
        }
        let cluster = applier.parts.cluster.read().clone();
        refuse_removed(&cluster)?;
        let v2 = applier.snapshot().map(|snapshot| snapshot.data);
        let v2 = v2.map_err(|error| StartError::Other(error.to_string()))?;
        let revision = bump.revision(applier.parts.store.revision(), now);
        applier.parts.store.close()?;
        drop(applier);
        let Some(revision) = revision.map_err(StartError::Other)? else {
            return Ok(None);
        };

        // A snapshot in the first term would look like a restore's.
        let (index, term) = (boot.last_index() + 1, boot.term().max(FIRST_TERM + 1));
        let mut batch = Batch::new();
        continue_at(&mut batch, (index, term), Some(revision));
        let engine = database.open()?;
        engine.commit(&batch)?;
        engine.prepare_reopening();
        boot.continue_behind(index, term, conf_state(&cluster), v2)?;
        Ok(Some(revision))
    }
}
