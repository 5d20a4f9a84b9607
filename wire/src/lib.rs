//! Both sides of HTTP/2, made for gRPC.
//!
//! Bytes in, events out: a [`Connection`] has no socket, no clock and no runtime. It allocates nothing for a request like
//! those before it, shares large data instead of copying it, and gives out what all streams have to say at once.
//!
//! # Example
//! To run this example, create a Cargo project next to a checkout of this repository named `varve`:
//!
//! ```toml
//! [dependencies]
//! bytes = "1"
//! varve-wire = { path = "../varve/wire" }
//! ```
//!
//! ```
//! use std::io::{IoSlice, Write};
//! use std::time::Duration;
//!
//! use bytes::{Bytes, BytesMut};
//! use varve_wire::hpack::Block;
//! use varve_wire::{Connection, Event, Options};
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     // What a client sends: the preface, empty settings, and a GET of `/` on stream 1.
//!     let mut input = BytesMut::from(&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..]);
//!     input.extend_from_slice(b"\0\0\0\x04\0\0\0\0\0");
//!     input.extend_from_slice(b"\0\0\x03\x01\x05\0\0\0\x01\x82\x84\x86");
//!
//!     let mut connection = Connection::new(Options::default());
//!     while let Some(event) = connection.next(&mut input, Duration::ZERO)? {
//!         if let Event::Head { stream, head, .. } = event {
//!             assert_eq!(head.path(), b"/");
//!             connection.head(stream, &Block::response(200), false);
//!             connection.data(stream, Bytes::from("hello"));
//!             connection.finish(stream, None);
//!         }
//!     }
//!
//!     // One write for everything. A vector stands in for the socket.
//!     let mut socket = Vec::new();
//!     let mut slices = [IoSlice::new(&[]); 8];
//!     let count = connection.output(&mut slices);
//!     let written = socket.write_vectored(&slices[..count])?;
//!     connection.wrote(written);
//!     assert!(socket.windows(5).any(|part| part == b"hello"));
//!     Ok(())
//! }
//! ```
//!
//! The client's side is [`Connection::client`].
//!
//! # Against hostile clients
//!
//! | attack | what holds it |
//! |---|---|
//! | streams opened and cancelled at once; frames that make the server reset | [`Options::max_idle_frames`] |
//! | floods of SETTINGS, PRIORITY, unknown and empty frames, of CONTINUATION | the same, and [`Options::max_head_bytes`] |
//! | floods of PING | [`Options::min_ping_interval`] |
//! | answers that are never read | nothing more is read while 512 KiB wait |
//! | a head that unpacks to a thousand times its length | a field named by number is shared, and counted in full |
//! | windows of a few bytes | each tiny frame that they force counts as an idle one |
//!
//! # Not here
//!
//! Push; priorities, which the standard has given up; CONNECT and other upgrades; trailers of requests, which
//! are checked and dropped. How long anybody may take is for the owner of the socket to say;
//! [`Silence`] tells it when.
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
