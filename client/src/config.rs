//! What a client is told.
use std::fmt;
use std::time::Duration;

use varve_tls::TlsFiles;

use crate::rpc::in_process::InProcess;
use crate::secret::Secret;

/// A client's endpoints, credentials, timeouts and size limits.
///
/// ```
/// use varve_client::Config;
///
/// let config = Config {
///     user: Some(("root".to_owned(), "secret".to_owned())),
///     ..Config::new(["10.0.0.1:2379", "10.0.0.2:2379"])
/// };
/// # assert_eq!(config.endpoints.len(), 2);
/// ```
#[derive(Clone)]
pub struct Config {
    /// The server addresses, in the syntax of [`Endpoint`](crate::Endpoint). Requests are balanced round-robin.
    pub endpoints: Vec<String>,
    /// The TLS files. If `None`, `https` endpoints are verified against the system's CAs. Endpoints without a
    /// scheme use TLS if this is set or the first endpoint is `https` or `unixs`, and `unix` endpoints if this is set.
    pub tls: Option<TlsFiles>,
    /// The server for the endpoint `in-process://`.
    pub in_process: Option<InProcess>,
    /// The user name and password. The client authenticates on the first request, and again when its token is
    /// rejected.
    pub user: Option<(String, String)>,
    /// Connection timeout. Zero means 20 s.
    pub dial_timeout: Duration,
    /// The timeout for a unary request, including its retries. `None` means no timeout.
    pub request_timeout: Option<Duration>,
    /// Whether to retry until the request timeout while no server is reachable (gRPC's "wait for ready"), instead
    /// of failing after 100 attempts.
    pub wait_for_ready: bool,
    /// Idle time before a keepalive ping, raised to at least 10 s, which is the default. `None` or zero disables pings,
    /// and a request or a watch can then wait indefinitely on a frozen member.
    pub keepalive_time: Option<Duration>,
    /// Time to wait for a ping response before closing the connection. Zero means 20 s.
    pub keepalive_timeout: Duration,
    /// Whether to send keepalive pings on connections without active requests.
    pub keepalive_without_stream: bool,
    /// The maximum request size.
    pub max_send_bytes: usize,
    /// The maximum response size.
    pub max_receive_bytes: usize,
}

/// Omits the password.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self
            .user
            .as_ref()
            .map(|(name, password)| (name, Secret::from(password)));
        f.debug_struct("Config")
            .field("endpoints", &self.endpoints)
            .field("tls", &self.tls)
            .field("in_process", &self.in_process)
            .field("user", &user)
            .field("dial_timeout", &self.dial_timeout)
            .field("request_timeout", &self.request_timeout)
            .field("wait_for_ready", &self.wait_for_ready)
            .field("keepalive_time", &self.keepalive_time)
            .field("keepalive_timeout", &self.keepalive_timeout)
            .field("keepalive_without_stream", &self.keepalive_without_stream)
            .field("max_send_bytes", &self.max_send_bytes)
            .field("max_receive_bytes", &self.max_receive_bytes)
            .finish()
    }
}

impl Config {
    /// Returns the default configuration for these endpoints.
    pub fn new<E: Into<String>>(endpoints: impl IntoIterator<Item = E>) -> Self {
        Self {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            tls: None,
            in_process: None,
            user: None,
            dial_timeout: Duration::from_secs(5),
            request_timeout: None,
            wait_for_ready: false,
            keepalive_time: Some(Duration::from_secs(10)),
            keepalive_timeout: Duration::from_secs(20),
            keepalive_without_stream: false,
            max_send_bytes: 2 << 20,
            max_receive_bytes: i32::MAX as usize,
        }
    }
}
