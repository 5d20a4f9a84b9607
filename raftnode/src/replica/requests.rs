//! Commands and reads, and how every request waits for its result.
//!
//! The futures work on any executor, because their timeouts run on the transport's thread.
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

use super::Replica;
use super::error::ReplicaError;
use super::machine::encode_command;
use super::state::ReplicatedState;
use super::waiters::Waiters;
use crate::error::RequestError;
use crate::event::Done;
use crate::membership::Member;

/// # Async commands and reads
impl<S: ReplicatedState> Replica<S> {
    /// The async form of [`propose`](Self::propose).
    pub async fn propose_async(
        &self,
        command: impl AsRef<[u8]>,
    ) -> Result<S::Output, ReplicaError> {
        let submit = move |id| self.node.propose(id, encode_command(id, command.as_ref()));
        self.request(&self.shared.commands, self.deadline(), submit)
            .await
    }

    /// The async form of [`read`](Self::read). `read` runs on the calling task, whose thread first waits for a
    /// running [`apply`](ReplicatedState::apply) or [`restore`](ReplicatedState::restore).
    pub async fn read_async<T>(&self, read: impl FnOnce(&S) -> T) -> Result<T, ReplicaError> {
        self.catch_up(self.deadline()).await?;
        self.read_stale(read)
    }

    /// The async form of [`members`](Self::members).
    pub async fn members_async(&self) -> Result<Vec<Member>, ReplicaError> {
        self.catch_up(self.deadline()).await?;
        Ok(self.shared.cluster.read().members().cloned().collect())
    }

    /// Waits until this member has applied every entry that was committed before the call.
    pub(super) async fn catch_up(&self, deadline: Instant) -> Result<(), ReplicaError> {
        loop {
            let published = Arc::clone(self.node.published());
            let submit = |done: Done<()>| {
                self.node.read_index(Box::new(move |index| match index {
                    Ok(index) => published.applied().when(index, Box::new(|| done(Ok(())))),
                    Err(error) => done(Err(error)),
                }))
            };
            match self.call(deadline, submit).await {
                Err(ReplicaError::Rejected(RequestError::LeaderChanged)) => {}
                result => return result,
            }
        }
    }

    pub(super) fn deadline(&self) -> Instant {
        // The cap keeps `Duration::MAX` from overflowing.
        Instant::now() + self.request_timeout.min(Duration::from_secs(1 << 32))
    }

    pub(super) fn request_id(&self) -> u64 {
        self.next_request_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Registers a request, submits it with its ID and waits for its result.
    pub(super) async fn request<T>(
        &self,
        waiters: &Waiters<T>,
        deadline: Instant,
        submit: impl FnOnce(u64) -> Result<(), RequestError>,
    ) -> Result<T, ReplicaError> {
        let exit_or = |error| self.shared.exit().map_or(error, ReplicaError::from);
        let id = self.request_id();
        let waiter = waiters.register(id, deadline);
        if let Some(exit) = self.shared.exit() {
            return Err(exit.into());
        }
        submit(id).map_err(|error| exit_or(ReplicaError::Rejected(error)))?;
        waiter.wait().await.map_err(|error| match error {
            ReplicaError::Stopped => exit_or(error),
            error => error,
        })
    }

    /// Like [`request`](Self::request), for a method of the node that passes its result to a callback.
    pub(super) async fn call<T: Send + 'static>(
        &self,
        deadline: Instant,
        submit: impl FnOnce(Done<T>) -> Result<(), RequestError>,
    ) -> Result<T, ReplicaError> {
        let (sender, receiver) = sync_channel(1);
        let shared = Arc::clone(&self.shared);
        let submit = |id| {
            submit(Box::new(move |result| {
                if sender.send(result).is_ok() {
                    shared.requests.complete(id, Ok(()));
                }
            }))
        };
        self.request(&self.shared.requests, deadline, submit)
            .await?;
        let result = receiver.try_recv().map_err(|_| ReplicaError::Stopped)?;
        result.map_err(ReplicaError::Rejected)
    }
}
