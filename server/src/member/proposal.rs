//! Proposes entries and waits until they are applied.

use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use varve_machine::apply::Applied;
use varve_machine::apply::request::RequestKind;
use varve_machine::apply::waiters::ApplyTrace;
use varve_machine::auth::Identity;
use varve_machine::propose::{Proposable, Proposal, Rejection};
use varve_proto::rpc::{Code, RpcError, Status};

use super::backlog::{Backlog, FREE_ENTRIES};
use super::core::Core;
use crate::config::{CompatVersion, Gate};

/// How often an overdue proposal is checked for loss, per election timeout.
const LOSS_CHECKS: u32 = 4;

/// An entry that was proposed. Its owner must pass it to [`Core::forget`].
#[derive(Debug)]
pub(crate) struct Pending {
    id: u64,
    /// The label of its latency metric, if it has one.
    kind: Option<RequestKind>,
    pub(crate) began: Instant,
    outcome: oneshot::Receiver<(Result<Applied, Status>, Option<ApplyTrace>)>,
}

tokio::task_local! {
    /// Set in a task of [`spawn_for_caller`]. It closes when the caller leaves.
    static CALLER: watch::Receiver<()>;
}

/// Runs a call in a task that outlives its caller. Once the caller has left, the task proposes nothing more, and its
/// pending proposal is [abandoned](Core::abandon). It still gets the outcome if that proposal is applied.
pub(crate) async fn spawn_for_caller<T: Send + 'static>(
    call: impl Future<Output = Result<T, Status>> + Send + 'static,
) -> Result<T, Status> {
    let (_present, caller) = watch::channel(());
    let task = tokio::spawn(CALLER.scope(caller, call));
    task.await.unwrap_or_else(|_| Err(RpcError::Stopped.into()))
}

impl Core {
    /// Proposes a request and waits until it is applied.
    ///
    /// # Errors
    /// The request's own error; a rejection for overload or size; or a timeout, after which it may still be applied.
    pub(crate) async fn process_for(
        &self,
        who: &Identity,
        request: &dyn Proposable,
    ) -> Result<Applied, Status> {
        self.process_at(CompatVersion::V34, who, request).await
    }

    /// Like [`process_for`](Self::process_for), for a request that only releases from `oldest` on must understand.
    pub(crate) async fn process_at(
        &self,
        oldest: CompatVersion,
        who: &Identity,
        request: &dyn Proposable,
    ) -> Result<Applied, Status> {
        self.wait(self.propose_at(oldest, who, request).await?)
            .await
    }

    /// Proposes a request that every supported release understands.
    pub(crate) fn propose_for(
        &self,
        who: &Identity,
        request: &dyn Proposable,
    ) -> impl Future<Output = Result<Pending, Status>> {
        self.propose_at(CompatVersion::V34, who, request)
    }

    async fn propose_at(
        &self,
        oldest: CompatVersion,
        who: &Identity,
        request: &dyn Proposable,
    ) -> Result<Pending, Status> {
        let kind = request.kind();
        let is_urgent =
            kind == RequestKind::LeaseRevoke && self.config().is_on(Gate::PriorityRequest);
        self.check_backlog(if is_urgent {
            2 * FREE_ENTRIES
        } else {
            FREE_ENTRIES
        })?;
        let proposal = match self.validate(oldest, who, request) {
            Err(Rejection::ByState(_)) => {
                // Boxed, so that the future of every write stays small.
                Box::pin(self.linearizable_read()).await?;
                self.validate(oldest, who, request)?
            }
            validated => validated?,
        };
        self.check_size(proposal.size() - request.added_size())?;
        let mut pending = self.submit(proposal, None)?;
        pending.kind = Some(kind);
        Ok(pending)
    }

    pub(crate) fn validate(
        &self,
        oldest: CompatVersion,
        who: &Identity,
        request: &dyn Proposable,
    ) -> Result<Proposal, Rejection> {
        Proposal::new(
            self.next_request_id(),
            who,
            request,
            &self.proposal_context(oldest),
        )
    }

    /// Submits a client's v2 request, subject to the backlog and size limits.
    pub(crate) fn propose_v2(&self, proposal: Proposal) -> Result<Pending, Status> {
        self.check_backlog(FREE_ENTRIES)?;
        self.check_size(proposal.size())?;
        self.submit(proposal, None)
    }

    fn check_size(&self, size: usize) -> Result<(), RpcError> {
        if size > self.config().max_request_bytes {
            return Err(RpcError::RequestTooLarge);
        }
        Ok(())
    }

    /// Submits this member's own proposal and waits for its outcome. With a `term`, it must be the leader in that term.
    pub(crate) async fn replicate(
        &self,
        proposal: Proposal,
        term: Option<u64>,
    ) -> Result<Applied, Status> {
        self.wait(self.submit(proposal, term)?).await
    }

    /// Registers for the outcome of the entry `id`, calls `propose`, and waits.
    pub(crate) async fn wait_for(
        &self,
        id: u64,
        propose: impl FnOnce(&Self) -> Result<(), Status>,
    ) -> Result<Applied, Status> {
        self.wait(self.register(id, propose)?).await
    }

    fn submit(&self, proposal: Proposal, term: Option<u64>) -> Result<Pending, Status> {
        self.register(proposal.id(), |core| proposal.submit(core.node(), term))
    }

