//! Limits and timers of connections.

use std::sync::Arc;
use std::time::Duration;

use super::memory::Budget;

/// Limits and timers of connections.
#[derive(Debug, Clone)]
pub struct ConnOptions {
    /// Longest message taken from a client, in bytes.
    pub max_receive_bytes: usize,
    /// HTTP/2 streams a connection may have open; `None` is no limit.
    pub max_concurrent_streams: Option<u32>,
    /// Minimum interval between a client's pings on a connection without TLS; `None` is no limit.
    pub min_ping_interval: Option<Duration>,
    /// Idle time after which an HTTP/2 connection is pinged; `None` for never.
    pub keepalive_interval: Option<Duration>,
    /// How long the answer to that ping may take.
    pub keepalive_timeout: Duration,
    /// How long a client may leave what is written to it where it is. Then its connection is cut.
    pub write_timeout: Duration,
    /// How long open calls may go on once the server stops.
    pub drain_timeout: Duration,
    /// Memory for what all connections have in flight.
    pub budget: Arc<Budget>,
}

impl Default for ConnOptions {
    /// etcd's defaults: requests of 1.5 MiB and 512 KiB on top, pings after two hours.
    fn default() -> Self {
        Self {
            max_receive_bytes: 1536 * 1024 + 512 * 1024,
            max_concurrent_streams: None,
            min_ping_interval: Some(Duration::from_secs(5)),
            keepalive_interval: Some(Duration::from_hours(2)),
            keepalive_timeout: Duration::from_secs(20),
            write_timeout: Duration::from_secs(30),
            drain_timeout: Duration::from_secs(7),
            budget: Arc::default(),
        }
    }
}
