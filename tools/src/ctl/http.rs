//! HTTP requests to a member: its metrics and its `/varve/` reports.
use std::time::{Duration, SystemTime};

use futures_util::future::BoxFuture;
use http::{HeaderValue, Request, StatusCode, header};
use prost::Message as _;
use tokio::sync::OnceCell;
use varve_client::proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use varve_client::tls::{ClientTls, TlsFiles};
use varve_client::{Code, Endpoint, Method, TlsPolicy};
use varve_diagnosis::failure::{Cause, Failure as Failed};
use varve_rpc::fetch::{FetchError, send_once};
use varve_survey::probe::transport_cause;
use varve_survey::{HttpError, Reply, Route, Transport};

use super::failure::{Failure, words};
use super::line::global::{Global, connect};
use super::output::text;

/// The length to which the body of an error response is truncated.
const MAX_REASON_CHARS: usize = 500;
/// The interval between the checks that a member still responds during a long request.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const TIMED_OUT: &str = "request timed out; check that the member is running and reachable";
const HTTP_URLS_FLAG: &str = "--listen-client-http-urls";

/// Sends requests according to the global flags.
#[derive(Debug)]
pub(crate) struct Http {
    global: Global,
    policy: TlsPolicy,
    has_certificate: bool,
    tls: ClientTls,
    timeout: Duration,
    /// The outcome of logging in as `--user`, shared by all endpoints.
    login: OnceCell<Login>,
}

#[derive(Debug)]
enum Login {
    Token(varve_client::Secret<String>),
    /// Authentication is disabled, or there is no password.
    NotNeeded,
    /// The cluster did not respond, for example because it has no quorum.
    Unavailable(String),
    Rejected(String),
}

type Error = Box<dyn std::error::Error + Send + Sync>;

impl Http {
    pub(crate) fn new(global: &Global) -> Result<Self, Failure> {
        let files = global.tls()?;
        let tls = files.clone().unwrap_or_else(TlsFiles::default).client();
        Ok(Self {
            global: global.clone(),
            policy: TlsPolicy::new(files.is_some(), &global.endpoints),
            has_certificate: files.is_some_and(|files| !files.cert.as_os_str().is_empty()),
            tls: tls.map_err(Failure::arguments)?,
            timeout: global.command_timeout,
            login: OnceCell::new(),
        })
    }

    /// Replaces `--command-timeout` for HTTP requests.
    pub(crate) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Gets `path` from an endpoint without a token.
    pub(crate) async fn get(&self, endpoint: &str, path: &str) -> Result<Reply, Failed> {
        let reply = accept(self.fetch(endpoint, path, None).await?);
        reply.map_err(|(status, reason)| Failed::new(Cause::Unknown, describe(status, reason)))
    }

    /// Gets the body of `path` with the caller's token. Never uses `--user`.
    pub(crate) async fn get_as(
        &self,
        endpoint: &str,
        path: &str,
        token: Option<&str>,
    ) -> Result<String, HttpError> {
        Ok(self.send(endpoint, path, token).await?.body)
    }

    async fn get_authenticated(&self, route: &Route, path: &str) -> Result<Reply, HttpError> {
        let (global, endpoint) = (&self.global, route.url());
        if !global.auth_jwt_token.is_empty() {
            return self
                .send(endpoint, path, Some(&global.auth_jwt_token))
                .await;
        }
        if global.user.is_empty() {
            return self.send(endpoint, path, None).await;
        }
        // Logging in needs quorum even if authentication is disabled, so wait until the server requires it.
        // With a client certificate, it would respond to the certificate's user instead of to --user.
        if !self.has_certificate && !self.login.initialized() {
            match self.send(endpoint, path, None).await {
                Err((Some(401 | 403), _)) => {}
                outcome => return outcome,
            }
        }
        match self.login.get_or_init(|| log_in(global)).await {
            Login::Token(token) => self.send(endpoint, path, Some(token)).await,
            Login::NotNeeded => self.send(endpoint, path, None).await,
            Login::Rejected(reason) => Err((None, format!("failed to log in: {reason}"))),
            Login::Unavailable(reason) => match self.send(endpoint, path, None).await {
                Err((Some(401 | 403), _)) => Err((
                    None,
                    format!(
                        "failed to log in: {reason}; logging in with a password requires quorum"
                    ),
                )),
                outcome => outcome,
            },
        }
    }

