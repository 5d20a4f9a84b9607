//! What the replica's handle shares with the node's threads and the transport.
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::RwLock;

use super::error::ReplicaError;
use super::leader::Leadership;
use super::state::ReplicatedState;
use super::waiters::Waiters;
use super::watched::Watched;
use crate::error::RequestError;
use crate::membership::Cluster;
use crate::state_machine::Observer;

pub(super) struct Shared<S: ReplicatedState> {
    /// This member's ID.
    pub(super) id: u64,
    pub(super) state: RwLock<S>,
    /// Never held while calling the transport, which reads it under its own lock.
    pub(super) cluster: RwLock<Cluster>,
    pub(super) commands: Waiters<S::Output>,
    /// All other requests.
    pub(super) requests: Waiters<()>,
    /// `None` after the exit.
    pub(super) leadership: Arc<Watched<Option<Leadership>>>,
    exit: Watched<Option<Exit>>,
}

/// Why the replica no longer serves requests.
#[derive(Clone, Debug)]
pub(super) enum Exit {
    Stopped,
    Removed(Instant),
    Failed(String),
}

impl From<Exit> for ReplicaError {
    fn from(exit: Exit) -> Self {
        match exit {
            Exit::Stopped => Self::Stopped,
            Exit::Removed(_) => Self::Removed,
            Exit::Failed(cause) => Self::Failed(cause),
        }
    }
}

impl<S: ReplicatedState> Shared<S> {
    pub(super) fn new(state: S, cluster: Cluster) -> Self {
        Self {
            id: cluster.local_id,
            state: RwLock::new(state),
            cluster: RwLock::new(cluster),
            commands: Waiters::new(),
            requests: Waiters::new(),
            leadership: Arc::new(Watched::new(Some(Leadership::default()))),
            exit: Watched::new(None),
        }
    }

    /// Fails all requests from now on. The first reason is kept, except that a failure replaces a clean stop: the
    /// final WAL sync can fail.
    pub(super) fn set_exit(&self, reason: Exit) {
        self.exit.update(|exit| {
            if let (None, _) | (Some(Exit::Stopped), Exit::Failed(_)) = (&*exit, &reason) {
                *exit = Some(reason);
            }
        });
        self.commands.close();
        self.requests.close();
        self.leadership.update(|current| *current = None);
    }

    pub(super) fn exit(&self) -> Option<Exit> {
        self.exit.get()
    }

    pub(super) async fn exited(&self) -> Exit {
        self.exit.wait_for(|exit| exit.clone()).await
    }

    /// Fails overdue requests, whether or not their futures are polled.
    pub(super) fn expire_requests(&self, timeout: Duration) {
        let (now, error) = (Instant::now(), || ReplicaError::Timeout(timeout));
        self.commands.expire(now, error);
        self.requests.expire(now, error);
    }
}

impl<S: ReplicatedState> Observer for Shared<S> {
    fn proposal_dropped(&self, id: u64) {
        let error = ReplicaError::Rejected(RequestError::Dropped);
        self.commands.complete(id, Err(error));
    }

    fn is_awaited(&self, id: u64) -> bool {
        self.commands.contains(id) || self.requests.contains(id)
    }

    fn leader_changed(&self, leader: u64, term: u64) {
        let new = Leadership {
            leader: Some(leader).filter(|id| *id != varve_raft::NONE),
            term,
            is_leader: leader == self.id,
        };
        self.leadership
            .update(|current| *current = current.and(Some(new)));
    }

    fn removed(&self) {
        self.set_exit(Exit::Removed(Instant::now()));
    }

    fn failed(&self, error: &(dyn std::error::Error + Send + Sync + 'static)) {
        self.set_exit(Exit::Failed(error.to_string()));
    }
}
