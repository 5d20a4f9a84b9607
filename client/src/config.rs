//! What a client is told.
use std::time::Duration;

use varve_tls::TlsFiles;

use crate::rpc::in_process::InProcess;

/// Where the servers are, and how to talk to them. The defaults are those of etcd's Go client.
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
#[derive(Clone, Debug)]
pub struct Config {
    /// Addresses as [`Endpoint`](crate::Endpoint) reads them. Calls take turns over them.
    pub endpoints: Vec<String>,
    /// Certificates. Without them `https` endpoints are verified with the system's authorities.
    pub tls: Option<TlsFiles>,
    /// The server that the endpoint `in-process://` stands for.
    pub in_process: Option<InProcess>,
    /// Name and password. A token is asked for at the first call, and again whenever the servers forget it.
    pub user: Option<(String, String)>,
    /// Connection timeout. Zero means 20 s.
    pub dial_timeout: Duration,
    /// How long a call of one answer may take with all its attempts; `None`: as long as the caller waits.
    pub request_timeout: Option<Duration>,
    /// Whether a call waits for a server that can be reached for as long as its timeout allows (gRPC's "wait for ready"),
    /// rather than for some seconds.
    pub wait_for_ready: bool,
    /// Idle time before a keepalive ping, raised to at least 10 s. `None` or zero disables pings.
    pub keepalive_time: Option<Duration>,
    /// Time to wait for a ping response before closing the connection. Zero means 20 s.
    pub keepalive_timeout: Duration,
    /// Whether connections without a call are probed, too.
    pub keepalive_without_stream: bool,
    /// Longest request.
    pub max_send_bytes: usize,
    /// Longest answer.
    pub max_receive_bytes: usize,
}

impl Config {
    /// These endpoints, and defaults for everything else.
    pub fn new<E: Into<String>>(endpoints: impl IntoIterator<Item = E>) -> Self {
        Self {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            tls: None,
            in_process: None,
            user: None,
            dial_timeout: Duration::from_secs(5),
            request_timeout: None,
            wait_for_ready: false,
            keepalive_time: None,
            keepalive_timeout: Duration::from_secs(20),
            keepalive_without_stream: false,
            max_send_bytes: 2 << 20,
            max_receive_bytes: i32::MAX as usize,
        }
    }
}
