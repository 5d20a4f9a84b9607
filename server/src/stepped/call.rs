//! Requests to a stepped member, as futures without timers.
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::vec;

use bytes::Bytes;
use tokio::sync::oneshot;
use varve_mvcc::Error as StoreError;
use varve_proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
    LeaseCheckpointRequest, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse,
    LeaseRevokeRequest, LeaseRevokeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    ResponseHeader, ResponseOp, TxnRequest, TxnResponse, response_op,
};
use varve_proto::mvccpb::KeyValue;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{ConfChange, ConfChangeType};
use varve_raftnode::membership::{Member as Peer, to_json};
use varve_rpc::{RpcError, Status};
use varve_state::apply::request::request_error;
use varve_state::apply::{Applied, OpApplied, TxnApplied, range_options};
use varve_state::propose::{Proposal, ValidTxn};

use super::Shared;
use super::auth::{AuthRequest, ROOT};
use crate::duties::lease_expiry::BATCH;
use crate::duties::lease_keeper::NOT_PRIMARY;
use crate::member::reads;
use crate::member::reconfigure::promotion;

/// What a client may ask.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "etcd's own requests")]
pub enum Request {
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    Txn(TxnRequest),
    Range(RangeRequest),
    Compact(CompactionRequest),
    LeaseGrant(LeaseGrantRequest),
    LeaseRevoke(LeaseRevokeRequest),
    /// Renews the lease of this id, where the member leads.
    LeaseKeepAlive(i64),
    /// Adds a member that only learns.
    AddLearner(Peer),
    /// Makes a learner a voter, if this member leads and the learner is ready.
    Promote(u64),
    Remove(u64),
    /// Hands leadership over.
    MoveLeader(u64),
    /// Has the cluster go back by one release.
    Downgrade,
    /// Changes who may do what.
    Auth(AuthRequest),
    /// A write of the v2 API. Its id is given by the member.
    V2(varve_v2store::Request),
}

/// What it is answered.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "etcd's own responses")]
pub enum Response {
    Put(PutResponse),
    DeleteRange(DeleteRangeResponse),
    Txn(TxnResponse),
    Range(RangeResponse),
    Compact(CompactionResponse),
    LeaseGrant(LeaseGrantResponse),
    LeaseRevoke(LeaseRevokeResponse),
    LeaseKeepAlive(LeaseKeepAliveResponse),
    /// The key or directory that a write of the v2 API concerned, its value now, and the store's index after it.
    V2 {
        key: varve_v2store::Text,
        value: Option<varve_v2store::Text>,
        index: u64,
    },
    /// Done, nothing to tell.
    Done,
}

/// An outcome.
pub type Reply = Result<Response, Status>;
/// A request under way.
pub type Call = Pin<Box<dyn Future<Output = Reply> + Send>>;
/// A look at the leases under way.
pub(super) type Look = Pin<Box<dyn Future<Output = ()> + Send>>;

pub(super) fn begin(shared: &Arc<Shared>, user: &str, request: Request) -> Call {
    let (shared, user) = (Arc::clone(shared), user.to_owned());
    Box::pin(async move { shared.serve(&user, request).await })
}

/// Revokes what ran out, and tells what is left of the rest.
pub(super) fn look(shared: &Arc<Shared>, term: u64) -> Look {
    let shared = Arc::clone(shared);
    Box::pin(async move {
        let careless = shared.seeded.revokes_in_any_term();
        if !careless && !shared.node.is_leader_fresh() && !shared.ensure_leadership().await {
            return;
        }
        let lessor = shared.store.lessor();
        let commit = |request| shared.checkpoint(request, term);
        // What fails is due again after the next interval.
        let _failed = shared.checkpoints.commit_due(lessor, commit).await;
        for id in lessor.expired(BATCH) {
            let request = LeaseRevokeRequest { id };
            if careless {
                // Proposed when this is first polled; nobody waits for the outcome.
                let revoke = Request::LeaseRevoke(LeaseRevokeRequest { id });
                let mut revoke = begin(&shared, ROOT, revoke);
                drop(super::poll(&mut revoke));
            } else {
                shared.propose_as_leader(&request, term);
            }
        }
    })
}

