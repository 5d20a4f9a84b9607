//! A store that fails ends its member, whoever found out (`docs/adr/0023-recovery.md`).
//!
//! The store is opened before the node that is to end with it: until they are connected, the start itself
//! looks at every outcome.
use std::sync::{Arc, OnceLock};

use varve_backend::{Error, OnFailure};
use varve_mvcc::store::Store;
use varve_raftnode::{Ender, Node};

/// Carries the news from the store to the node.
#[derive(Clone, Default)]
pub(crate) struct StoreFailure(Arc<OnceLock<Ender>>);

impl StoreFailure {
    /// What the backend calls, on any thread.
    pub(crate) fn observer(&self) -> OnFailure {
        let ender = Arc::clone(&self.0);
        Arc::new(move |error: &Error| {
            if let Some(ender) = ender.get() {
                ender.fail(error.clone().into());
            }
        })
    }

    /// From here on the member ends with its store; now, if that has failed before.
    pub(crate) fn connect(&self, node: &Node, store: &Store) {
        let ender = self.0.get_or_init(|| node.ender());
        if let Some(error) = store.failure() {
            ender.fail(error.into());
        }
    }
}
