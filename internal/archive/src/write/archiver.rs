//! The archiver's tasks as steps, which threads or a simulator can run in any order.
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::bases::Bases;
use super::context::{Context, Local, Source};
use super::health::{Health, Upload};
use super::pruner::Pruner;
use super::recorder::Recorder;
use super::shipper::Shipper;
use super::verifier::Verifier;
use crate::bugs::SeededBug;
use crate::clock::format_time;
use crate::error::Result;
use crate::format::manifest::Policy;
use crate::repository::Repository;

const NOOP_INTERVAL_MS: u64 = 1000;

/// One of an archiver's jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Task {
    /// Asks a quorum whether the member is up to date.
    Confirm,
    /// Uploads entries and heartbeats.
    Ship,
    /// Uploads a base snapshot if one is due.
    Base,
    /// Reads uploads back and updates the [`Health`].
    Verify,
    /// Deletes expired objects.
    Prune,
}

impl Task {
    /// All tasks.
    pub const ALL: &[Self] = &[
        Self::Confirm,
        Self::Ship,
        Self::Base,
        Self::Verify,
        Self::Prune,
    ];
}

/// Archives one run of a member into a new timeline. [`ArchiveThreads`](crate::ArchiveThreads) runs it in the background.
#[derive(Debug)]
pub struct Archiver {
    pub(super) context: Context,
    noop_due_ms: AtomicU64,
    shipper: Mutex<Shipper>,
    bases: Mutex<Bases>,
    verifier: Mutex<Verifier>,
    pruner: Mutex<Pruner>,
}

impl Archiver {
    /// Prepares to archive the entries that pass through `recorder`. Performs no I/O.
    pub fn new(
        repository: Repository,
        policy: Policy,
        local: Local,
        recorder: Arc<Recorder>,
        source: Box<dyn Source>,
    ) -> Self {
        // The time in the name is only a convenience for operators.
        let time = format_time(recorder.now().wall_ms).replace(['-', ':'], "");
        let context = Context {
            timeline: format!("{time:.15}Z-{:016x}", local.nonce).into(),
            health: Arc::new(Health::new(Arc::clone(&recorder.clock))),
            repository,
            policy,
            local,
            source,
            recorder,
            manifest: OnceLock::new(),
            handoff: Mutex::default(),
            key_check: Mutex::default(),
            usage: Mutex::default(),
            verdict: Mutex::default(),
            is_canceled: AtomicBool::new(false),
        };
        Self {
            context,
            noop_due_ms: AtomicU64::new(0),
            shipper: Mutex::default(),
            bases: Mutex::default(),
            verifier: Mutex::default(),
            pruner: Mutex::default(),
        }
    }

    /// The name of the timeline.
    pub fn timeline(&self) -> &str {
        &self.context.timeline
    }

    /// The state for monitoring.
    pub fn health(&self) -> &Arc<Health> {
        &self.context.health
    }

    /// Does a task's pending work. After an error, the next step retries it.
    pub fn step(&self, task: Task) -> Result<()> {
        let context = &self.context;
        let result = match task {
            Task::Confirm => {
                self.confirm(|| ());
                self.anchor();
                Ok(())
            }
            Task::Ship => self.shipper.lock().step(context, false),
            Task::Base => self.bases.lock().step(context),
            Task::Verify => self.verifier.lock().step(context),
            Task::Prune => self.pruner.lock().step(context),
        };
        let health = &context.health;
        match task {
            Task::Ship => health.set_pause(Upload::Entries, &result),
            Task::Base => health.set_pause(Upload::Base, &result),
            _ => {}
        }
        health
            .failures
            .fetch_add(u64::from(result.is_err()), Ordering::Relaxed);
        result
    }

    /// Uploads the remaining entries and a final heartbeat.
    pub fn flush(&self) -> Result<()> {
        self.shipper.lock().step(&self.context, true)
    }

    pub(super) fn confirm(&self, done: impl FnOnce() + Send + 'static) {
        let recorder = Arc::clone(&self.context.recorder);
        let time = recorder.now();
        if SeededBug::UnconfirmedHeartbeat.is_enabled() {
            recorder.confirm(0, time);
        }
        self.context.source.read_index(Box::new(move |index| {
            recorder.confirm(index, time);
            done();
        }));
    }

    /// After a snapshot, an idle member has no request from which to compute its fingerprint.
    fn anchor(&self) {
        let now_ms = self.context.monotonic_ms();
        if self.context.recorder.needs_anchor()
            && now_ms >= self.noop_due_ms.load(Ordering::Relaxed)
        {
            self.noop_due_ms
                .store(now_ms + NOOP_INTERVAL_MS, Ordering::Relaxed);
            self.context.source.propose_noop();
        }
    }
}
