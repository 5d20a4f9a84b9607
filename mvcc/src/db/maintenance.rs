//! TTL expiry and automatic compaction, and the `mvcc-maintenance` thread that runs them.

use std::sync::Arc;
use std::thread::{self, JoinHandle, Scope};
use std::time::{Duration, Instant};

use super::expiry::KEYS_PER_COMMIT;
use super::shared::{Shared, WriteGuard};
use super::shrinker::Shrinker;
use crate::error::{Error, Result};

/// The interval of automatic compaction. It also bounds the delay of an expiry after a clock step or a suspend.
const TICK: Duration = Duration::from_secs(1);

pub(super) fn spawn(shared: Arc<Shared>) -> Result<JoinHandle<()>> {
    thread::Builder::new()
        .name("mvcc-maintenance".into())
        // An error means that the database closed or failed, which its other operations report.
        .spawn(move || shared.supervise(|| thread::scope(|scope| drop(run(&shared, scope)))))
        .map_err(Error::Thread)
}

fn run<'scope>(shared: &'scope Shared, scope: &'scope Scope<'scope, '_>) -> Result<()> {
    let compacts = shared.retention.lock().is_enabled();
    let (mut shrinker, mut next_tick) = (Shrinker::default(), Instant::now() + TICK);
    loop {
        let next_expiry = shared.time_to_next_expiry();
        let next_expiry = next_expiry.map(|left| Instant::now() + left.min(TICK));
        let ticks =
            compacts || shared.shortages.needs_ticks() || shrinker.is_pending(&*shared.store()?);
        let until = next_expiry
            .into_iter()
            .chain(ticks.then_some(next_tick))
            .min();
        if !shared.maintenance.wait(until) {
            return Ok(());
        }
        shared.store()?.core().signal.run_if_not_started();
        let resumed = shared.resume_after_stall();
        let is_stalled = resumed.is_err();
        let mut outcome = resumed.and_then(|()| shared.expire());
        // This may free the space that an expiry lacks.
        if next_tick <= Instant::now() {
            outcome = outcome.and(shared.apply_retention());
            shrinker.tick(shared, scope, is_stalled)?;
            shared.shortages.tick(&*shared.store()?.backend().engine());
            next_tick = Instant::now() + TICK;
        }
        match outcome {
            Err(error) if error.is_shortage() => pause_for_shortage(shared),
            outcome => outcome?,
        }
    }
}

/// Each failed commit notifies this thread, so a notification must not end the pause.
fn pause_for_shortage(shared: &Shared) {
    let retry = Instant::now() + TICK;
    while shared.maintenance.wait(Some(retry)) && Instant::now() < retry {}
    shared.maintenance.notify();
}

impl Shared {
    fn time_to_next_expiry(&self) -> Option<Duration> {
        let left_ms = self
            .deadlines
            .earliest()?
            .saturating_sub(self.clock.now_ms());
        Some(Duration::from_millis(left_ms))
    }

    /// Expires keys and compacts. On return, work that another thread started is visible too.
    pub(super) fn run_maintenance(&self) -> Result<()> {
        self.check_writable()?;
        self.expire()?;
        self.await_pending(&self.lock_writes()?)?;
        self.apply_retention()
    }

    /// Like [`run_maintenance`](Self::run_maintenance), unless a long backlog would delay opening.
    pub(super) fn run_first_maintenance(&self) -> Result<()> {
        if self.deadlines.earliest().is_some()
            && self.defers_expiry(&*self.store()?, self.clock.now_ms())?
        {
            return Ok(());
        }
        self.run_maintenance()
    }

    pub(super) fn await_pending(&self, _lock: &WriteGuard<'_>) -> Result<()> {
        let revision = self.store()?.revision();
        self.await_visible(revision)
    }

    /// Deletes the keys whose deadlines have passed.
    pub(super) fn expire(&self) -> Result<()> {
        let now_ms = self.clock.now_ms();
        if self
            .deadlines
            .earliest()
            .is_none_or(|earliest| earliest > now_ms)
        {
            return Ok(());
        }
        loop {
            let (lock, store) = (self.lock_writes_until_closed()?, self.store()?);
            let Some(applied) =
                self.apply_expiry(&lock, &store, self.durability, now_ms, KEYS_PER_COMMIT)?
            else {
                break;
            };
            drop(lock);
            self.expose(&store, &applied)?;
        }
        let lock = self.lock_writes_until_closed()?;
        self.await_pending(&lock)?;
        self.deadlines
            .refresh(&self.store()?.core().view_for_writer())
    }

    fn apply_retention(&self) -> Result<()> {
        let target = self.retention_target(&*self.store()?);
        if let Some(target) = target
            && target > self.oldest_revision()?
        {
            // On a full disk, a compaction can proceed in small steps only if the engine has its revision.
            self.store()?.backend().force_commit()?;
            self.compact(self.lock_writes_until_closed()?, target, true)?;
        }
        if self.retention.lock().needs_saving() {
            self.commit(self.lock_writes_until_closed()?, |txn| {
                self.retention.lock().save(txn);
                Ok(())
            })?;
            // The program may exit without closing the database.
            self.store()?.backend().force_commit()?;
        }
        Ok(())
    }

    pub(super) fn oldest_revision(&self) -> Result<i64> {
        Ok(self.store()?.compact_revision().max(1))
    }

    /// A lazy compaction deletes its rows only once enough of them are obsolete.
    pub(super) fn compact(&self, lock: WriteGuard<'_>, revision: i64, is_lazy: bool) -> Result<()> {
        self.commit(lock, |txn| {
            if revision > self.visible() {
                return Err(Error::FutureRevision);
            }
            if revision > txn.compact_revision().max(1) {
                txn.compact_lazily(revision)?;
            }
            Ok(())
        })?;
        if !is_lazy {
            self.store()?.core().release_compaction();
        }
        self.maintenance.notify();
        Ok(())
    }
}
