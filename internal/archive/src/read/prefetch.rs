//! Parallel downloads that complete in order, within a memory limit.
use std::collections::VecDeque;
use std::fmt;
use std::thread::JoinHandle;

use crate::error::{ArchiveError, Result};

const WINDOW_BYTES: u64 = 64 << 20;

type Job<T> = Box<dyn FnOnce() -> Result<T> + Send>;

/// Yields the results of its jobs in the order in which they were added.
pub(super) struct Prefetch<T> {
    concurrency: usize,
    queued: VecDeque<(u64, Job<T>)>,
    running: VecDeque<(u64, JoinHandle<Result<T>>)>,
}

impl<T> fmt::Debug for Prefetch<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Prefetch").finish_non_exhaustive()
    }
}

impl<T> Prefetch<T> {
    pub(super) fn new(concurrency: usize) -> Self {
        Self {
            concurrency,
            queued: VecDeque::new(),
            running: VecDeque::new(),
        }
    }

    /// Adds a job whose result takes about `bytes` of memory.
    pub(super) fn push(&mut self, bytes: u64, job: impl FnOnce() -> Result<T> + Send + 'static) {
        self.queued.push_back((bytes, Box::new(job)));
    }
}

impl<T: Send + 'static> Iterator for Prefetch<T> {
    type Item = Result<T>;

    fn next(&mut self) -> Option<Result<T>> {
        if self.concurrency <= 1 {
            return self.queued.pop_front().map(|(_, job)| job());
        }
        while self.running.len() < self.concurrency
            && self.running.iter().map(|(bytes, _)| bytes).sum::<u64>() < WINDOW_BYTES
            && let Some((bytes, job)) = self.queued.pop_front()
        {
            match std::thread::Builder::new()
                .name("archive-read".to_owned())
                .spawn(job)
            {
                Ok(thread) => self.running.push_back((bytes, thread)),
                Err(error) => {
                    return Some(Err(ArchiveError::Other(format!(
                        "failed to start a download thread: {error}"
                    ))));
                }
            }
        }
        let (_, thread) = self.running.pop_front()?;
        Some(
            thread
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        )
    }
}
