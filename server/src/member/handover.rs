//! The remaining lease times that a leader keeps for its successor after a leadership transfer.
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use varve_mvcc::store::{LeaseHandover, Lessor};

#[derive(Debug, Default)]
pub(crate) struct Handover {
    recorded: Mutex<Option<(u64, LeaseHandover)>>,
    /// The last term whose times were taken.
    taken: watch::Sender<u64>,
    /// The member whose times this leader may adopt, and its term.
    #[cfg(feature = "stepped")]
    pub(crate) predecessor: Mutex<Option<(u64, u64)>>,
}

impl Handover {
    /// Demotes the lessor, which was primary in `term`.
    pub(crate) fn record(&self, term: u64, lessor: &Lessor) {
        *self.recorded.lock() = Some((term, lessor.hand_over()));
    }

    /// The times at the end of `term`. They are returned only once.
    pub(crate) fn take(&self, term: u64, lessor: &Lessor) -> Option<Vec<(i64, Duration)>> {
        let (_, handover) = self
            .recorded
            .lock()
            .take_if(|(recorded, _)| *recorded == term)?;
        let remaining = lessor.remaining(&handover);
        self.taken.send_replace(term);
        Some(remaining)
    }

    pub(crate) async fn taken(&self, term: u64) {
        drop(
            self.taken
                .subscribe()
                .wait_for(|taken| *taken >= term)
                .await,
        );
    }
}
