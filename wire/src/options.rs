//! What a server allows its clients.

use std::time::Duration;

/// Limits of one connection.
#[derive(Clone, Debug)]
pub struct Options {
    /// Bytes that a client may send on one stream before they are released.
    pub stream_window_bytes: u32,
    /// The same for all streams of the connection together.
    pub connection_window_bytes: u32,
    /// Streams that a client may have open. `None` is no limit.
    pub max_streams: Option<u32>,
    /// Longest head of a request, counted as HPACK counts: name, value and 32 bytes for each field. Longer ones are
    /// answered with status 431.
    pub max_head_bytes: u32,
    /// Least time between two pings of a client with open streams. The third ping in a row that comes too soon ends
    /// the connection. `None` lets clients ping as they like.
    pub min_ping_interval: Option<Duration>,
    /// The budget for frames that cost work without progress, such as a ping or a reset within 10 ms of its request.
    /// Each finished response and each DATA frame sent restores one, and each second a hundredth of the budget.
    /// Exceeding it ends the connection.
    pub max_idle_frames: u32,
}

impl Default for Options {
    /// Windows of 4 and 16 MiB, heads of 64 KiB, any number of streams, a ping each five minutes, 10,000 idle frames.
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
