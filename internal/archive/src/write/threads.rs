//! Runs each of an archiver's tasks on its own thread, with backoff and a bounded shutdown.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::ancestry::is_first_timeline;
use super::archiver::{Archiver, Task};
use crate::error::{ArchiveError, Pause, Result};

/// Well below the time resolution, so that a late response does not make a time uncertain.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(100);
/// The interval while waiting for the first verified point, and for threads to exit.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time that shutdown allows for the last uploads.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(4);
/// The time that shutdown then allows for aborting a multipart upload.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(1);

/// A running [`Archiver`]. Dropping it cancels the threads without waiting for them.
#[derive(Debug)]
pub struct ArchiveThreads {
    archiver: Arc<Archiver>,
    is_first_timeline: bool,
    is_stopping: Arc<AtomicBool>,
    threads: Vec<(Task, JoinHandle<()>)>,
}

impl ArchiveThreads {
    /// Starts the threads.
    pub fn start(archiver: Archiver) -> Result<Self> {
        let mut this = Self {
            is_first_timeline: is_first_timeline(&archiver.context),
            archiver: Arc::new(archiver),
            is_stopping: Arc::default(),
            threads: Vec::new(),
        };
        for &task in Task::ALL {
            let (archiver, is_stopping) =
                (Arc::clone(&this.archiver), Arc::clone(&this.is_stopping));
            let thread = std::thread::Builder::new()
                .name(format!("archive-{task:?}").to_lowercase())
                .spawn(move || run(&archiver, task, &is_stopping))
                .map_err(|error| {
                    ArchiveError::Other(format!("failed to start an archive thread: {error}"))
                })?;
            this.threads.push((task, thread));
        }
        Ok(this)
    }

    /// Whether the data directory's first base snapshot is about to be taken. Revisions before it are not restorable.
    pub fn awaits_first_base(&self) -> bool {
        let health = self.archiver.health();
        self.is_first_timeline && !health.has_base.load(Ordering::Relaxed) && health.failures() == 0
    }

    /// Asks for one more quorum confirmation and waits briefly for it. Call this before stopping the member.
    pub fn confirm(&self) {
        let (sender, receiver) = std::sync::mpsc::channel::<()>();
        self.archiver.confirm(move || drop(sender));
        let _disconnected_or_late = receiver.recv_timeout(CONFIRM_INTERVAL);
    }

    /// Uploads the remaining entries, and a base if they need one. Gives up after five seconds.
    pub fn stop(self) {
        self.signal_stop();
        if !self.wait(FLUSH_TIMEOUT, |task| task == Task::Ship) {
            tracing::warn!(
                "the archive may lack the latest writes: the last upload did not finish in time"
            );
        }
        self.archiver
            .context
            .is_canceled
            .store(true, Ordering::Relaxed);
        self.wait(CANCEL_TIMEOUT, |_| true);
    }

    fn signal_stop(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        for (_, thread) in &self.threads {
            thread.thread().unpark();
        }
    }

    fn wait(&self, timeout: Duration, is_awaited: impl Fn(Task) -> bool) -> bool {
        let began = Instant::now();
        while self
            .threads
            .iter()
            .any(|(task, thread)| is_awaited(*task) && !thread.is_finished())
        {
            if began.elapsed() > timeout {
                return false;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        true
    }
}

impl Drop for ArchiveThreads {
    fn drop(&mut self) {
        self.archiver
            .context
            .is_canceled
            .store(true, Ordering::Relaxed);
        self.signal_stop();
    }
}

fn run(archiver: &Archiver, task: Task, is_stopping: &AtomicBool) {
    let context = &archiver.context;
    // Half of the lag is for waiting, and half for uploading.
    let interval = Duration::from_millis(context.policy.lag_ms / 2);
    let (operation, max_backoff) = match task {
        Task::Confirm | Task::Ship => ("write to the archive", 4),
        Task::Base => ("archive a base snapshot", 32),
        Task::Verify => ("verify the archive", 4),
        Task::Prune => ("prune the archive", 128),
    };
    if task == Task::Ship {
        context.recorder.shipper.get_or_init(std::thread::current);
    }
    let mut failures = 0;
    while !is_stopping.load(Ordering::SeqCst) {
        match archiver.step(task) {
            Ok(()) if std::mem::take(&mut failures) > 0 && task == Task::Ship => {
                tracing::info!("archiving resumed");
            }
            Err(error) if context.check_canceled().is_ok() => {
                failures += 1u32;
                if failures.is_power_of_two() {
                    tracing::error!(%error, failures, "failed to {operation}; the member stays available and will retry");
                }
            }
            _ => {}
        }
        std::thread::park_timeout(match task {
            // Checking costs nothing, and the archive may have no other base.
            Task::Base if context.health.is_paused(Pause::Outvoted) => interval,
            _ if failures > 0 => {
                interval.saturating_mul(2u32.saturating_pow(failures - 1).min(max_backoff))
            }
            Task::Confirm => CONFIRM_INTERVAL,
            Task::Ship if context.manifest.get().is_none() => POLL_INTERVAL,
            Task::Base | Task::Verify if context.health.restorable().is_none() => POLL_INTERVAL,
            _ => interval,
        });
    }
    if task == Task::Ship
        && let Err(error) = finish(archiver)
    {
        tracing::warn!(%error, "failed to archive the latest writes at shutdown");
    }
}

fn finish(archiver: &Archiver) -> Result<()> {
    archiver.flush()?;
    if archiver.health().restorable().is_none() {
        archiver.step(Task::Base)?;
    }
    Ok(())
}
