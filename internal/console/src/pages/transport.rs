//! Lets a [`Survey`] query the members as the signed-in user.
use std::time::Duration;

use futures_util::future::BoxFuture;
use varve_survey::probe::Timeouts;
use varve_survey::urls::address;
use varve_survey::{Clients, HttpError, Preference, Reply, Route, Survey, Transport};

use crate::site::Site;
use crate::web::failure::Failure;
use crate::web::visit::Visit;

/// How long a page waits for a member's status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a page waits for the report of another member.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// What a `Source` returns if there was no response.
const BAD_GATEWAY: u16 = http::StatusCode::BAD_GATEWAY.as_u16();

/// Sends the HTTP requests of one page through the console's `Source`.
pub(super) struct VisitTransport<'a> {
    site: &'a Site,
    visit: &'a Visit,
    token: Option<&'a str>,
    /// The endpoint of the member that serves the rest of the page.
    connected: String,
}

impl<'a> VisitTransport<'a> {
    pub(super) fn new(site: &'a Site, visit: &'a Visit) -> Result<Self, Failure> {
        let connected = visit.client.endpoints().into_iter().next();
        Ok(Self {
            site,
            visit,
            token: visit.token()?,
            connected: connected.unwrap_or_default(),
        })
    }

    pub(super) fn is_connected(&self, url: &str) -> bool {
        url == self.connected
    }

    pub(super) fn survey(&self) -> Survey<'_> {
        let mut endpoints = self.site.source.endpoints();
        endpoints.retain(|url| address(url) != address(&self.connected));
        endpoints.insert(0, self.connected.clone());
        Survey {
            // The console never logs in by itself, and must not drop the user's token.
            clients: Clients {
                anonymous: self.visit.client.clone(),
                user: self.visit.client.clone(),
            },
            prober: self.site.client.clone(),
            transport: self,
            endpoints,
            preference: Preference::Connection,
            timeouts: Timeouts::all(STATUS_TIMEOUT),
        }
    }
}

impl Transport for VisitTransport<'_> {
    fn requires_tls(&self) -> bool {
        self.visit.is_secure || self.site.source.requires_tls()
    }

    /// Other members, and a URL that serves only gRPC, have the metrics as a report.
    fn metrics<'a>(&'a self, route: &'a Route) -> BoxFuture<'a, Result<Reply, String>> {
        Box::pin(async move {
            if self.is_connected(route.url())
                && let Ok(text) = self.site.source.metrics().await
            {
                return Ok(Reply::new(text));
            }
            let reply = self.report(route, "/varve/metrics").await;
            let text = reply.and_then(|reply| reply.json());
            text.map(Reply::new).map_err(|(_, reason)| reason)
        })
    }

    #[expect(clippy::disallowed_methods, reason = "the URL comes from a `Route`")]
    fn report<'a>(
        &'a self,
        route: &'a Route,
        path: &'a str,
    ) -> BoxFuture<'a, Result<Reply, HttpError>> {
        Box::pin(async move {
            let (source, url) = (&self.site.source, route.url());
            let body = if self.is_connected(url) {
                source.report(path, self.token).await
            } else {
                let request = source.member_report(url, path, self.token);
                let outcome = tokio::time::timeout(REPORT_TIMEOUT, request).await;
                outcome.map_err(|_| (None, "request timed out".to_owned()))?
            };
            body.map(Reply::new)
                .map_err(|(status, reason)| ((status != BAD_GATEWAY).then_some(status), reason))
        })
    }

    fn probe<'a>(&'a self, url: &'a str, path: &'a str) -> BoxFuture<'a, Option<Reply>> {
        let source = &self.site.source;
        if !self.is_connected(url) {
            return source.probe(url, path);
        }
        // The connection may be in-process. Its metrics need no credentials, and gRPC reveals its IDs.
        Box::pin(async move {
            match path {
                "/metrics" => source.metrics().await.ok().map(Reply::new),
                _ => None,
            }
        })
    }
}
