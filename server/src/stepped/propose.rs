//! Proposals of a stepped member, validated like a server's.
use varve_rpc::{RpcError, Status};
use varve_state::apply::Applied;
use varve_state::apply::compat::release;
use varve_state::auth::Identity;
use varve_state::propose::{Context, Proposable, Proposal, Rejection};

use super::Shared;

impl Shared {
    pub(super) fn context(&self) -> Context<'_> {
        Context {
            oldest: self
                .cluster
                .read()
                .version()
                .and_then(release)
                .unwrap_or(self.compat),
            store: &self.store,
            auth: &self.auth,
            alarms: &self.alarms,
        }
    }

    pub(super) fn validate(
        &self,
        who: &Identity,
        request: &dyn Proposable,
    ) -> Result<Proposal, Rejection> {
        Proposal::new(self.request_ids.next_id(), who, request, &self.context())
    }

    /// Proposes a request that needs no permission, and waits until it is applied.
    pub(super) async fn process(&self, request: &dyn Proposable) -> Result<Applied, Status> {
        self.replicate(self.validate(&Identity::default(), request)?)
            .await
    }

    /// Proposes a user's request, and waits until it is applied.
    pub(super) async fn process_for(
        &self,
        user: &str,
        request: &dyn Proposable,
    ) -> Result<Applied, Status> {
        let who = self.auth.certified(user);
        let mut proposal = self.validate(&who, request);
        if matches!(proposal, Err(Rejection::ByState(_))) {
            self.linearizable_read().await?;
            proposal = self.validate(&who, request);
        }
        self.replicate(proposal?).await
    }

    pub(super) async fn replicate(&self, proposal: Proposal) -> Result<Applied, Status> {
        let outcome = self.waiters.register(proposal.id());
        proposal.submit(&self.node, None)?;
        outcome.await.map_err(|_| RpcError::Stopped)?
    }

    /// Proposes a decision of the leader of `term` without waiting. The caller repeats it if it is lost.
    pub(super) fn propose_as_leader(&self, request: &dyn Proposable, term: u64) {
        let proposal = self.validate(&self.auth.own_identity(), request);
        let _rejected = proposal.map(|proposal| proposal.submit(&self.node, Some(term)));
    }
}
