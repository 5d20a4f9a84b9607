//! gRPC over HTTP/2: messages, statuses, routing, connections.
//!
//! Sockets and tasks of the tokio runtime live here; what a method means does not: an
//! implementation of [`Services`] gets a [`Method`], the request's bytes and a [`RequestCtx`], and
//! gives back an [`EncodedMessage`]. Everything that is not gRPC on the same port goes to an
//! [`HttpHandler`]. Why there is no tonic and no hyper below
//! gRPC: docs/adr/0002-grpc-on-hyper.md and 0008-own-http2.md.
//!
//! # Invariants
//!
//! 1. A response's bytes are written once: what the store holds is sent as it is, framed by a
//!    prefix that was left room for ([`MessageBuilder`]).
//! 2. No request makes memory grow beyond its frames' limit; streams are bounded both ways, and what all connections
//!    have in flight is bounded together ([`Budget`]).
//! 3. Codes and texts are those of etcd under grpc-go, also for what etcd never sees (unknown
//!    methods, oversized messages, deadlines).
//!
//! # Not here
//!
//! What a secure connection is (`varve-tls`); a [`Port`] only waits for it. Compressed answers: no client needs them.

mod body;
mod conn;
mod context;
mod error;
mod frame;
mod gzip;
mod handler;
mod handshakes;
mod holder;
mod http1;
mod http2;
mod local;
mod memory;
mod message;
mod method;
mod options;
mod port;
mod reply;
mod request_body;
mod service;
mod socket;
mod status;
mod stream;
mod whole_body;

pub use body::HttpBody;
pub use conn::Endpoint;
pub(crate) use context::GATEWAY;
pub use context::{Metadata, Peer, RequestCtx, timeout};
pub use error::RpcError;
pub use handler::{HttpHandler, ShortWay};
pub(crate) use holder::TokenHolder;
pub(crate) use http1::Rests;
pub use local::{Responses, call_stream, call_unary};
pub use memory::{Account, Budget};
pub(crate) use memory::{BudgetFigures, Turn};
pub use message::{EncodedMessage, MessageBuilder, decode, undecodable};
pub(crate) use message::{MAX_SEND_BYTES, PREFIX_BYTES, too_long};
pub use method::{Kind, Method};
pub use options::ConnOptions;
pub use port::{Port, Serving};
pub use reply::{Parts, Reply};
pub use service::Services;
pub use socket::{Io, Stream};
pub use status::{Code, Status};
pub use stream::{RequestStream, ResponseSink, SinkClosed, TrySendError};
pub(crate) use whole_body::{Unread, discard, read_whole, should_drain};

/// Former name of a response body.
#[deprecated(note = "use `HttpBody`")]
pub type ResponseBody = HttpBody;

#[cfg(test)]
mod tests;