impl Shared {
    async fn serve(&self, user: &str, request: Request) -> Reply {
        match request {
            Request::Put(request) => self.put(user, request).await,
            Request::DeleteRange(request) => {
                self.check_early(user, |access| access.delete_range(&request))?;
                match self.process_for(user, &request).await? {
                    Applied::DeleteRange {
                        revision,
                        deleted,
                        prev_kvs,
                    } => Ok(Response::DeleteRange(DeleteRangeResponse {
                        header: Some(header(revision)),
                        deleted,
                        prev_kvs: pairs(&prev_kvs)?,
                    })),
                    other => Err(unexpected(&other)),
                }
            }
            Request::Txn(request) => {
                let request = ValidTxn::new((&request).into(), usize::MAX)?;
                match self.process_for(user, &request).await? {
                    Applied::Txn(applied) => Ok(Response::Txn(txn(request.outcome(applied))?)),
                    other => Err(unexpected(&other)),
                }
            }
            Request::Range(request) => self.range(user, &request).await,
            Request::Compact(request) => {
                self.auth.rules().check_admin(&self.auth.certified(user))?;
                match self.process(&request).await? {
                    Applied::Compaction { revision, .. } => {
                        Ok(Response::Compact(CompactionResponse {
                            header: Some(header(revision)),
                        }))
                    }
                    other => Err(unexpected(&other)),
                }
            }
            Request::LeaseGrant(request) => match self.process(&request).await? {
                Applied::LeaseGrant { revision, id, ttl } => {
                    Ok(Response::LeaseGrant(LeaseGrantResponse {
                        header: Some(header(revision)),
                        id,
                        ttl,
                        error: String::new(),
                    }))
                }
                other => Err(unexpected(&other)),
            },
            Request::LeaseRevoke(request) => match self.process_for(user, &request).await? {
                Applied::LeaseRevoke { revision } => {
                    Ok(Response::LeaseRevoke(LeaseRevokeResponse {
                        header: Some(header(revision)),
                    }))
                }
                other => Err(unexpected(&other)),
            },
            Request::LeaseKeepAlive(id) => self.renew(id).await,
            Request::AddLearner(peer) => {
                let kind = ConfChangeType::ConfChangeAddLearnerNode;
                self.configure(kind, peer.id, to_json(&peer)).await
            }
            Request::Promote(id) => self.promote(id).await,
            Request::Remove(id) => {
                let kind = ConfChangeType::ConfChangeRemoveNode;
                self.configure(kind, id, String::new()).await
            }
            Request::MoveLeader(to) => self.move_leader(to).await,
            Request::Downgrade => {
                self.downgrade().await?;
                Ok(Response::Done)
            }
            Request::V2(mut request) => {
                request.id = self.request_ids.next_id();
                let proposal = Proposal::v2(&request, self.cluster.read().version())?;
                match self.replicate(proposal).await? {
                    Applied::V2(Ok(Some(event))) => Ok(Response::V2 {
                        key: event.node.key.clone(),
                        value: event.node.value.clone(),
                        index: event.etcd_index,
                    }),
                    Applied::V2(Err(error)) => Err(Status::unknown(error.to_string())),
                    other => Err(unexpected(&other)),
                }
            }
            Request::Auth(change) => match self.process_for(user, change.as_request()).await? {
                Applied::Auth { .. } => Ok(Response::Done),
                other => Err(unexpected(&other)),
            },
        }
    }

    /// Commits lease checkpoints. In place of a timeout, it fails when this member stops leading in `term`.
    async fn checkpoint(
        &self,
        request: LeaseCheckpointRequest,
        term: u64,
    ) -> Result<Applied, Status> {
        let proposal = self.validate(&self.auth.own_identity(), &request)?;
        let outcome = self.waiters.register(proposal.id());
        proposal.submit(&self.node, Some(term))?;
        let deposed = std::future::poll_fn(|_| match self.node.status() {
            status if status.is_leader && status.term == term => Poll::Pending,
            _ => Poll::Ready(()),
        });
        tokio::select! {
            biased;
            outcome = outcome => outcome.map_err(|_| RpcError::Stopped)?,
            () = deposed => Err(RpcError::Timeout.into()),
        }
    }

