//! The durable index: the highest index that is both committed and synced to the local WAL.
use std::sync::Arc;

use parking_lot::Mutex;

use crate::state_machine::CommitLimit;
use crate::status::Published;

/// Passes the durable index to the state machine and to [`Published`].
pub(crate) struct Durable {
    published: Arc<Published>,
    /// The lock keeps the raft role and the WAL thread from reporting indexes out of order.
    limit: Option<Mutex<Box<dyn CommitLimit>>>,
}

impl Durable {
    pub(crate) fn new(
        published: Arc<Published>,
        limit: Option<Box<dyn CommitLimit>>,
        index: u64,
    ) -> Self {
        if let Some(limit) = &limit {
            limit.advance(index);
        }
        published.durable.advance(index);
        Self {
            published,
            limit: limit.map(Mutex::new),
        }
    }

    /// Whether the state machine accepts entries above the durable index.
    pub(crate) fn allows_unsynced(&self) -> bool {
        self.limit.is_some()
    }

    pub(crate) fn get(&self) -> u64 {
        self.published.durable.get()
    }

    pub(crate) fn advance(&self, index: u64) {
        if index <= self.get() {
            return;
        }
        let limit = self.limit.as_ref().map(Mutex::lock);
        if let Some(limit) = &limit {
            limit.advance(index.max(self.get()));
        }
        self.published.durable.advance(index);
    }

    pub(crate) fn finalize(&self) {
        if let Some(limit) = &self.limit {
            limit.lock().finalize();
        }
    }
}
