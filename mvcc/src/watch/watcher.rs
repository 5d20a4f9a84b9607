//! The fixed properties of a watcher.

use std::sync::Arc;

use super::event::Change;
use super::matcher::Target;
use super::stream::StreamQueue;

pub(super) type WatcherId = u64;
pub(super) type StreamId = u64;

/// What never changes about a watcher.
#[derive(Debug)]
pub(super) struct Spec {
    pub queue: Arc<StreamQueue>,
    pub stream: StreamId,
    /// Id on its stream.
    pub id: i64,
    pub target: Target,
    pub start_revision: i64,
    pub no_put: bool,
    pub no_delete: bool,
    pub prev_kv: bool,
}

impl Spec {
    /// Whether a change to one of the watcher's keys passes its filters.
    pub(super) fn accepts(&self, change: &Change) -> bool {
        if change.row.tombstone {
            !self.no_delete
        } else {
            !self.no_put
        }
    }
}
