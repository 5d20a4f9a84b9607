#![doc = include_str!("../README.md")]
//!
//! # Denial-of-service defenses
//!
//! | Attack | Defense |
//! |---|---|
//! | Rapid reset, or frames that provoke stream resets | [`Options::max_idle_frames`] |
//! | Floods of SETTINGS, PRIORITY, CONTINUATION, unknown or empty frames | [`Options::max_idle_frames`] and [`Options::max_head_bytes`] |
//! | PING floods | [`Options::min_ping_interval`] |
//! | Unread responses | Input processing pauses while 512 KiB of output is queued |
//! | HPACK bombs | Indexed fields are shared, and count at their decoded size |
//! | Tiny flow-control windows | Each tiny frame that they force counts as an idle frame |
//!
//! A [`Connection`] validates and discards request trailers, and supports no protocol upgrades. The caller enforces timeouts,
//! and can use [`Silence`] to compute their deadlines.
#![forbid(unsafe_code)]

mod connection;
mod error;
mod frame;
mod head;
mod heads;
pub mod hpack;
mod line;
mod options;
mod output;
mod patience;
mod pings;
mod silence;
mod streams;
mod window;

pub use connection::{Connection, Event};
pub use error::{Error, Reason};
pub use head::Head;
pub use options::Options;
pub use silence::{Due, Keepalive, Silence};
pub use streams::StreamId;

pub use bytes;
