//! The HTTP requests of a survey, which each program sends with its own credentials.
use std::time::SystemTime;

use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use varve_client::proto::etcdserverpb::ResponseHeader;
use varve_diagnosis::reports::{CLUSTER_ID_HEADER, MEMBER_ID_HEADER};

use crate::route::Route;

/// The HTTP status, if the server responded, and the reason for the failure.
pub type HttpError = (Option<u16>, String);

/// A response.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The member's clock, from the `Date` header.
    pub date: Option<String>,
    /// The local time when the request began.
    pub sent: SystemTime,
    /// The local time when the response arrived.
    pub received: SystemTime,
    pub body: String,
    /// The server's certificate chain in DER, leaf first. Empty without TLS.
    pub certificates: Vec<Vec<u8>>,
    /// The cluster ID and member ID in the headers of a report.
    pub sender: Option<ResponseHeader>,
}

impl Reply {
    /// A response of which only the body is known.
    pub fn new(body: String) -> Self {
        let now = SystemTime::now();
        Self {
            date: None,
            sent: now,
            received: now,
            body,
            certificates: Vec::new(),
            sender: None,
        }
    }

    /// Reads [`Self::sender`] from a response's headers, which `field` looks up by name.
    pub fn sender_in<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Option<ResponseHeader> {
        let id = |name| u64::from_str_radix(field(name)?, 16).ok();
        Some(ResponseHeader {
            cluster_id: id(CLUSTER_ID_HEADER)?,
            member_id: id(MEMBER_ID_HEADER)?,
            ..ResponseHeader::default()
        })
    }

    /// Parses the body of a report.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, HttpError> {
        let report = serde_json::from_str(&self.body);
        report.map_err(|error| (None, format!("failed to parse the response: {error}")))
    }
}

/// Sends HTTP requests to members, and applies its own timeouts except to a probe.
pub trait Transport: Sync {
    /// Whether the user chose TLS, so that credentials must not be sent to an advertised plaintext URL.
    fn requires_tls(&self) -> bool;

    /// Gets the metrics in Prometheus' text format.
    fn metrics<'a>(&'a self, route: &'a Route) -> BoxFuture<'a, Result<Reply, String>>;

    /// Gets a `/varve/` report with the user's credentials. `path` includes the query.
    fn report<'a>(
        &'a self,
        route: &'a Route,
        path: &'a str,
    ) -> BoxFuture<'a, Result<Reply, HttpError>>;

    /// Gets `path` without a password or token. Returns the response whatever its status, or `None` if there is none.
    fn probe<'a>(&'a self, url: &'a str, path: &'a str) -> BoxFuture<'a, Option<Reply>>;
}
