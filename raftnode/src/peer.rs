//! How members reach each other: etcd's peer protocol (rafthttp), over HTTP/1.1.
//!
//! The only asynchronous part of this crate. [`Peers`] is the handle: the raft and apply threads give it
//! messages and membership (none of these calls blocks), a [`PeerListener`] gives it requests,
//! and tokio tasks carry bytes. What arrives goes to the [`PeerHost`].
//!
//! For each ordered pair of members and each of two kinds of messages the *receiver* opens an endless GET
//! and the sender writes the response body ([`stream`]). Where no stream is attached a message is posted
//! alone ([`pipeline`]); a snapshot is posted with its database ([`snapshot`]). Facts: etcd's
//! `server/etcdserver/api/rafthttp`, read for behaviour only.
//!
//! # Invariants
//! 1. Nothing that a real member would panic on leaves here: frames are whole and well-formed, versions
//!    and advertised URLs in headers are checked when the transport is made, 403 and 410 are answered for
//!    removed (403 also for misaddressed) members only.
//! 2. Sending never waits: every queue is bounded, and what does not fit is dropped and reported as
//!    unreachable.
//! 3. Every snapshot that was handed over is reported once, sent or not.
//! 4. A message is delivered at most once: Raft does not deduplicate forwarded proposals.
//!
//! # Failure model
//! A link that carries nothing for the read timeout (5 s) is dialled again, ten times a second at
//! most, through the member's URLs in turn. Each failure makes the peer inactive; the next success on any
//! link makes it active again.
//!
//! # Not here
//! Which members there are (the server's apply), what messages mean (`varve-raft`)
//! and the other paths of the peer URL (`/members`, `/version`, ...: the server).
mod body;
mod client;
mod codec;
mod config;
mod dial;
mod direct;
mod error;
mod handler;
mod headers;
mod host;
mod json_time;
mod link;
mod listener;
mod metrics;
mod peers;
mod pipeline;
mod post_queue;
mod probing;
mod received;
mod respond;
mod runtime;
mod snapshot;
mod status;
mod stream;
mod url;
mod version;

pub use body::PeerBody;
pub use client::{Download, PeerClient};
pub use codec::{
    AppendDecoder, AppendEncoder, DecodeError, Frame, MessageDecoder, Output, encode_message,
};
pub use config::{PeerConfig, PeerTimings};
pub use direct::{DirectIo, DirectSocket};
pub use error::PeerError;
pub use host::{PeerHost, ReceiveError};
pub use listener::PeerListener;
pub use metrics::{HistogramFigures, LatencyFigures, MemberFigures, PeerFigures};
pub use peers::Peers;
pub(crate) use runtime::PeerRuntime;
pub use url::{PeerUrl, Scheme};
pub use varve_rpc::DeadlineIo;

use std::fmt;

/// A member's or cluster's id as every header, path and log line has it: hexadecimal without padding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hex(pub(crate) u64);

impl fmt::Display for Hex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

impl Hex {
    /// Reads an id the way Go does: hexadecimal digits only.
    pub(crate) fn parse(text: &str) -> Option<u64> {
        let plain = text.bytes().all(|b| b.is_ascii_hexdigit());
        if plain {
            u64::from_str_radix(text, 16).ok()
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests;
