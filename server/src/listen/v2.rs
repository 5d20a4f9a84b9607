//! etcd's v2 API over HTTP: keys, members, statistics and users, below `/v2/`.
//!
//! Called by the connection tasks (tokio) for requests that [`serves`] names, where `--enable-v2` is given. Paths,
//! bodies, status codes and headers are those of etcd 3.4. Source: its `etcdserver/api/v2http`.
//!
//! # Not here
//! The store, and what a request to `/v2/keys` means: `varve-v2store`. Who may ask at all: `http`.
mod answer;
mod auth;
mod body;
mod keys;
mod members;
mod redirect;
mod stats;
mod watch;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use http::{HeaderName, Method, Request, Response, StatusCode};
use hyper::body::Body as _;
use percent_encoding::percent_decode_str;
use varve_rpc::{HttpBody, HttpHandler, Peer};

use super::budget;
use crate::member::core::Core;
use crate::observe::load::Client;
use answer::Answer;
use auth::Users;
use stats::LastLook;

const CLUSTER_ID: HeaderName = HeaderName::from_static("x-etcd-cluster-id");

/// Whether a path belongs to the v2 API.
pub(super) fn serves(path: &str) -> bool {
    path.strip_prefix("/v2")
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Whether the member serves its v2 keys to anyone, although authentication is enabled.
pub(crate) fn is_open(core: &Arc<Core>) -> bool {
    core.config().enable_v2 && core.config().required_auth.is_none() && is_open_in_etcd(core)
}

/// Whether an etcd member of this cluster with `--enable-v2` would do so.
pub(crate) fn is_open_in_etcd(core: &Arc<Core>) -> bool {
    let users = Users::new(Arc::clone(core));
    users.are_needed() && users.admit_strangers_in_etcd()
}

/// The v2 API of one member.
pub(crate) struct V2Api {
    core: Arc<Core>,
    users: Users,
    started: SystemTime,
    last_look: LastLook,
    /// Longest body taken, in bytes.
    limit_bytes: usize,
}

/// A request whose body was read.
#[derive(Debug)]
struct Asked {
    head: http::request::Parts,
    body: Bytes,
    peer: Peer,
}

impl Asked {
    fn method(&self) -> &Method {
        &self.head.method
    }

    fn path(&self) -> &str {
        self.head.uri.path()
    }

    /// Refuses all but these methods.
    fn allow(&self, methods: &[&str]) -> Result<(), Answer> {
        if methods.contains(&self.method().as_str()) {
            return Ok(());
        }
        let refusal = Answer::text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
        Err(refusal.with(http::header::ALLOW, methods.join(",")))
    }
}

impl V2Api {
    /// The API of the member behind `core`, for bodies up to `limit_bytes`.
    pub(crate) fn new(core: Arc<Core>, limit_bytes: usize) -> Self {
        Self {
            users: Users::new(Arc::clone(&core)),
            core,
            started: SystemTime::now(),
            last_look: LastLook::default(),
            limit_bytes,
        }
    }

    async fn answer(&self, request: Request<HttpBody>, peer: Peer) -> Response<HttpBody> {
        if let Some(redirect) = redirect::clean(&request) {
            return redirect.into_response();
        }
        let max_bytes = budget::max_body_bytes(&request, self.limit_bytes);
        let mut budget = budget::of(&request, max_bytes);
        let (head, body) = request.into_parts();
        if let Some(budget) = &mut budget
            && !body.is_end_stream()
        {
            budget.reserve().await;
        }
        let asked = match body::read(body, max_bytes).await {
            Ok(body) => Asked { head, body, peer },
            Err(answer) => return answer.into_response(),
        };
        let answer = self.route(&asked).await;
        answer.unwrap_or_else(|refusal| refusal).into_response()
    }

    async fn route(&self, asked: &Asked) -> Result<Answer, Answer> {
        if self.core.fence().is_set() {
            let text = format!("{}\n", varve_proto::rpc::OUTVOTED);
            return Err(Answer::text(StatusCode::SERVICE_UNAVAILABLE, &text));
        }
        if let Some(required) = self.core.awaits_auth() {
            return Err(Answer::text(
                StatusCode::FORBIDDEN,
                &format!("{required}\n"),
            ));
        }
        // The paths of etcd's router: with a slash at the end, what is below it belongs to it, too.
        let path = asked.path().strip_prefix("/v2/").unwrap_or_default();
        let (first, rest) = path.split_once('/').unwrap_or((path, ""));
        let rest = &*percent_decode_str(rest).decode_utf8_lossy();
        match (first, rest) {
            ("keys", _) => keys::answer(self, asked).await,
            ("members", _) => members::answer(self, asked, rest).await,
            ("machines", "") if path == "machines" => members::machines(self, asked),
            ("stats", "store") => stats::store(self, asked),
            ("stats", "self") => stats::of_member(self, asked),
            ("stats", "leader") => stats::leader(self, asked),
            ("auth", _) => auth::answer(self, asked, rest).await,
            _ => Err(Answer::text(StatusCode::NOT_FOUND, "404 page not found\n")),
        }
    }

    /// The client to charge for a request. Without a user, a certificate's name identifies it.
    fn client(&self, asked: &Asked, user: &str) -> Arc<Client> {
        let certified = asked.peer.common_name.as_deref();
        let user = certified.filter(|_| user.is_empty()).unwrap_or(user);
        self.core
            .ledger()
            .transient_client(user.as_bytes(), asked.peer.address)
    }

    /// Every answer about the cluster names it.
    fn cluster_id(&self) -> String {
        format!("{:x}", self.core.header().cluster_id)
    }
}

impl HttpHandler for V2Api {
    fn handle(
        &self,
        request: Request<HttpBody>,
        peer: Peer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>> {
        Box::pin(self.answer(request, peer))
    }
}