    async fn send(
        &self,
        endpoint: &str,
        path: &str,
        token: Option<&str>,
    ) -> Result<Reply, HttpError> {
        let response = self.fetch(endpoint, path, token).await;
        accept(response.map_err(|failure| (None, failure.text))?)
    }

    async fn fetch(
        &self,
        endpoint: &str,
        path: &str,
        token: Option<&str>,
    ) -> Result<(StatusCode, Reply), Failed> {
        let exchange = Box::pin(self.exchange(endpoint, path, token));
        let timed_out = || Err(Failed::new(Cause::TimedOut, TIMED_OUT));
        tokio::select! {
            outcome = exchange => outcome.map_err(|error| classify(&error)),
            () = tokio::time::sleep(self.timeout) => timed_out(),
            () = self.unresponsive(endpoint) => timed_out(),
        }
    }

    /// Resolves when a trivial request times out, which distinguishes a frozen member from a long scan.
    async fn unresponsive(&self, endpoint: &str) {
        loop {
            tokio::time::sleep(PROBE_INTERVAL).await;
            let probe = Box::pin(self.exchange(endpoint, "/version", None));
            if tokio::time::timeout(self.global.command_timeout, probe)
                .await
                .is_err()
            {
                return;
            }
        }
    }

    async fn exchange(
        &self,
        endpoint: &str,
        path: &str,
        token: Option<&str>,
    ) -> Result<(StatusCode, Reply), Error> {
        let parsed: Endpoint = endpoint.parse()?;
        let address = parsed.address();
        let is_unix = matches!(&*scheme(endpoint), "unix" | "unixs");
        let authority = if is_unix { "localhost" } else { &address };
        let mut request = Request::get(path).header(header::HOST, authority);
        if let Some(token) = token {
            let token = HeaderValue::from_str(token);
            let mut token = token.map_err(|_| "the auth token contains invalid characters")?;
            token.set_sensitive(true);
            request = request.header(header::AUTHORIZATION, token);
        }
        let scheme = if self.policy.is_secure(&parsed) {
            "https"
        } else {
            "http"
        };
        let origin = format!("{scheme}://{authority}").parse()?;
        let socket = is_unix.then(|| address.into());
        let sent = SystemTime::now();
        let (response, certificates) =
            send_once(origin, socket, self.tls.clone(), request.body(())?).await?;
        let field = |name: &str| response.headers().get(name)?.to_str().ok();
        let reply = Reply {
            sender: Reply::sender_in(field),
            date: field(header::DATE.as_str()).map(str::to_owned),
            sent,
            received: SystemTime::now(),
            body: String::from_utf8_lossy(response.body()).into_owned(),
            certificates,
        };
        Ok((response.status(), reply))
    }
}

impl Transport for Http {
    fn requires_tls(&self) -> bool {
        let endpoints = self.global.endpoints.iter();
        let mut valid = endpoints.filter_map(|text| text.parse::<Endpoint>().ok());
        valid.any(|endpoint| self.policy.is_secure(&endpoint))
    }

    /// A URL that serves only gRPC has the metrics as a report, which needs credentials.
    fn metrics<'a>(&'a self, route: &'a Route) -> BoxFuture<'a, Result<Reply, String>> {
        Box::pin(async move {
            match self.send(route.url(), "/metrics", None).await {
                Err((Some(404), reason)) if reason.contains(HTTP_URLS_FLAG) => {
                    let reply = self.get_authenticated(route, "/varve/metrics").await;
                    let mut reply = reply
                        .map_err(|(_, cause)| format!("{reason} (/varve/metrics: {cause})"))?;
                    reply.body = reply.json().map_err(|_| reason)?;
                    Ok(reply)
                }
                reply => reply.map_err(|(status, reason)| describe(status, reason)),
            }
        })
    }

