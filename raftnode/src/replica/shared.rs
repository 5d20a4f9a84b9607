//! What the replica's handle shares with the node's threads and the transport.
use std::time::Instant;

use parking_lot::{Condvar, Mutex, RwLock};

use super::error::ReplicaError;
use super::state::ReplicatedState;
use super::waiters::Waiters;
use crate::error::RequestError;
use crate::membership::Cluster;
use crate::state_machine::Observer;

pub(super) struct Shared<S: ReplicatedState> {
    pub(super) state: RwLock<S>,
    /// Never held while calling the transport, which reads it under its own lock.
    pub(super) cluster: RwLock<Cluster>,
    pub(super) commands: Waiters<Result<S::Output, ReplicaError>>,
    /// Reads and membership changes.
    pub(super) requests: Waiters<Result<(), ReplicaError>>,
    exit: Mutex<Option<Exit>>,
    exited: Condvar,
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
            state: RwLock::new(state),
            cluster: RwLock::new(cluster),
            commands: Waiters::new(),
            requests: Waiters::new(),
            exit: Mutex::new(None),
            exited: Condvar::new(),
        }
    }

    /// Fails all requests from now on. The first reason is kept, except that a failure replaces a clean stop: the
    /// final WAL sync can fail.
    pub(super) fn set_exit(&self, reason: Exit) {
        let mut exit = self.exit.lock();
        if let (None, _) | (Some(Exit::Stopped), Exit::Failed(_)) = (&*exit, &reason) {
            *exit = Some(reason);
        }
        drop(exit);
        self.commands.close();
        self.requests.close();
        self.exited.notify_all();
    }

    pub(super) fn exit(&self) -> Option<Exit> {
        self.exit.lock().clone()
    }

    pub(super) fn wait_for_exit(&self) -> Exit {
        let mut exit = self.exit.lock();
        loop {
            if let Some(exit) = &*exit {
                return exit.clone();
            }
            self.exited.wait(&mut exit);
        }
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

    fn removed(&self) {
        self.set_exit(Exit::Removed(Instant::now()));
    }

    fn failed(&self, error: &(dyn std::error::Error + Send + Sync + 'static)) {
        self.set_exit(Exit::Failed(error.to_string()));
    }
}
