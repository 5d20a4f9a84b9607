//! What the peer URL answers: raft's own traffic goes to the peer transport, the rest is here.
//!
//! Called by the connection tasks (tokio). Paths, bodies, status codes and headers are etcd's, of
//! `server/etcdserver/api/etcdhttp/peer.go`; Go ends every textual error with a line end.
mod caller;
mod handlers;
mod listener;
mod varve;

use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use tokio::sync::Semaphore;
use varve_raftnode::transport::{DirectSocket, Peers};

pub(crate) use listener::{PeerListener, answer_early};
#[cfg(feature = "stepped")]
pub(crate) use varve::export_response;

use crate::listen::browser;
use crate::member::core::Core;
use crate::peers::callers::Callers;
use crate::peers::routes::{self, Early};
use varve_proto::rpc::Status;
use varve_rpc::{
    BodyError, HttpBody, HttpHandler, Peer, Reply, RequestCtx, RequestStream, ResponseSink,
    Services, read_whole,
};

/// Longest request body taken; the longest one asks for a lease.
const MAX_BODY_BYTES: usize = 64 << 10;

/// A listener without gRPC services.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NoServices;

impl Services for NoServices {
    async fn unary(&self, ctx: RequestCtx, _: Bytes) -> Result<Reply, Status> {
        Err(not_here(&ctx))
    }

    fn streaming(
        self: Arc<Self>,
        ctx: RequestCtx,
        _: RequestStream,
        _: ResponseSink,
    ) -> impl Future<Output = Result<(), Status>> + Send + 'static {
        ready(Err(not_here(&ctx)))
    }
}

fn not_here(ctx: &RequestCtx) -> Status {
    let text = format!("{} is served on the client URLs", ctx.method.name());
    Status::new(varve_proto::rpc::Code::Unimplemented, text)
}

/// What the peer URL answers before there is a member.
#[derive(Clone, Debug)]
pub(crate) struct NothingYet {
    pub(crate) early: Early,
    pub(crate) callers: Callers,
}

impl HttpHandler for NothingYet {
    fn handle(
        &self,
        request: Request<HttpBody>,
        _: Peer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>> {
        // A later request on this connection would get an outdated response.
        let close = HeaderValue::from_static("close");
        if request.uri().path() == routes::VOUCH {
            return Box::pin(async move {
                let response = varve::vouch(&self.callers.tickets, request).await;
                let mut response = response.unwrap_or_else(|rejection| rejection);
                response.headers_mut().insert(header::CONNECTION, close);
                response
            });
        }
        let mut answer = text(StatusCode::SERVICE_UNAVAILABLE, routes::IS_STARTING);
        let header = match self.early {
            Early::Unknown => None,
            Early::NoData => Some((routes::NO_DATA, HeaderValue::from_static("true"))),
            Early::HasRun(token) => Some((routes::HAS_RUN, HeaderValue::from(token))),
            Early::HasLog(starting) => {
                let json = varve_raftnode::membership::to_json(&starting);
                json.parse().ok().map(|json| (routes::STARTING, json))
            }
        };
        if let Some((name, value)) = header {
            answer.headers_mut().insert(name, value);
        }
        answer.headers_mut().insert(header::CONNECTION, close);
        Box::pin(async move {
            let (head, body) = request.into_parts();
            if is_raft(head.uri.path()) {
                // A leader that sends larger messages also sends heartbeats.
                let body = read_body(body).await.unwrap_or_default();
                self.callers.record(&head.headers, &body);
            }
            answer
        })
    }
}

/// The peer URL's handler.
#[derive(Clone)]
pub(crate) struct PeerHttp {
    core: Arc<Core>,
    /// Absent in a simulation, which carries Raft messages itself.
    peers: Option<Peers>,
    /// The way past HTTP to the connection.
    socket: Option<DirectSocket>,
    /// Limits the requests that read the whole WAL.
    wal_readers: Arc<Semaphore>,
}

impl std::fmt::Debug for PeerHttp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PeerHttp")
            .field("core", &self.core)
            .finish_non_exhaustive()
    }
}

impl PeerHttp {
    pub(crate) fn new(core: Arc<Core>, peers: Option<Peers>) -> Self {
        Self {
            core,
            peers,
            socket: None,
            wal_readers: Arc::new(Semaphore::new(2)),
        }
    }

    /// The handler of one connection.
    fn over(&self, socket: DirectSocket) -> Self {
        Self {
            socket: Some(socket),
            ..self.clone()
        }
    }

    async fn respond(&self, request: Request<HttpBody>, peer: Peer) -> Response<HttpBody> {
        let path = request.uri().path().to_owned();
        match path.as_str() {
            "/members" => self.members(request.method()),
            "/version" => self.version(request.method()).await,
            "/members/hashkv" => self.hash_kv(request).await,
            "/leases" | "/leases/internal" => self.lease(request).await,
            "/downgrade/enabled" => self.downgrade_enabled(request.method()).await,
            _ if path.starts_with(routes::PREFIX) => self
                .varve(&path, request, &peer)
                .await
                .unwrap_or_else(|rejection| rejection),
            _ => match path.strip_prefix("/members/promote/") {
                Some(id) => self.promote(&request.into_parts().0, id).await,
                None => text(StatusCode::NOT_FOUND, "404 page not found"),
            },
        }
    }

    /// Marks an answer with the cluster it comes from: a joining member learns it so.
    fn of_this_cluster(&self, mut response: Response<HttpBody>) -> Response<HttpBody> {
        let id = format!("{:x}", self.core.header().cluster_id);
        if let Ok(value) = id.parse() {
            response.headers_mut().insert("x-etcd-cluster-id", value);
        }
        response
    }
}

fn is_raft(path: &str) -> bool {
    path == "/raft" || path.starts_with("/raft/")
}

/// An error or a word as Go writes it.
fn text(status: StatusCode, text: &str) -> Response<HttpBody> {
    let mut response = answer(status, "text/plain; charset=utf-8", format!("{text}\n"));
    response.headers_mut().insert(
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
    response
}

fn json(status: StatusCode, body: String) -> Response<HttpBody> {
    answer(status, "application/json", body)
}

fn answer(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<HttpBody> {
    let body = Full::new(body.into())
        .map_err(|never| match never {})
        .boxed_unsync();
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Refuses another method than the one that is meant.
fn wrong_method(allowed: &'static str) -> Response<HttpBody> {
    let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
    response
        .headers_mut()
        .insert(header::ALLOW, HeaderValue::from_static(allowed));
    response
}

/// A request's whole body.
async fn read_body(body: HttpBody) -> Result<Bytes, Response<HttpBody>> {
    read_whole(body, MAX_BODY_BYTES)
        .await
        .map_err(|error| match error {
            BodyError::TooLarge => text(StatusCode::PAYLOAD_TOO_LARGE, "request body too large"),
            _ => text(StatusCode::BAD_REQUEST, "error reading body"),
        })
}

impl HttpHandler for PeerHttp {
    fn handle(
        &self,
        mut request: Request<HttpBody>,
        peer: Peer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>> {
        if browser::is_from_page(&request) {
            let refusal = text(
                StatusCode::FORBIDDEN,
                "the peer URL does not serve browsers",
            );
            return Box::pin(ready(refusal));
        }
        if let Some(peers) = &self.peers
            && is_raft(request.uri().path())
        {
            if let Some(socket) = &self.socket {
                request.extensions_mut().insert(socket.clone());
            }
            let remote = peer.address.map(|address| address.ip());
            return Box::pin(peers.handle(request, remote));
        }
        Box::pin(self.respond(request, peer))
    }
}
