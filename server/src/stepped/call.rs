//! Passes requests to a stepped member's gRPC handlers, and decodes the responses.
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use http::HeaderMap;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use varve_machine::apply::compat::{minor, one_below};
use varve_proto::etcdserverpb::downgrade_request::DowngradeAction;
use varve_proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
    DowngradeRequest, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest,
    LeaseKeepAliveResponse, LeaseRevokeRequest, LeaseRevokeResponse, MemberAddRequest,
    MemberPromoteRequest, MemberRemoveRequest, MoveLeaderRequest, PutRequest, PutResponse,
    RangeRequest, RangeResponse, ResponseHeader, ResponseOp, TxnRequest, TxnResponse, response_op,
};
use varve_proto::prost::Message;
use varve_proto::raftpb::ConfChangeType;
use varve_proto::rpc::{Method, RpcError, Status};
use varve_proto::wire::Fields;
use varve_raftnode::membership::{Member as Peer, to_json};
use varve_rpc::{
    Budget, EncodedMessage, RequestCtx, RequestStream, ResponseSink, Services as _, call_unary,
    decode, undecodable,
};

use super::Member;
use super::auth::{AuthRequest, ROOT};
use crate::api::Api;
use crate::duties::versions;
use crate::member::core::Core;
use crate::member::work::Work;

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
    /// Renews the lease of this id.
    LeaseKeepAlive(i64),
    /// Adds a learner. The member chooses its ID if that is 0.
    AddLearner(Peer),
    /// Makes a learner a voter, if it is ready.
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

/// The responses of a streaming call. Dropping it cancels the call.
#[derive(Debug)]
pub struct Responses {
    requests: mpsc::UnboundedSender<Bytes>,
    messages: mpsc::Receiver<EncodedMessage>,
    outcome: oneshot::Receiver<Result<(), Status>>,
}

impl Responses {
    /// Sends another request, unless the call has ended.
    pub fn send(&self, request: &impl Message) {
        drop(self.requests.send(request.encode_to_vec().into()));
    }

    /// The next message, or the error that ended the call. Returns `None` if neither has arrived.
    pub fn try_next(&mut self) -> Option<Result<Bytes, Status>> {
        match self.messages.try_recv() {
            Ok(message) => Some(Ok(message.into_bytes())),
            Err(mpsc::error::TryRecvError::Empty) => None,
            Err(_) => Some(Err(self
                .outcome
                .try_recv()
                .ok()
                .and_then(Result::err)
                .unwrap_or_else(|| RpcError::Stopped.into()))),
        }
    }
}

/// A user's connection to the member's services.
struct Connection {
    core: Arc<Core>,
    api: Arc<Api>,
    budget: Arc<Budget>,
    user: Arc<str>,
}

impl Member {
    fn connect(&self, user: &str) -> Connection {
        Connection {
            core: Arc::clone(self.core()),
            api: Arc::clone(&self.api),
            budget: Arc::clone(&self.budget),
            user: user.into(),
        }
    }

    /// Begins a request of a user. While authentication is off, it does not matter whose it is.
    pub fn call_as(&self, user: &str, request: Request) -> Call {
        let connection = self.connect(user);
        self.begin(async move { connection.serve(request).await })
    }

    /// Begins a unary call from its wire encoding, which may be malformed. A success is [`Response::Done`].
    #[doc(hidden)]
    pub fn call_encoded(&self, user: &str, method: Method, message: Bytes) -> Call {
        let connection = self.connect(user);
        self.begin(async move {
            connection
                .unary(method, message)
                .await
                .map(|_| Response::Done)
        })
    }

    /// Serves a unary call of the root user. The body of the response is its message, or the text of its error.
    pub(super) fn serve_client(
        &self,
        method: Method,
        message: Bytes,
        send: impl FnOnce(http::Response<Bytes>) + Send + 'static,
    ) {
        let connection = self.connect(ROOT);
        self.spawn(async move {
            send(match connection.unary(method, message).await {
                Ok(message) => http::Response::new(message),
                Err(error) => {
                    let mut response = http::Response::new(error.message().to_owned().into());
                    *response.status_mut() = http::StatusCode::INTERNAL_SERVER_ERROR;
                    response
                }
            });
        });
    }

