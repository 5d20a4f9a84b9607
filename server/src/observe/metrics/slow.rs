//! The last requests that took longer than `--warning-unary-request-duration`, for who looks later than the log does.
use std::collections::VecDeque;

use parking_lot::Mutex;
use varve_diagnosis::reports::SlowEntry;

/// Requests that are kept.
const KEPT: usize = 100;

/// The newest come first.
#[derive(Debug, Default)]
pub(crate) struct SlowRequests(Mutex<VecDeque<SlowEntry>>);

impl SlowRequests {
    /// Keeps one more, and forgets the oldest for it.
    pub(crate) fn add(&self, request: SlowEntry) {
        let mut kept = self.0.lock();
        kept.truncate(KEPT - 1);
        kept.push_front(request);
    }

    /// All that are kept.
    pub(crate) fn list(&self) -> Vec<SlowEntry> {
        self.0.lock().iter().cloned().collect()
    }
}
