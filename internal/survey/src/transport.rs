//! The HTTP requests of a survey, which each program sends with its own credentials.
use std::time::SystemTime;

use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use varve_client::proto::etcdserverpb::ResponseHeader;

/// The HTTP status, if the server responded, and the reason for the failure.
pub type HttpError = (Option<u16>, String);

/// A successful response.
#[derive(Debug)]
pub struct Reply {
    /// The member's clock, from the `Date` header.
    pub date: Option<String>,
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
        Self {
            date: None,
            received: SystemTime::now(),
            body,
            certificates: Vec::new(),
            sender: None,
        }
    }

    /// Parses the body of a report.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, HttpError> {
        let report = serde_json::from_str(&self.body);
        report.map_err(|error| (None, format!("failed to parse the response: {error}")))
    }
}

/// Sends HTTP requests to members, and applies its own timeouts.
pub trait Transport: Sync {
    /// Whether the user chose TLS, so that credentials must not be sent to an advertised plaintext URL.
    fn requires_tls(&self) -> bool;

    /// Gets the metrics in Prometheus' text format.
    fn metrics<'a>(&'a self, url: &'a str) -> BoxFuture<'a, Result<Reply, String>>;

    /// Gets a `/varve/` report with the user's credentials. `path` includes the query.
    fn report<'a>(&'a self, url: &'a str, path: &'a str)
    -> BoxFuture<'a, Result<Reply, HttpError>>;

    /// Identifies the member at a URL that may serve only HTTP.
    fn sender<'a>(&'a self, url: &'a str) -> BoxFuture<'a, Option<ResponseHeader>>;
}