    /// Begins a streaming call with one request.
    #[doc(hidden)]
    pub fn call_stream(
        &self,
        user: &str,
        method: Method,
        request: &impl Message,
        requires_leader: bool,
    ) -> Responses {
        let (_entered, (ended, outcome)) = (self.executor.enter(), oneshot::channel());
        let mut headers = HeaderMap::new();
        if requires_leader {
            headers.insert("hasleader", http::HeaderValue::from_static("true"));
        }
        let (handler, requests, messages) = self.connect(user).stream(method, headers, request);
        self.spawn(handler.map(|result| drop(ended.send(result))));
        Responses {
            requests,
            messages,
            outcome,
        }
    }
}

impl Connection {
    fn context(&self, method: Method, headers: HeaderMap) -> RequestCtx {
        RequestCtx {
            method,
            headers: Arc::new(headers.into()),
            arrived: Instant::now().into_std(),
            deadline: None,
            peer: varve_rpc::Peer {
                common_name: Some(Arc::clone(&self.user)),
                ..varve_rpc::Peer::default()
            },
            account: self.budget.account(),
            takes_parts: false,
        }
    }

    async fn unary(&self, method: Method, message: Bytes) -> Result<Bytes, Status> {
        let response = call_unary(&*self.api, self.context(method, HeaderMap::new()), message);
        Ok(response.await?.into_bytes())
    }

    async fn call<R: Message + Default>(
        &self,
        method: Method,
        request: impl Message,
    ) -> Result<R, Status> {
        decode(self.unary(method, request.encode_to_vec().into()).await?)
    }

    fn stream(
        &self,
        method: Method,
        headers: HeaderMap,
        request: &impl Message,
    ) -> (
        BoxFuture<'static, Result<(), Status>>,
        mpsc::UnboundedSender<Bytes>,
        mpsc::Receiver<EncodedMessage>,
    ) {
        let context = self.context(method, headers);
        let (sink, responses) = ResponseSink::new(Arc::clone(&context.account));
        let (sender, mut later) = mpsc::unbounded_channel();
        let later = stream::poll_fn(move |cx| later.poll_recv(cx));
        let requests = stream::iter([request.encode_to_vec().into()])
            .chain(later)
            .map(Ok);
        let handler =
            Arc::clone(&self.api).streaming(context, RequestStream::other(requests), sink);
        (handler.boxed(), sender, responses)
    }

    async fn serve(&self, request: Request) -> Reply {
        let core = &self.core;
        if let Some(reply) = self.seeded_bug(&request) {
            return reply;
        }
        let (method, message) = match request {
            Request::Put(put) => return self.call(Method::Put, put).await.map(Response::Put),
            Request::DeleteRange(delete) => {
                return self
                    .call(Method::DeleteRange, delete)
                    .await
                    .map(Response::DeleteRange);
            }
            Request::Txn(txn) => {
                return decode_txn(&self.unary(Method::Txn, txn.encode_to_vec().into()).await?)
                    .map(Response::Txn);
            }
            Request::Range(range) => {
                return self.call(Method::Range, range).await.map(Response::Range);
            }
            Request::Compact(compact) => {
                return self
                    .call(Method::Compact, compact)
                    .await
                    .map(Response::Compact);
            }
            Request::LeaseGrant(grant) => {
                return self
                    .call(Method::LeaseGrant, grant)
                    .await
                    .map(Response::LeaseGrant);
            }
            Request::LeaseRevoke(revoke) => {
                return self
                    .call(Method::LeaseRevoke, revoke)
                    .await
                    .map(Response::LeaseRevoke);
            }
            Request::LeaseKeepAlive(id) => return self.renew(id).await,
            Request::V2(request) => return self.v2(request).await,
            // No client can choose a member's ID.
            Request::AddLearner(peer) if peer.id != 0 => {
                let added = core.configure(
                    ConfChangeType::ConfChangeAddLearnerNode,
                    peer.id,
                    to_json(&peer),
                    || Ok(()),
                );
                return added.await.map(|_| Response::Done);
            }
            // The handler would replace the hash by one with a random salt.
            Request::Auth(AuthRequest::UserAdd(add)) if !add.hashed_password.is_empty() => {
                let (who, oldest) = (
                    core.auth().certified(&self.user),
                    core.oldest_release().await?,
                );
                return core
                    .process_at(oldest, &who, &add)
                    .await
                    .map(|_| Response::Done);
            }
            Request::Auth(request) => request.encode(),
            Request::AddLearner(Peer { peer_urls, .. }) => (
                Method::MemberAdd,
                MemberAddRequest {
                    peer_urls,
                    is_learner: true,
                }
                .encode_to_vec(),
            ),
            Request::Promote(id) => (
                Method::MemberPromote,
                MemberPromoteRequest { id }.encode_to_vec(),
            ),
            Request::Remove(id) => (
                Method::MemberRemove,
                MemberRemoveRequest { id }.encode_to_vec(),
            ),
            Request::MoveLeader(target_id) => (
                Method::MoveLeader,
                MoveLeaderRequest { target_id }.encode_to_vec(),
            ),
            Request::Downgrade => {
                let target = core
                    .cluster_version()
                    .as_deref()
                    .and_then(minor)
                    .and_then(one_below);
                let version = versions::text(target.ok_or(RpcError::ClusterVersionUnavailable)?);
                let action = DowngradeAction::Enable.into();
                (
                    Method::Downgrade,
                    DowngradeRequest { action, version }.encode_to_vec(),
                )
            }
        };
        self.unary(method, message.into())
            .await
            .map(|_| Response::Done)
    }

