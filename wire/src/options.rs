//! The limits of a connection.

use std::time::Duration;

/// The limits that a connection imposes on its peer.
#[derive(Clone, Debug)]
pub struct Options {
    /// The receive window of each stream: the bytes that the peer can send before the caller releases them.
    pub stream_window_bytes: u32,
    /// The receive window that all streams of the connection share.
    pub connection_window_bytes: u32,
    /// The maximum number of concurrent streams that a client can open, or `None` for no limit.
    pub max_streams: Option<u32>,
    /// The maximum size of a header list, counting each field's name, value and 32 bytes. A server responds to a larger
    /// request with status 431. It closes the connection if the encoded block exceeds this size in CONTINUATION frames.
    pub max_head_bytes: u32,
    /// The minimum interval between the pings of a client with open streams; without any, it is two hours. The third
    /// early ping closes the connection, unless a response was sent in between. `None` disables the check.
    pub min_ping_interval: Option<Duration>,
    /// The budget for frames that cost work without progress, such as a ping or a reset within 10 ms of its request.
    /// Each finished response and each DATA frame sent restores one, and each second a hundredth of the budget.
    /// Exceeding it ends the connection.
    pub max_idle_frames: u32,
}

impl Default for Options {
    /// Uses windows of 4 MiB per stream and 16 MiB per connection, headers of up to 64 KiB, unlimited streams, a minimum
    /// ping interval of five minutes and a budget of 10,000 idle frames.
    fn default() -> Self {
        Self {
            stream_window_bytes: 4 << 20,
            connection_window_bytes: 16 << 20,
            max_streams: None,
            max_head_bytes: 64 << 10,
            min_ping_interval: Some(Duration::from_mins(5)),
            max_idle_frames: 10_000,
        }
    }
}
