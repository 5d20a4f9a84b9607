//! The diagnosis reports under `/varve/`. `varve_diagnosis::reports` describes them.
use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use percent_encoding::percent_decode_str;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::Instant;
use varve_diagnosis::reports::{CLUSTER_ID_HEADER, MEMBER_ID_HEADER, SlowLog};
use varve_rpc::{HttpBody, HttpHandler, Peer};

use crate::config::Config;
use crate::member::core::Core;
use crate::observe::metrics::micros;

const MAX_REVISIONS: usize = 1000;

/// The status and the reason of a failure.
type Failure = (StatusCode, String);

pub(super) fn serves(path: &str) -> bool {
    matches!(
        path.strip_prefix("/varve/"),
        Some("metrics" | "load" | "space" | "slow" | "watchers" | "changes" | "revision")
    )
}

/// Whether HTTP has its own URLs without the JSON gateway. etcd serves no keys there, so they may be less protected than
/// the gRPC URLs.
pub(super) fn keeps_store_off_http(config: &Config) -> bool {
    !config.listen_client_http_urls.is_empty() && !config.enable_grpc_gateway
}

/// Renders the text of `/metrics`.
type Scrape = Box<dyn Fn() -> Result<Vec<u8>, String> + Send + Sync>;

pub(crate) struct Reports {
    scrape: Scrape,
    core: Arc<Core>,
    /// Reports that scan the database or the audit log run one at a time.
    scans: Arc<Semaphore>,
}

impl Reports {
    pub(crate) fn new(core: Arc<Core>, scrape: Scrape) -> Self {
        Self {
            scrape,
            core,
            scans: Arc::new(Semaphore::new(1)),
        }
    }

    /// Returns the JSON for a path with its query. `certified` is the name in the client's certificate.
    pub(crate) async fn get(
        &self,
        target: &str,
        token: Option<&str>,
        certified: Option<&Arc<str>>,
    ) -> Result<String, Failure> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let is_root = self.is_root(token, certified).await?;
        if !is_root && !matches!(path, "/varve/changes" | "/varve/revision") {
            return Err((
                StatusCode::FORBIDDEN,
                "permission denied: this report requires the root role".to_owned(),
            ));
        }
        let (wanted, own) = (
            parameter(query, "member"),
            format!("{:x}", self.core.member_id()),
        );
        if !wanted.is_empty() && wanted != own.as_bytes() {
            let reason = format!("the URL leads to member {own}");
            return Err((StatusCode::MISDIRECTED_REQUEST, reason));
        }
        let core = Arc::clone(&self.core);
        match path {
            "/varve/space" | "/varve/changes" | "/varve/revision" if core.fence().is_set() => {
                Err((
                    StatusCode::SERVICE_UNAVAILABLE,
                    varve_proto::rpc::OUTVOTED.to_owned(),
                ))
            }
            "/varve/metrics" => json(&String::from_utf8_lossy(
                &(self.scrape)().map_err(internal)?,
            )),
            "/varve/load" => json(&core.ledger().report(Instant::now())),
            "/varve/slow" => {
                let mut log = SlowLog::default();
                log.threshold_micros = micros(core.config().warning_unary_request_duration);
                log.requests = core.metrics().slow_requests().list();
                json(&log)
            }
            "/varve/watchers" => json(
                &spawn_blocking(move || core.lagging_watchers())
                    .await
                    .map_err(internal)?,
            ),
            "/varve/space" => {
                let _only_scan = self.scans.acquire().await;
                json(
                    &core
                        .space(parameter(query, "prefix"), false)
                        .await
                        .map_err(internal)?,
                )
            }
            "/varve/changes" => {
                let revisions = revisions(&parameter(query, "revisions"))?;
                let searches = is_root && core.config().limits.audit_log.is_some();
                let only_scan = if searches {
                    Arc::clone(&self.scans).acquire_owned().await.ok()
                } else {
                    None
                };
                let changes = spawn_blocking(move || {
                    let _only_scan = only_scan;
                    core.changes(&revisions, is_root)
                });
                let changes = changes.await.map_err(internal)?;
                json(
                    &changes.map_err(|error| {
                        internal(format!("failed to read the audit log: {error}"))
                    })?,
                )
            }
            "/varve/revision" => {
                let found = core.revision_at(time_ms(query)?).await;
                let found = found.map_err(|reason| (StatusCode::RANGE_NOT_SATISFIABLE, reason))?;
                json(&serde_json::json!({ "revision": found.revision, "time": found.time_ms }))
            }
            _ => Err((StatusCode::NOT_FOUND, "404 page not found".to_owned())),
        }
    }

    pub(super) fn is_auth_enabled(&self) -> bool {
        self.core.auth().is_enabled()
    }

    /// Whether the caller may see everything. Fails unless it is a known user, or authentication is disabled.
    pub(super) async fn is_root(
        &self,
        token: Option<&str>,
        certified: Option<&Arc<str>>,
    ) -> Result<bool, Failure> {
        if let Some(required) = self.core.awaits_auth() {
            return Err((StatusCode::FORBIDDEN, required.to_string()));
        }
        if !self.is_auth_enabled() {
            return Ok(true);
        }
        let who = self.core.identify_http(token, certified).await;
        let rules = self.core.auth().rules();
        let who = who.and_then(|who| rules.check_known(&who).map(|()| who));
        let who = who.map_err(|error| (StatusCode::UNAUTHORIZED, error.text().to_owned()))?;
        Ok(rules.check_admin(&who).is_ok())
    }
}