    async fn renew(&self, id: i64) -> Reply {
        let (handler, _requests, mut responses) = self.stream(
            Method::LeaseKeepAlive,
            HeaderMap::new(),
            &LeaseKeepAliveRequest { id },
        );
        let response: LeaseKeepAliveResponse = tokio::select! {
            biased;
            ended = handler => return Err(ended.err().unwrap_or_else(|| RpcError::Stopped.into())),
            Some(response) = responses.recv() => decode(response.into_bytes())?,
        };
        if response.ttl == 0 {
            return Err(RpcError::LeaseNotFound.into());
        }
        Ok(Response::LeaseKeepAlive(response))
    }

    async fn v2(&self, request: varve_v2store::Request) -> Reply {
        let mut work = Work::new(&self.core, Instant::now());
        let event = self.core.v2_request(&mut work, request).await;
        let event = event.map_err(|error| Status::unknown(error.to_string()))?;
        Ok(Response::V2 {
            key: event.node.key.clone(),
            value: event.node.value.clone(),
            index: event.etcd_index,
        })
    }

    /// The reply that a seeded bug gives before the request reaches its handler.
    fn seeded_bug(&self, request: &Request) -> Option<Reply> {
        let (core, seeded) = (&self.core, self.core.seeded());
        match request {
            Request::Put(put) if seeded.answers_early() && core.raft_status().is_leader => {
                let who = core.auth().certified(&self.user);
                core.process_for(&who, put).now_or_never();
                let revision = core.store().revision() + 1;
                let header = Some(ResponseHeader {
                    revision,
                    ..ResponseHeader::default()
                });
                Some(Ok(Response::Put(PutResponse {
                    header,
                    prev_kv: None,
                })))
            }
            Request::Put(put) if seeded.permits_when_proposed() => Some(Err(core
                .access(&core.auth().certified(&self.user))
                .put(put)
                .err()?
                .into())),
            Request::DeleteRange(delete) if seeded.permits_when_proposed() => Some(Err(core
                .access(&core.auth().certified(&self.user))
                .delete_range(delete)
                .err()?
                .into())),
            _ => None,
        }
    }
}

/// Decodes one level at a time, because transactions can be nested deeper than prost allows.
fn decode_txn(message: &Bytes) -> Result<TxnResponse, Status> {
    let mut txn = TxnResponse::default();
    let malformed = |error| undecodable(&error);
    for field in Fields::new(message) {
        let field = field.map_err(malformed)?;
        if field.number == 2 {
            txn.succeeded = field.uint64().map_err(malformed)? != 0;
            continue;
        }
        let content = message.slice(field.range().map_err(malformed)?);
        match (field.number, Fields::new(&content).flatten().next()) {
            (1, _) => txn.header = Some(decode(content)?),
            (_, Some(nested)) if nested.number == 4 => {
                let nested = decode_txn(&content.slice(nested.range().map_err(malformed)?))?;
                txn.responses.push(ResponseOp {
                    response: Some(response_op::Response::ResponseTxn(nested)),
                });
            }
            _ => txn.responses.push(decode(content)?),
        }
    }
    Ok(txn)
}