    async fn put(&self, user: &str, request: PutRequest) -> Reply {
        self.check_early(user, |access| access.put(&request))?;
        if self.seeded.answers_early() && self.node.status().is_leader {
            self.validate(&self.auth.certified(user), &request)?
                .submit(&self.node, None)?;
            return Ok(Response::Put(PutResponse {
                header: Some(header(self.store.revision() + 1)),
                prev_kv: None,
            }));
        }
        match self.process_for(user, &request).await? {
            Applied::Put { revision, prev_kv } => Ok(Response::Put(PutResponse {
                header: Some(header(revision)),
                prev_kv: prev_kv.map(|kv| pair(&kv)).transpose()?,
            })),
            other => Err(unexpected(&other)),
        }
    }

    async fn range(&self, user: &str, request: &RangeRequest) -> Reply {
        if !request.serializable {
            if crate::member::learner::is_restricted(&self.node) {
                return Err(RpcError::NotSupportedForLearner.into());
            }
            self.linearizable_read().await?;
        }
        // Asked only now: a permission that was taken away before the read began must be missing.
        let who = self.auth.certified(user);
        self.access(&who).range(&request.key, &request.range_end)?;
        let result = self.store.read().range(&range_options(request))?;
        Ok(Response::Range(RangeResponse {
            header: Some(header(result.revision)),
            kvs: pairs(&result.kvs)?,
            more: result.more,
            count: result.count,
        }))
    }

    pub(super) async fn linearizable_read(&self) -> Result<(), Status> {
        if self.node.published().reads_are_linearizable() {
            return Ok(());
        }
        let index = reads::read_index(&self.node).await?;
        reads::wait_applied(&self.node, index).await
    }

    async fn ensure_leadership(&self) -> bool {
        if self.node.published().has_recent_quorum() {
            return true;
        }
        self.linearizable_read().await.is_ok() && self.node.status().is_leader
    }

    /// See `Core::renew_lease`; others than the leader say that they are not primary.
    async fn renew(&self, id: i64) -> Reply {
        let not_primary = || Status::unknown(NOT_PRIMARY);
        if !self.node.status().is_leader || !self.ensure_leadership().await {
            return Err(not_primary());
        }
        let revision = self.store.revision();
        reads::wait_applied(&self.node, self.node.status().commit).await?;
        if !self.ensure_leadership().await {
            return Err(not_primary());
        }
        let commit = |request| self.checkpoint(request, self.node.status().term);
        let renewed = self.checkpoints.renew(self.store.lessor(), id, commit);
        match renewed.await? {
            Ok(ttl) => Ok(Response::LeaseKeepAlive(LeaseKeepAliveResponse {
                header: Some(header(revision)),
                id,
                ttl,
            })),
            Err(StoreError::NotPrimary) => Err(not_primary()),
            Err(StoreError::LeaseNotFound) => Err(RpcError::LeaseNotFound.into()),
            Err(error) => Err(error.into()),
        }
    }

    async fn promote(&self, id: u64) -> Reply {
        let (done, answer) = oneshot::channel();
        self.node
            .progress(Box::new(move |progress| {
                // The client may have given up.
                let _gone = done.send(progress);
            }))
            .map_err(request_error)?;
        let progress = answer
            .await
            .map_err(|_| RpcError::Stopped)?
            .map_err(request_error)?;
        if progress.leader != self.id || progress.members.is_empty() {
            return Err(RpcError::NotLeader.into());
        }
        if !progress.is_ready_to_vote(id, self.id) {
            return Err(RpcError::LearnerNotReady.into());
        }
        self.configure(ConfChangeType::ConfChangeAddNode, id, promotion(id))
            .await
    }

