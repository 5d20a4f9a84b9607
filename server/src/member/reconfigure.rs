//! Changes of the cluster on request: adding, removing, updating, promoting members, moving the leader.
//!
//! Called by the gRPC services and the peer listener. A change is checked against what would endanger
//! the quorum, proposed as a conf change, and answered when it is applied; that checks it again, by rules
//! that are the same on every member. Source of the checks, their order and texts: etcd
//! `server/etcdserver/server.go` and `api/membership/cluster.go`.
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use http::{HeaderMap, Method, StatusCode};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use varve_machine::apply::request::request_error;
use varve_proto::raftpb::{ConfChange, ConfChangeType};
use varve_proto::rpc::{Code, RpcError, Status};
use varve_raftnode::membership::{Cluster, Member, QuorumCheck, QuorumRisk, member_id, to_json};
use varve_raftnode::{ClusterProgress, RequestError};

use super::remote;
use crate::member::core::Core;
use crate::runtime::system_time;

/// How long a member must have been connected to count as healthy.
const HEALTH_INTERVAL: Duration = Duration::from_secs(5);
/// How long an answer of the leader waits for this member to have applied what it tells.
const CATCH_UP: Duration = Duration::from_secs(1);
/// How often an unknown leader, or one that did not answer, is tried again.
pub(crate) const RETRY: Duration = Duration::from_millis(50);

impl Core {
    /// Adds a member at these URLs. Returns it, and the members after the change.
    pub(crate) async fn add_member(
        &self,
        peer_urls: &[String],
        is_learner: bool,
    ) -> Result<(Member, Vec<Member>), Status> {
        let mut urls = self.valid_peer_urls(peer_urls).await?;
        urls.sort();
        let member = Member {
            id: member_id(&urls, "", Some(unix_nanoseconds())),
            peer_urls: urls,
            is_learner,
            ..Member::default()
        };
        let kind = if is_learner {
            ConfChangeType::ConfChangeAddLearnerNode
        } else {
            ConfChangeType::ConfChangeAddNode
        };
        let members = self
            .configure(kind, member.id, to_json(&member), || {
                self.may_add(is_learner)
            })
            .await?;
        Ok((member, members))
    }

    /// Removes a member for good. Returns the members after the change.
    pub(crate) async fn remove_member(&self, id: u64) -> Result<Vec<Member>, Status> {
        let kind = ConfChangeType::ConfChangeRemoveNode;
        self.configure(kind, id, String::new(), || self.may_remove(id))
            .await
    }

    /// Gives a member new peer URLs. etcd members panic when they apply invalid ones.
    pub(crate) async fn update_member(
        &self,
        id: u64,
        peer_urls: Vec<String>,
    ) -> Result<Vec<Member>, Status> {
        self.linearizable_read().await?;
        let listed = self.cluster().read().member(id).cloned();
        let listed = listed.ok_or(RpcError::MemberNotFound)?;
        let peer_urls = self.valid_peer_urls(&peer_urls).await?;
        let member = Member {
            id,
            peer_urls,
            // Older etcd releases copy this into their member list.
            is_learner: listed.is_learner,
            ..Member::default()
        };
        let kind = ConfChangeType::ConfChangeUpdateNode;
        self.configure(kind, id, to_json(&member), || Ok(())).await
    }

    /// Makes a learner a voter; only the leader knows whether it is ready, so others ask the leader.
    /// `authorization` is the client's token.
    pub(crate) async fn promote_member(
        &self,
        id: u64,
        authorization: Option<&str>,
    ) -> Result<Vec<Member>, Status> {
        match self.promote_here(id).await {
            Ok(members) => {
                self.metrics().learner_promoted(None);
                Ok(members)
            }
            Err(error) if error.message() == RpcError::NotLeader.text() => {
                let forwarding = self.promote_at_leader(id, authorization);
                match tokio::time::timeout(self.config().request_timeout(), forwarding).await {
                    Ok(outcome) => outcome,
                    Err(_) => Err(RpcError::Timeout.into()),
                }
            }
            Err(error) => {
                self.metrics().learner_promoted(Some(error.message()));
                Err(error)
            }
        }
    }

    /// How far the members are, from the raft role itself.
    pub(crate) async fn progress(&self) -> Result<ClusterProgress, Status> {
        let (done, answer) = oneshot::channel();
        self.node()
            .progress(Box::new(move |progress| {
                // The client may have given up.
                let _gone = done.send(progress);
            }))
            .map_err(request_error)?;
        match answer.await {
            Ok(progress) => progress.map_err(|error| request_error(error).into()),
            Err(_) => Err(RpcError::Stopped.into()),
        }
    }