impl HttpHandler for Reports {
    fn handle(
        &self,
        request: Request<HttpBody>,
        peer: Peer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>> {
        let (head, _) = request.into_parts();
        Box::pin(async move {
            let target = head
                .uri
                .path_and_query()
                .map_or("", |target| target.as_str());
            // A token that is not text must fail, not count as absent.
            let token = head
                .headers
                .get(header::AUTHORIZATION)
                .map(|value| value.to_str().unwrap_or("?"));
            let outcome = match head.method {
                Method::GET => self.get(target, token, peer.common_name.as_ref()).await,
                _ => Err((
                    StatusCode::METHOD_NOT_ALLOWED,
                    "Method Not Allowed".to_owned(),
                )),
            };
            let (status, kind, body) = match outcome {
                Ok(json) => (StatusCode::OK, "application/json", json),
                Err((status, reason)) => (status, "text/plain; charset=utf-8", reason + "\n"),
            };
            let body = Full::new(Bytes::from(body)).map_err(|never| match never {});
            let mut response = Response::new(body.boxed_unsync());
            *response.status_mut() = status;
            let headers = response.headers_mut();
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
            headers.insert(
                header::X_CONTENT_TYPE_OPTIONS,
                HeaderValue::from_static("nosniff"),
            );
            let own = self.core.header();
            for (name, id) in [
                (CLUSTER_ID_HEADER, own.cluster_id),
                (MEMBER_ID_HEADER, own.member_id),
            ] {
                if let Ok(value) = HeaderValue::try_from(format!("{id:x}")) {
                    headers.insert(name, value);
                }
            }
            response
        })
    }
}

fn json(report: &impl serde::Serialize) -> Result<String, Failure> {
    serde_json::to_string(report).map_err(internal)
}

fn internal(error: impl std::fmt::Display) -> Failure {
    (StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
}

fn parameter(query: &str, name: &str) -> Vec<u8> {
    let value = query
        .split('&')
        .find_map(|part| part.strip_prefix(name)?.strip_prefix('='));
    percent_decode_str(value.unwrap_or_default()).collect()
}

/// The Unix time in `?at=`, or the time that `?ago=` means on this member's clock.
fn time_ms(query: &str) -> Result<u64, Failure> {
    let number = |name| String::from_utf8(parameter(query, name)).ok()?.parse().ok();
    match (number("at"), number("ago")) {
        (Some(at), None) => Ok(at),
        (None, Some(ago)) => Ok(varve_archive::unix_ms().saturating_sub(ago)),
        _ => Err((
            StatusCode::BAD_REQUEST,
            "expected ?at=MILLISECONDS (Unix time) or ?ago=MILLISECONDS".to_owned(),
        )),
    }
}

fn revisions(list: &[u8]) -> Result<BTreeSet<i64>, Failure> {
    let revisions: Option<BTreeSet<i64>> = String::from_utf8_lossy(list)
        .split(',')
        .map(|number| number.parse().ok().filter(|revision| *revision > 0))
        .collect();
    revisions
        .filter(|revisions| revisions.len() <= MAX_REVISIONS)
        .ok_or_else(|| {
            (
                StatusCode::BAD_REQUEST,
                format!("expected ?revisions=7,9 with 1 to {MAX_REVISIONS} positive numbers"),
            )
        })
}
