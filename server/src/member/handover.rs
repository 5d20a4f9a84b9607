//! The remaining lease times that a leader keeps for its successor after a leadership transfer.
use std::time::Duration;

use parking_lot::Mutex;
use varve_mvcc::{LeaseHandover, Lessor};

#[derive(Debug, Default)]
pub(crate) struct Handover(Mutex<Option<(u64, LeaseHandover)>>);

impl Handover {
    /// Demotes the lessor, which was primary in `term`.
    pub(crate) fn record(&self, term: u64, lessor: &Lessor) {
        *self.0.lock() = Some((term, lessor.hand_over()));
    }

    /// The times at the end of `term`. They are returned only once.
    pub(crate) fn take(&self, term: u64, lessor: &Lessor) -> Option<Vec<(i64, Duration)>> {
        let (_, handover) = self.0.lock().take_if(|(recorded, _)| *recorded == term)?;
        Some(lessor.remaining(&handover))
    }
}