    fn report<'a>(
        &'a self,
        route: &'a Route,
        path: &'a str,
    ) -> BoxFuture<'a, Result<Reply, HttpError>> {
        Box::pin(async move { self.get_authenticated(route, path).await.map_err(explain) })
    }

    fn probe<'a>(&'a self, url: &'a str, path: &'a str) -> BoxFuture<'a, Option<Reply>> {
        Box::pin(async move { Some(self.exchange(url, path, None).await.ok()?.1) })
    }
}

/// Adds the fix to the error of a report request.
fn explain((status, reason): HttpError) -> HttpError {
    let reason = match status {
        Some(401) => format!(
            "authentication is required (HTTP 401: {reason}); specify valid credentials with --user"
        ),
        Some(403) => {
            format!("permission denied (HTTP 403: {reason}); use a user with the root role")
        }
        Some(404) if !reason.contains(HTTP_URLS_FLAG) => {
            format!("{reason}; the member runs etcd, or is behind a gRPC proxy")
        }
        _ => describe(status, reason),
    };
    (status, reason)
}

fn classify(error: &Error) -> Failed {
    match (error.downcast_ref(), transport_cause(&**error)) {
        (Some(FetchError::Connect(cause)), _) => Failed::new(transport_cause(cause), error),
        (Some(FetchError::Protocol(_)), cause @ Cause::Unknown) => Failed::new(
            cause,
            format!(
                "{error}; check whether this URL requires TLS, or serves only gRPC ({HTTP_URLS_FLAG})"
            ),
        ),
        (_, cause) => Failed::new(cause, error),
    }
}

fn accept((status, reply): (StatusCode, Reply)) -> Result<Reply, HttpError> {
    let reason = match status {
        StatusCode::OK => return Ok(reply),
        StatusCode::NOT_FOUND if !reply.body.contains(HTTP_URLS_FLAG) => {
            "not supported by this server (HTTP 404)".to_owned()
        }
        _ => {
            let body = reply.body.trim_end().chars().take(MAX_REASON_CHARS);
            text::line(&body.collect::<String>())
        }
    };
    Err((Some(status.as_u16()), reason))
}

fn scheme(endpoint: &str) -> String {
    let scheme = endpoint.split_once(':').map_or("", |(scheme, _)| scheme);
    scheme.to_ascii_lowercase()
}

fn describe(status: Option<u16>, reason: String) -> String {
    match status.and_then(|status| StatusCode::from_u16(status).ok()) {
        // These reasons are complete, and the status would only mislead.
        None | Some(StatusCode::NOT_FOUND | StatusCode::RANGE_NOT_SATISFIABLE) => reason,
        Some(status) => format!("{status}: {reason}"),
    }
}

/// Requests a token for `--user` from any of the endpoints.
async fn log_in(global: &Global) -> Login {
    let prepared = global.config().and_then(|mut config| {
        let user = config.user.take();
        Ok((connect(&config)?.with_timeout(global.command_timeout), user))
    });
    let (client, (name, password)) = match prepared {
        Ok((client, Some(user))) => (client, user),
        Ok((_, None)) => return Login::NotNeeded,
        Err(failure) => return Login::Rejected(failure.message.unwrap_or_default()),
    };
    let request = AuthenticateRequest { name, password }.encode_to_vec();
    let method = Method::repeatable("/etcdserverpb.Auth/Authenticate");
    match client.call(method, &request).await {
        Ok(response) => match AuthenticateResponse::decode(response) {
            Ok(response) => Login::Token(response.token.into()),
            Err(error) => Login::Rejected(error.to_string()),
        },
        Err(error) => match (error.code(), words(&error)) {
            (_, reason) if reason == "etcdserver: authentication is not enabled" => {
                Login::NotNeeded
            }
            (Some(Code::DeadlineExceeded | Code::Unavailable), reason) => {
                Login::Unavailable(reason)
            }
            (_, reason) => Login::Rejected(reason),
        },
    }
}