    fn register(
        &self,
        id: u64,
        propose: impl FnOnce(&Self) -> Result<(), Status>,
    ) -> Result<Pending, Status> {
        let has_left = CALLER.try_with(|caller| caller.has_changed().is_err());
        if has_left.unwrap_or(false) {
            return Err(Status::new(Code::Canceled, "context canceled"));
        }
        let proposal = Pending {
            id,
            kind: None,
            began: Instant::now(),
            outcome: self.waiters().register_traced(id),
        };
        self.metrics().proposal_started();
        propose(self).inspect_err(|_| self.forget(&proposal))?;
        Ok(proposal)
    }

    async fn wait(&self, proposal: Pending) -> Result<Applied, Status> {
        struct Guard<'a>(&'a Core, Pending);
        impl Drop for Guard<'_> {
            fn drop(&mut self) {
                self.0.forget(&self.1);
            }
        }
        let mut guard = Guard(self, proposal);
        if let Ok(mut caller) = CALLER.try_with(watch::Receiver::clone) {
            tokio::select! {
                biased;
                (outcome, _) = self.outcome(&mut guard.1, || ()) => return outcome,
                _ = caller.changed() => self.abandon(&guard.1),
            }
        }
        self.outcome(&mut guard.1, || ()).await.0
    }

    /// Waits for a proposal. If the wait is cancelled, it can be resumed.
    ///
    /// Calls `presumed_lost` if the proposal is older than the election timeout, although this member has a leader and
    /// has applied every committed entry. Nothing reports a proposal that Raft or a broken connection has dropped.
    pub(crate) async fn outcome(
        &self,
        proposal: &mut Pending,
        mut presumed_lost: impl FnMut(),
    ) -> (Result<Applied, Status>, Option<ApplyTrace>) {
        let deadline = proposal.began + self.request_timeout();
        let mut check = proposal.began + self.config().election_timeout;
        let outcome = loop {
            match tokio::time::timeout_at(check.min(deadline), &mut proposal.outcome).await {
                Ok(Ok(outcome)) => break outcome,
                Ok(Err(_)) => break (Err(RpcError::Stopped.into()), None),
                Err(_) if check < deadline => {
                    let status = self.node().status();
                    if status.leader != 0 && status.applied >= status.commit {
                        presumed_lost();
                    }
                    check += self.config().election_timeout / LOSS_CHECKS;
                }
                Err(_) => {
                    self.metrics().proposal_failed();
                    break (Err(self.why_no_answer(proposal.began).into()), None);
                }
            }
        };
        if let Some(kind) = proposal.kind {
            // A rejection by the state machine is an outcome like any other.
            let is_known = !matches!(&outcome.0, Err(status) if status.code() == Code::Unavailable);
            self.metrics()
                .observe_request(kind.name(), is_known, proposal.began.elapsed());
        }
        outcome
    }

    /// Keeps a proposal whose client has left from being sent to a later leader.
    pub(crate) fn abandon(&self, proposal: &Pending) {
        self.waiters().abandon(proposal.id);
    }

    /// Stops tracking a proposal, whether or not it has an outcome.
    pub(crate) fn forget(&self, proposal: &Pending) {
        self.waiters().forget(proposal.id);
        self.metrics().proposal_ended();
    }

    /// Proposes a request of this member's own, and waits until it is applied.
    pub(crate) async fn process(&self, request: &dyn Proposable) -> Result<Applied, Status> {
        self.process_for(&Identity::default(), request).await
    }

    /// Rejects requests while applying is too far behind. A backlog of `free_entries` is always accepted.
    fn check_backlog(&self, free_entries: u64) -> Result<(), RpcError> {
        let status = self.node().status();
        let backlog = Backlog {
            commit: status.commit,
            applied: status.applied,
            log_bytes: self.node().published().log_bytes(),
        };
        if !self
            .backlog_limit
            .admits(backlog, free_entries, Instant::now)
        {
            return Err(RpcError::TooManyRequests);
        }
        Ok(())
    }

    /// Proposes what only the leader of this term may decide: nothing happens unless this member still is.
    pub(crate) async fn process_in_term(
        &self,
        request: impl Proposable,
        term: u64,
    ) -> Result<Applied, Status> {
        self.wait(self.propose_own_in_term(&request, term)?).await
    }

    /// The first half of [`process_in_term`](Self::process_in_term).
    pub(crate) fn propose_own_in_term(
        &self,
        request: &dyn Proposable,
        term: u64,
    ) -> Result<Pending, Status> {
        let proposal = self.validate(CompatVersion::V34, &self.itself(), request)?;
        let is_bound = !self.seeded().revokes_in_any_term();
        self.submit(proposal, is_bound.then_some(term))
    }

    /// What kept a proposal from being applied in time, as far as this member can tell
    /// (etcd `server/etcdserver/server.go`, parseProposeCtxErr).
    fn why_no_answer(&self, began: Instant) -> RpcError {
        if let Some(elected) = self.leader_elected() {
            let lost = elected.checked_sub(2 * self.config().election_timeout);
            if lost.is_none_or(|lost| began > lost) && began < elected {
                return RpcError::TimeoutDueToLeaderFail;
            }
        }
        let links = self.links();
        let connected = match self.node().status().leader {
            0 => true,
            leader if leader == self.member_id() => {
                let members: Vec<u64> = self.cluster().read().members().map(|m| m.id).collect();
                links.count_connected_since(members.iter().copied(), began) > members.len() / 2
            }
            leader => links.connected_since(leader, began),
        };
        if connected {
            RpcError::Timeout
        } else {
            RpcError::TimeoutDueToConnectionLost
        }
    }
}
