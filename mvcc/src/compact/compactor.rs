//! Compactions that were accepted, how far the one under way has come, and who waits for them.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::copies::Copies;
use super::dead::{DeadRows, SortedRows};
use crate::hash::compaction::{CompactionHasher, REMEMBERED};

type Waiter = Box<dyn FnOnce(i64) + Send>;

/// Compactions that were accepted, and who waits for them.
#[derive(Default)]
pub(crate) struct Compactor {
    /// Held for a whole step.
    pub(super) running: Mutex<Option<Run>>,
    pub(super) queue: Mutex<Queue>,
    /// Rows from a checkpoint, which the next run must delete.
    pub(super) inherited: Mutex<DeadRows>,
}

#[derive(Default)]
pub(super) struct Queue {
    pub(super) jobs: VecDeque<Job>,
    /// The newest compaction, if it is deferred.
    deferred: Option<Job>,
    /// The newest compaction that is not deferred.
    target: i64,
    /// Newest compaction whose rows are gone.
    finished: i64,
    waiters: Vec<(i64, Waiter)>,
}

impl fmt::Debug for Compactor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let queue = self.queue.lock();
        f.debug_struct("Compactor")
            .field("jobs", &queue.jobs)
            .field("finished", &queue.finished)
            .field("waiters", &queue.waiters.len())
            .finish_non_exhaustive()
    }
}

/// A compaction that was accepted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Job {
    pub at: i64,
    /// The compaction before it, -1 for none.
    pub previous: i64,
    /// Whether to compute its hash. That needs all rows since `previous`, and exactly those.
    pub is_hashed: bool,
    /// Whether its rows stay until a later compaction or a [release](Compactor::release).
    pub is_deferred: bool,
}

pub(super) struct Run {
    pub(super) job: Job,
    pub(super) started_ms: u64,
    pub(super) phase: Phase,
    /// Rows deleted in earlier rounds.
    pub(super) deleted: usize,
}

pub(super) enum Phase {
    /// Collecting what dies, in no order.
    Index {
        dead: DeadRows,
    },
    Rows(RowsPhase),
}

pub(super) struct RowsPhase {
    /// The rows that remain to be deleted.
    pub(super) dead: SortedRows,
    /// Rows deleted so far.
    pub(super) deleted: usize,
    /// If false, the index has more rows for another round.
    pub(super) is_last: bool,
    /// The first row not yet hashed, and the hash so far; `None` when nothing is hashed.
    pub(super) hashing: Option<(Bytes, CompactionHasher)>,
    /// Counted only while hashing, which reads the rows anyway.
    pub(super) copies: Copies,
}

impl Compactor {
    /// Queues a compaction. The waiting ones whose hashes would not be kept merge into one, which bounds the queue.
    pub(crate) fn push(&self, job: Job) {
        self.queue.lock().push(job);
    }

    /// Queues the deferred compaction. Returns whether there was one.
    pub(crate) fn release(&self) -> bool {
        let mut queue = self.queue.lock();
        let job = queue.deferred.map(|job| Job {
            is_deferred: false,
            ..job
        });
        job.inspect(|job| queue.push(*job)).is_some()
    }

    /// The revision of the newest compaction that is not deferred.
    pub(crate) fn target(&self) -> i64 {
        self.queue.lock().target
    }

    /// Whether a compaction was accepted before the previous one had finished.
    pub(crate) fn is_behind(&self) -> bool {
        let queue = self.queue.lock();
        let newest = queue.jobs.back();
        newest.is_some_and(|job| job.previous > queue.finished)
    }

    /// The number of compactions that have not started.
    pub(crate) fn queued(&self) -> usize {
        self.queue.lock().jobs.len()
    }

    /// Waits for the step that runs and lets no other begin.
    pub(crate) fn pause(&self) -> Paused<'_> {
        Paused {
            running: self.running.lock(),
            compactor: self,
        }
    }

    /// The newest compaction whose rows are gone.
    pub(crate) fn finished(&self) -> i64 {
        self.queue.lock().finished
    }

    pub(crate) fn is_done(&self, revision: i64) -> bool {
        self.queue.lock().finished >= revision
    }

    pub(crate) fn when_done(&self, revision: i64, waiter: Waiter) {
        let mut queue = self.queue.lock();
        if queue.finished >= revision {
            let finished = queue.finished;
            drop(queue);
            waiter(finished);
        } else {
            queue.waiters.push((revision, waiter));
        }
    }

    /// Drops those who wait: nothing will be compacted any more.
    pub(crate) fn close(&self) {
        let waiters = std::mem::take(&mut self.queue.lock().waiters);
        drop(waiters);
    }
}

impl Queue {
    fn push(&mut self, mut job: Job) {
        job.previous = self.deferred.take().unwrap_or(job).previous;
        if job.is_deferred {
            self.deferred = Some(job);
            return;
        }
        let kept = if job.is_hashed { REMEMBERED } else { 0 };
        self.target = job.at;
        self.jobs.push_back(job);
        if self.jobs.len() > kept + 1 {
            self.jobs.pop_front();
            self.jobs[0].is_hashed = false;
        }
    }

    /// Two threads that run steps may record their compactions out of order.
    pub(super) fn finish(&mut self, revision: i64) -> Done {
        self.set_finished(revision.max(self.finished))
    }

    fn set_finished(&mut self, revision: i64) -> Done {
        self.finished = revision;
        let waiters = std::mem::take(&mut self.waiters);
        let (done, waiting) = waiters
            .into_iter()
            .partition(|(wanted, _)| *wanted <= revision);
        self.waiters = waiting;
        Done {
            revision,
            waiters: done,
        }
    }
}

/// Those whose compaction is done.
#[must_use]
pub(crate) struct Done {
    revision: i64,
    waiters: Vec<(i64, Waiter)>,
}

impl Done {
    /// Tells them; not to be called under a lock.
    pub(crate) fn call(self) {
        for (_, waiter) in self.waiters {
            waiter(self.revision);
        }
    }
}

/// A compactor that stands still.
pub(crate) struct Paused<'a> {
    running: MutexGuard<'a, Option<Run>>,
    compactor: &'a Compactor,
}

impl Paused<'_> {
    /// Whether a compaction is partly done.
    pub(crate) fn has_started(&self) -> bool {
        self.running.is_some()
    }

    /// The rows that have left the index and may still be in the engine, as a checkpoint stores them.
    pub(crate) fn dead_rows(&mut self) -> Vec<Arc<[u8]>> {
        match self.running.as_mut().map(|run| &mut run.phase) {
            Some(Phase::Index { dead }) => dead.records(),
            Some(Phase::Rows(rows)) => rows.dead.records(),
            None => self.compactor.inherited.lock().records(),
        }
    }

    /// Goes on with the state of a store that was just read: `finished` is its newest finished
    /// compaction, `resume` one that was not, and `dead` the rows that it has already removed from the index.
    /// Returns those whose wait that ended, to be called without locks.
    pub(crate) fn restored(&mut self, finished: i64, resume: Option<Job>, dead: DeadRows) -> Done {
        *self.running = None;
        *self.compactor.inherited.lock() = resume.map_or_default(|_| dead);
        let mut queue = self.compactor.queue.lock();
        (queue.jobs, queue.deferred, queue.target) = (VecDeque::new(), None, finished);
        if let Some(job) = resume {
            queue.push(job);
        }
        queue.set_finished(finished)
    }
}