    async fn move_leader(&self, to: u64) -> Reply {
        let (done, moved) = oneshot::channel();
        self.node
            .transfer_leader(
                Some(to),
                Box::new(move |outcome| {
                    // The client may have given up.
                    let _gone = done.send(outcome);
                }),
            )
            .map_err(request_error)?;
        moved
            .await
            .map_err(|_| RpcError::Stopped)?
            .map_err(request_error)?;
        Ok(Response::Done)
    }

    /// Proposes a conf change and waits until it is applied.
    pub(super) async fn configure(
        &self,
        kind: ConfChangeType,
        node_id: u64,
        context: String,
    ) -> Reply {
        let id = self.request_ids.next_id();
        let mut change = ConfChange {
            id,
            r#type: kind.into(),
            node_id,
            context: (!context.is_empty()).then(|| context.into_bytes().into()),
        };
        if !crate::seeded::RecoveryBug::LocalLearnerLimit.is_enabled() {
            let limit = self.max_learners.load(std::sync::atomic::Ordering::Relaxed);
            change = varve_state::apply::conf_change::with_limit(change, limit);
        }
        let mut outcome = self.waiters.register(id);
        let mut voids = self.waiters.voids();
        loop {
            let waiters = Arc::clone(&self.waiters);
            let done = Box::new(move |accepted| {
                // What is accepted is answered when it is applied.
                if let Err(refused) = accepted {
                    waiters.complete(id, Err(request_error(refused).into()));
                }
            });
            self.node
                .propose_conf_change(change.clone(), done)
                .map_err(request_error)?;
            // See `Core::propose_again`.
            tokio::select! {
                biased;
                outcome = &mut outcome => {
                    outcome.map_err(|_| RpcError::Stopped)??;
                    return Ok(Response::Done);
                }
                void = voids.changed() => void.map_err(|_| RpcError::Stopped)?,
            }
        }
    }
}

fn header(revision: i64) -> ResponseHeader {
    ResponseHeader {
        revision,
        ..ResponseHeader::default()
    }
}

fn pair(stored: &Bytes) -> Result<KeyValue, Status> {
    KeyValue::decode(stored.clone()).map_err(|e| Status::internal(e.to_string()))
}

fn pairs(stored: &[Bytes]) -> Result<Vec<KeyValue>, Status> {
    stored.iter().map(pair).collect()
}

fn txn(applied: TxnApplied) -> Result<TxnResponse, Status> {
    let mut all = applied.responses.into_iter();
    Ok(TxnResponse {
        header: Some(header(applied.revision)),
        succeeded: applied.succeeded,
        responses: responses(&mut all, usize::MAX)?,
    })
}

/// The responses of one transaction, at most `count`, and of those nested in it. Recursive, since its
/// result is; clients of the simulator nest as deep as etcd's default allows.
fn responses(all: &mut vec::IntoIter<OpApplied>, count: usize) -> Result<Vec<ResponseOp>, Status> {
    let mut own = Vec::new();
    while own.len() < count
        && let Some(op) = all.next()
    {
        let response = match op {
            OpApplied::Range(result) => response_op::Response::ResponseRange(RangeResponse {
                header: None,
                kvs: pairs(&result.kvs)?,
                more: result.more,
                count: result.count,
            }),
            OpApplied::Put { revision, prev_kv } => {
                response_op::Response::ResponsePut(PutResponse {
                    header: Some(header(revision)),
                    prev_kv: prev_kv.map(|kv| pair(&kv)).transpose()?,
                })
            }
            OpApplied::DeleteRange {
                revision,
                deleted,
                prev_kvs,
            } => response_op::Response::ResponseDeleteRange(DeleteRangeResponse {
                header: Some(header(revision)),
                deleted,
                prev_kvs: pairs(&prev_kvs)?,
            }),
            OpApplied::Txn {
                succeeded,
                responses: count,
            } => response_op::Response::ResponseTxn(TxnResponse {
                header: None,
                succeeded,
                responses: responses(all, count)?,
            }),
        };
        own.push(ResponseOp {
            response: Some(response),
        });
    }
    Ok(own)
}

fn unexpected(applied: &Applied) -> Status {
    Status::internal(format!("unexpected outcome of a proposal: {applied:?}"))
}
