//! etcd's JSON gateway: the gRPC services as JSON over HTTP, under `/v3/`.
//!
//! Called by the connection tasks (tokio) for requests that [`serves`] names. A request's JSON becomes the message that a
//! gRPC client would send, and takes the same way through the services: authentication, limits and metrics are theirs.
//! Streams answer one line of JSON per message, and are there for WebSockets, too.
//!
//! Paths, bodies, status codes and headers are those of etcd 3.5 or 3.6, as the member declares to be (`Dialect`). Source:
//! etcd `server/embed/serve.go` and the two versions of grpc-gateway.
//!
//! # Not here
//! The spelling of messages: `varve_proto::json`. Who may ask at all: `http`.

mod answer;
mod metadata;
mod routes;
mod texts;
mod websocket;

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use http::{Method as HttpMethod, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use varve_proto::json::{self, Dialect};
use varve_proto::rpc::{Code, Kind, Status};
use varve_rpc::{
    Account, Budget, HttpBody, HttpHandler, Peer, ReadBudget, RequestCtx, RequestStream, Services,
    call_stream, call_unary, discard, should_drain,
};

use super::budget::max_body_bytes;
use crate::config::CompatVersion;
use answer::Answer;
use texts::Texts;

/// The services of one member as JSON.
pub(crate) struct Gateway<S> {
    services: Arc<S>,
    dialect: Dialect,
    /// Longest message taken, in bytes.
    limit_bytes: usize,
    /// Memory for what clients have in flight.
    budget: Arc<Budget>,
}

impl<S> Clone for Gateway<S> {
    fn clone(&self) -> Self {
        Self {
            services: Arc::clone(&self.services),
            budget: Arc::clone(&self.budget),
            ..*self
        }
    }
}

impl<S> fmt::Debug for Gateway<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gateway")
            .field("dialect", &self.dialect)
            .field("limit_bytes", &self.limit_bytes)
            .finish_non_exhaustive()
    }
}

/// Whether a path belongs to the gateway.
pub(super) fn serves(path: &str) -> bool {
    routes::rest(path).is_some()
}

impl<S: Services> Gateway<S> {
    /// A gateway that speaks as the release `compat` does.
    pub(crate) fn new(
        services: Arc<S>,
        compat: CompatVersion,
        limit_bytes: usize,
        budget: Arc<Budget>,
    ) -> Self {
        let dialect = if compat.has_36_fields() {
            Dialect::Protojson
        } else {
            Dialect::Jsonpb
        };
        Self {
            services,
            dialect,
            limit_bytes,
            budget,
        }
    }

    async fn answer(self, request: Request<HttpBody>, peer: Peer) -> Response<HttpBody> {
        let dialect = self.dialect;
        let upgrades = websocket::is_asked_for(request.headers());
        let drain = should_drain(&request);
        let method = match routes::find(request.uri().path()) {
            Some(method) if request.method() == HttpMethod::POST || upgrades => method,
            found => {
                if drain {
                    discard(request.into_body().into_data_stream()).await;
                }
                let status =
                    found.map_or(StatusCode::NOT_FOUND, |_| StatusCode::METHOD_NOT_ALLOWED);
                return answer::routing(status, dialect).into_response();
            }
        };
        let account = request.extensions().get::<Arc<Account>>().cloned();
        let account = account.unwrap_or_else(|| self.budget.account());
        let held = Arc::clone(&account);
        let ctx = match metadata::context(method, request.headers(), peer, account) {
            Ok(ctx) => ctx,
            Err(status) => return answer::refused(&status, dialect).into_response(),
        };
        let limit_bytes = texts::limit(self.limit_bytes);
        if upgrades {
            let budget = ReadBudget::new(held, limit_bytes);
            let shared = budget.clone();
            let call = move |pieces| self.call(ctx, pieces, shared, false);
            return websocket::upgrade(request, limit_bytes, budget, call);
        }
        let budget = ReadBudget::new(Arc::clone(&held), max_body_bytes(&request, limit_bytes));
        let pieces = request.into_body().into_data_stream();
        self.call(ctx, pieces, budget, drain)
            .await
            .into_response_held_by(held)
    }

    /// Carries out a call whose JSON arrives in `pieces`. With `drain`, a unary call first reads them to the end.
    async fn call<P, E>(self, ctx: RequestCtx, pieces: P, budget: ReadBudget, drain: bool) -> Answer
    where
        P: Stream<Item = Result<Bytes, E>> + Send + Unpin + 'static,
        E: Send + 'static,
    {
        let method = ctx.method;
        let dialect = self.dialect;
        let Some(messages) = json::method(method.service(), method.name()) else {
            let text = format!(
                "{} is not available through the JSON gateway",
                method.name()
            );
            return answer::refused(&Status::new(Code::Unimplemented, text), dialect);
        };
        // What etcd's gateway says of a text that is no message.
        let refusal = if method.kind() == Kind::BidiStream {
            Code::Unknown
        } else {
            Code::InvalidArgument
        };
        let mut texts = Texts::new(
            pieces,
            messages.request,
            dialect,
            refusal,
            self.limit_bytes,
            budget,
        );
        let first = match texts.next().await {
            Ok(first) => first,
            Err(status) => return answer::refused(&status, dialect),
        };
        let requests = match method.kind() {
            Kind::Unary => {
                if drain {
                    texts.discard_rest().await;
                }
                // The response may need the memory that is reserved for the request.
                drop(texts);
                let message = first.unwrap_or_default();
                let outcome = call_unary(&*self.services, ctx, message).await;
                return answer::unary(outcome, messages.response, dialect);
            }
            Kind::ServerStream => {
                drop(texts);
                RequestStream::other(stream::iter([Ok(first.unwrap_or_default())]))
            }
            Kind::BidiStream => {
                // A later text that is no message ends the requests, not the call.
                let rest = stream::unfold(texts, |mut texts| async move {
                    let message = texts.next().await.ok()??;
                    Some((Ok(message), texts))
                });
                RequestStream::other(stream::iter(first.map(Ok)).chain(rest))
            }
        };
        let responses = call_stream(self.services, ctx, requests);
        answer::stream(responses, messages.response, dialect).await
    }
}

impl<S: Services> HttpHandler for Gateway<S> {
    fn handle(
        &self,
        request: Request<HttpBody>,
        peer: Peer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>> {
        Box::pin(self.clone().answer(request, peer))
    }
}
