//! Decides how long a compaction pauses between its steps. It reads no clock.
//!
//! Without writers, a compaction does not pause. With writers, it starts with a quarter of the background thread's time.
//! Every written row adds to a debt and every step repays some, and the share grows with the debt. It therefore settles
//! where rows are removed twice as fast as they are written, or at two thirds. Queued compactions raise it further.

use std::time::Duration;

#[cfg(test)]
mod tests;

/// The pause without debt, as a multiple of the step's duration.
const IDLE_FACTOR: u32 = 3;

/// The debt for one written row. A row passes through two steps (index, then deletion), so this is twice the write rate.
const DEBT_PER_WRITE: u64 = 4;

/// The debt at which the share is highest.
const MAX_DEBT: u32 = 100_000;

/// Keeps one stalled step, such as a read from a slow disk, from causing a long pause.
const MAX_PAUSE: Duration = Duration::from_millis(250);

/// One finished step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    /// Its duration, without waiting for locks.
    pub worked: Duration,
    /// The batch limit, in rows.
    pub rows: usize,
    /// Compactions that wait for this one.
    pub queued: usize,
    /// The pause that the operator requires after it.
    pub min_pause: Duration,
}

/// The state of one series of compactions.
#[derive(Debug, Default)]
pub(crate) struct Pacer {
    debt: u32,
    /// Whether anything was written since the last step.
    has_writers: bool,
}

impl Pacer {
    /// Records rows that clients wrote.
    pub(crate) fn add_writes(&mut self, rows: u64) {
        let added = u32::try_from(rows.saturating_mul(DEBT_PER_WRITE)).unwrap_or(MAX_DEBT);
        self.debt = self.debt.saturating_add(added).min(MAX_DEBT);
        self.has_writers |= rows > 0;
    }

    /// Whether to wait for a congested backend. If the writers alone keep it congested, the debt grows until the
    /// compaction competes with them.
    pub(crate) fn yields_to_backend(&self) -> bool {
        self.debt < MAX_DEBT / 2
    }

    /// Records a step, and returns the pause after it.
    pub(crate) fn pause_after(&mut self, step: Step) -> Duration {
        let debt = self.debt;
        self.debt = debt.saturating_sub(u32::try_from(step.rows).unwrap_or(MAX_DEBT));
        if !std::mem::take(&mut self.has_writers) {
            return step.min_pause;
        }
        let worked = step.worked.min(MAX_PAUSE);
        let pause = (worked * IDLE_FACTOR * (MAX_DEBT - debt) / MAX_DEBT).max(worked / 2);
        let compactions = u32::try_from(step.queued + 1).unwrap_or(u32::MAX);
        (pause / compactions).min(MAX_PAUSE).max(step.min_pause)
    }
}
