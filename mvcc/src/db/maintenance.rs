//! TTL expiry and automatic compaction, and the `mvcc-maintenance` thread that runs them.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::shared::{Shared, WriteGuard};
use crate::error::{Error, Result};

/// The interval of automatic compaction. It also bounds the delay of an expiry after a clock step or a suspend.
const TICK: Duration = Duration::from_secs(1);

/// Limits the size of one expiry transaction.
const LEASES_PER_COMMIT: usize = 1000;

pub(super) fn spawn(shared: Arc<Shared>) -> Result<JoinHandle<()>> {
    std::thread::Builder::new()
        .name("mvcc-maintenance".into())
        // An error means that the database closed or failed, which its other operations report.
        .spawn(move || drop(run(&shared)))
        .map_err(Error::Thread)
}

fn run(shared: &Shared) -> Result<()> {
    let compacts = shared.retention.lock().is_enabled();
    let mut next_compaction = compacts.then(|| Instant::now() + TICK);
    loop {
        let next_expiry = shared.time_to_next_expiry()?;
        let next_expiry = next_expiry.map(|left| Instant::now() + left.min(TICK));
        let until = next_expiry.into_iter().chain(next_compaction).min();
        if !shared.maintenance.wait(until) {
            return Ok(());
        }
        shared.expire()?;
        if next_compaction.is_some_and(|due| due <= Instant::now()) {
            shared.apply_retention()?;
            next_compaction = Some(Instant::now() + TICK);
        }
    }
}

impl Shared {
    fn time_to_next_expiry(&self) -> Result<Option<Duration>> {
        let first = self.deadlines.first(self.store()?.lessor());
        let left_ms = first.map(|(deadline, _)| deadline.saturating_sub(self.clock.now_ms()));
        Ok(left_ms.map(Duration::from_millis))
    }

    /// Expires keys and compacts. On return, work that another thread started is visible too.
    pub(super) fn run_maintenance(&self) -> Result<()> {
        self.expire()?;
        let lock = self.lock_writes()?;
        self.await_pending(&lock, &*self.store()?)?;
        drop(lock);
        self.apply_retention()
    }

    /// Deletes the keys whose deadlines have passed.
    fn expire(&self) -> Result<()> {
        let now_ms = self.clock.now_ms();
        let next_due = |lessor: &_| {
            let first = self.deadlines.first(lessor);
            first.filter(|(deadline, _)| *deadline <= now_ms)
        };
        while next_due(self.store()?.lessor()).is_some() {
            let lock = self.lock_writes_until_closed()?;
            self.commit(lock, self.durability, |txn, lessor| {
                for _ in 0..LEASES_PER_COMMIT {
                    let Some((_, id)) = next_due(lessor) else {
                        break;
                    };
                    txn.lease_revoke(id)?;
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn apply_retention(&self) -> Result<()> {
        // The revision is read first, so that it is at least as old as its timestamp.
        let revision = self.visible();
        let target = self.retention.lock().target(self.clock.now_ms(), revision);
        match target {
            Some(target) if target > self.oldest_revision()? => {
                self.compact(self.lock_writes_until_closed()?, target)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn oldest_revision(&self) -> Result<i64> {
        Ok(self.store()?.compact_revision().max(1))
    }

    pub(super) fn compact(&self, lock: WriteGuard<'_>, revision: i64) -> Result<()> {
        let compacted = self.commit(lock, self.durability, |txn, _| {
            if revision > self.visible() {
                return Err(Error::FutureRevision);
            }
            if revision > txn.compact_revision().max(1) {
                txn.compact(revision)?;
            }
            Ok(())
        });
        compacted.map(drop)
    }
}