    pub(crate) async fn promote_here(&self, id: u64) -> Result<Vec<Member>, Status> {
        self.wait_applied_to_commit().await?;
        let progress = self.progress().await?;
        if progress.leader != self.member_id() || progress.members.is_empty() {
            return Err(RpcError::NotLeader.into());
        }
        if progress.member(id).is_none() {
            return Err(RpcError::MemberNotFound.into());
        }
        if !progress.is_ready_to_vote(id, self.member_id()) {
            return Err(RpcError::LearnerNotReady.into());
        }
        let kind = ConfChangeType::ConfChangeAddNode;
        self.configure(kind, id, promotion(id), || self.may_promote())
            .await
    }

    async fn promote_at_leader(
        &self,
        id: u64,
        authorization: Option<&str>,
    ) -> Result<Vec<Member>, Status> {
        let mut headers = HeaderMap::new();
        if let Some(token) = authorization.and_then(|t| t.parse().ok()) {
            headers.insert(http::header::AUTHORIZATION, token);
        }
        let path = format!("/members/promote/{id}");
        loop {
            let leader = self.wait_leader().await?;
            // The token travels in plaintext only if the leader has no peer TLS.
            let is_tls = |url: &String| url.starts_with("https:") || url.starts_with("unixs:");
            let mut urls = leader.peer_urls.clone();
            if authorization.is_some() && urls.iter().any(is_tls) {
                urls.retain(is_tls);
            }
            for url in &urls {
                let asking = self.peer_client().ask(
                    Method::POST,
                    url,
                    &path,
                    (headers.clone(), bytes::Bytes::new()),
                    self.config().request_timeout(),
                );
                let answer = match asking.await {
                    Ok(answer) => answer,
                    Err(error) => {
                        tracing::warn!(%error, "failed to forward a promotion to the leader");
                        continue;
                    }
                };
                match answer.status {
                    StatusCode::OK => {
                        self.catch_up().await;
                        return remote::parse_members(url, &answer)
                            .map_err(|e| Status::unknown(e.to_string()));
                    }
                    StatusCode::NOT_FOUND => return Err(RpcError::MemberNotFound.into()),
                    // One status for two reasons.
                    StatusCode::PRECONDITION_FAILED
                        if answer.text().contains(RpcError::LearnerNotReady.text()) =>
                    {
                        return Err(RpcError::LearnerNotReady.into());
                    }
                    StatusCode::PRECONDITION_FAILED
                        if answer.text().contains("can only promote a learner member") =>
                    {
                        return Err(RpcError::MemberNotLearner.into());
                    }
                    // A client certificate cannot be forwarded. etcd retries until the request times out.
                    StatusCode::INTERNAL_SERVER_ERROR
                        if authorization.is_none() && self.auth().is_enabled() =>
                    {
                        return Err(Status::new(
                            Code::FailedPrecondition,
                            "failed to forward the promotion: the leader requires an auth token; \
                             send the request to the leader or authenticate with a password",
                        ));
                    }
                    _ => tracing::warn!(
                        status = answer.status.as_u16(),
                        answer = answer.text(),
                        "the leader rejected a learner promotion"
                    ),
                }
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// The leader has answered for this member, which may have to apply that still: whoever is told asks here for
    /// what follows from it. Where it takes long the answer is due all the same.
    async fn catch_up(&self) {
        match tokio::time::timeout(CATCH_UP, self.linearizable_read()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::warn!(%error, "failed to wait for a learner promotion to be applied locally");
            }
            Err(_) => tracing::warn!("a learner promotion has not been applied locally yet"),
        }
    }

    /// Hands leadership to another voter and waits until that leads here.
    pub(crate) async fn move_leader(&self, to: u64) -> Result<(), Status> {
        let votes = self
            .cluster()
            .read()
            .member(to)
            .is_some_and(|m| !m.is_learner);
        if !votes {
            return Err(RpcError::BadLeaderTransferee.into());
        }
        let began = Instant::now();
        let name = format_args!("{to:x}").to_string();
        tracing::info!(transferee_member_id = name, "leadership transfer starting");
        let (done, moved) = oneshot::channel();
        self.node()
            .transfer_leader(
                Some(to),
                Box::new(move |outcome| {
                    // The client may have given up.
                    let _gone = done.send(outcome);
                }),
            )
            .map_err(request_error)?;
        match moved.await {
            Ok(Ok(_)) => {
                tracing::info!(
                    new_leader_member_id = name,
                    took = ?began.elapsed(),
                    "leadership transfer finished"
                );
                Ok(())
            }
            Ok(Err(RequestError::NoTransferee)) => Err(RpcError::BadLeaderTransferee.into()),
            Ok(Err(RequestError::TransferTimedOut)) => Err(Status::unknown(
                "etcdserver: request timed out, leader transfer took too long",
            )),
            Ok(Err(error)) => Err(request_error(error).into()),
            Err(_) => Err(RpcError::Stopped.into()),
        }
    }

    /// Before a stop, transfers leadership to the best voter. Among equals, that is the one connected longest, as in etcd.
    /// This takes at most an election timeout, after which the others elect a leader anyway.
    pub(crate) async fn leave_leadership(&self) {
        let voters: Vec<u64> = self.cluster().read().voters().map(|m| m.id).collect();
        let (status, began) = (self.raft_status(), Instant::now());
        // A stalled member counts as connected for a while. The second attempt skips it.
        for _ in 0..2 {
            let (done, moved) = oneshot::channel();
            let done = Box::new(move |outcome| {
                let _timed_out = done.send(outcome);
            });
            let successors = self.links().longest_connected(voters.clone());
            let is_needed = status.is_leader && !successors.is_empty();
            if self.node().retire(successors, done).is_err() || !is_needed {
                return;
            }
            tracing::info!("leadership transfer starting");
            match tokio::time::timeout(self.config().election_timeout / 2, moved).await {
                Ok(Ok(Ok(leader))) => {
                    tracing::info!(
                        new_leader_member_id = %format_args!("{leader:x}"),
                        took = ?began.elapsed(),
                        "leadership transfer finished"
                    );
                    return self.hand_over_leases(status.term).await;
                }
                Ok(Ok(Err(error))) => tracing::warn!(%error, "leadership transfer failed"),
                Ok(Err(_)) => return,
                Err(_) => tracing::warn!("leadership transfer took too long"),
            }
        }
    }

    /// The leader, once one is known that is a member here.
    pub(crate) async fn wait_leader(&self) -> Result<Member, Status> {
        loop {
            let mut watch = self.leader_watch();
            let leader = watch
                .wait_for(|(id, _)| *id != 0)
                .await
                .map_err(|_| RpcError::Stopped)?
                .0;
            let member = self.cluster().read().member(leader).cloned();
            if let Some(member) = member {
                return Ok(member);
            }
            // A member that catches up may hear from a leader before it applied who that is.
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Proposes a conf change that `may` be made, and waits until it is applied.
    pub(crate) async fn configure(
        &self,
        kind: ConfChangeType,
        node_id: u64,
        context: String,
        may: impl Fn() -> Result<(), RpcError>,
    ) -> Result<Vec<Member>, Status> {
        may()?;
        let id = self.next_request_id();
        let change = ConfChange {
            id,
            r#type: kind.into(),
            node_id,
            context: (!context.is_empty()).then(|| context.into_bytes().into()),
        };
        let change = self.validate_change(change).await?;
        let voids = self.waiters().voids();
        tokio::select! {
            biased;
            outcome = self.wait_for(id, |core| core.propose_change(change.clone())) => {
                outcome?;
            }
            refused = self.propose_again(&change, voids, may) => return Err(refused),
        }
        Ok(self.cluster().read().members().cloned().collect())
    }

    fn propose_change(&self, change: ConfChange) -> Result<(), Status> {
        let (id, waiters) = (change.id, Arc::clone(self.waiters()));
        let done = Box::new(move |outcome| {
            // What is accepted is answered when it is applied.
            if let Err(refused) = outcome {
                waiters.complete(id, Err(request_error(refused).into()));
            }
        });
        let proposed = self.node().propose_conf_change(change, done);
        proposed.map_err(|e| request_error(e).into())
    }

    /// Proposes a change again whenever it may be lost, until the caller has its outcome: a leader refuses a
    /// change while another is under way, and tells nobody but by an entry without content. By then `may` can
    /// have another answer. Ends only with an error.
    ///
    /// That a change stands in the log twice does no harm, since the second one is refused when it is applied:
    /// ids of members are never used again. Only new URLs could undo others that came between.
    async fn propose_again(
        &self,
        change: &ConfChange,
        mut voids: watch::Receiver<()>,
        may: impl Fn() -> Result<(), RpcError>,
    ) -> Status {
        loop {
            if change.r#type == i32::from(ConfChangeType::ConfChangeUpdateNode)
                || voids.changed().await.is_err()
            {
                return std::future::pending().await;
            }
            // What was ahead of it, or is its rival, takes effect meanwhile.
            tokio::time::sleep(RETRY).await;
            voids.mark_unchanged();
            let verdict = may();
            // Looked at last: it may have been applied while it was judged, and its outcome is on the way.
            if has_taken_effect(&self.cluster().read(), change) {
                continue;
            }
            if let Err(refused) = verdict {
                return refused.into();
            }
            if let Err(refused) = self.propose_change(change.clone()) {
                return refused;
            }
        }
    }

    /// Stays until the successor has fetched the remaining lease times. An etcd member never does.
    async fn hand_over_leases(&self, term: u64) {
        if self.config().automation.lease_handover && self.store().lessor().counts().leases > 0 {
            let taken = self.handover().taken(term);
            let _gave_up = tokio::time::timeout(self.config().election_timeout, taken).await;
        }
    }

    /// Proposes this learner's promotion without the leader's check of its progress. The read replaces that check.
    pub(crate) async fn promote_self(&self) -> Result<(), Status> {
        self.linearizable_read().await?;
        // A member applies entries before its own disk has synced them, but a voter has to acknowledge them.
        let published = self.node().published();
        let applied = published.applied().get();
        while published.durable().get() < applied {
            tokio::time::sleep(RETRY).await;
        }
        let (kind, id) = (ConfChangeType::ConfChangeAddNode, self.member_id());
        let promoted = self.configure(kind, id, promotion(id), || self.may_promote());
        promoted.await.map(drop)
    }

    fn may_promote(&self) -> Result<(), RpcError> {
        self.check_quorum(|check| check.may_promote())
    }

    fn may_add(&self, is_learner: bool) -> Result<(), RpcError> {
        let verdict = self.check_quorum(|check| check.may_add(is_learner));
        log_refusal("add", None, verdict)
    }

    fn may_remove(&self, id: u64) -> Result<(), RpcError> {
        let connected = self.links().is_connected(id);
        let verdict = self.check_quorum(|check| check.may_remove(id, connected));
        log_refusal("remove", Some(id), verdict)
    }

    fn check_quorum(
        &self,
        check: impl FnOnce(QuorumCheck<'_>) -> Result<(), QuorumRisk>,
    ) -> Result<(), RpcError> {
        if !self.config().strict_reconfig_check {
            return Ok(());
        }
        let verdict = check(QuorumCheck {
            cluster: &self.cluster().read(),
            is_started: &Member::is_started,
            is_healthy: &|member| self.is_healthy(member.id),
        });
        verdict.map_err(|risk| match risk {
            QuorumRisk::NotEnoughStarted => RpcError::MemberNotEnoughStarted,
            QuorumRisk::Unhealthy => RpcError::Unhealthy,
        })
    }

    /// Whether a member has been connected for long enough; this one always is.
    fn is_healthy(&self, id: u64) -> bool {
        Instant::now()
            .checked_sub(HEALTH_INTERVAL)
            .is_some_and(|since| self.links().connected_since(id, since))
    }
}

/// Whether a change that adds, promotes or removes a member was applied.
fn has_taken_effect(cluster: &Cluster, change: &ConfChange) -> bool {
    let learns = change.r#type == i32::from(ConfChangeType::ConfChangeAddLearnerNode);
    let adds = learns || change.r#type == i32::from(ConfChangeType::ConfChangeAddNode);
    let member = cluster.member(change.node_id);
    cluster.is_removed(change.node_id)
        || adds && member.is_some_and(|member| learns || !member.is_learner)
}

fn log_refusal(
    what: &'static str,
    id: Option<u64>,
    verdict: Result<(), RpcError>,
) -> Result<(), RpcError> {
    if let Err(error) = verdict {
        let member = id.map(|id| format!("{id:x}"));
        tracing::warn!(
            requested_member_id = member,
            error = error.text(),
            "rejecting member {what} request; not enough healthy members"
        );
    }
    verdict
}

/// What the conf change says that makes a learner a voter: its id, in Go's JSON of a member without URLs.
pub(crate) fn promotion(id: u64) -> String {
    format!(r#"{{"id":{id},"peerURLs":null,"isPromote":true}}"#)
}

fn unix_nanoseconds() -> u128 {
    system_time()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_nanos())
}

#[cfg(test)]
mod tests;
