//! The gRPC transport of Varve's server and proxies: listeners, HTTP/2 and HTTP/1 connections, and message framing.
//!
//! **This crate is internal to Varve.** It can change in any release.
//!
//! The transport implements no service. It passes each call to a [`Services`] implementation as a
//! [`Method`](varve_proto::rpc::Method), a [`RequestCtx`] and the request's bytes, and passes other
//! HTTP requests on the same port to an [`HttpHandler`].
//!
//! Without the default feature `server`, the crate provides only [`connect_tcp`] and the connection timers,
//! [`KeepaliveTimer`] and [`DeadlineIo`].
//!
//! # Invariants
//!
//! 1. A response's bytes are written once: what the store holds is sent as it is, framed by a
//!    prefix that was left room for ([`MessageBuilder`]).
//! 2. No request makes memory grow beyond its frames' limit; streams are bounded both ways, and what all connections
//!    have in flight is bounded together ([`Budget`]).
//! 3. Codes and texts are those of etcd under grpc-go, also for what etcd never sees (unknown
//!    methods, oversized messages, deadlines).

mod causes;
mod deadline;
mod dial;
mod keepalive;
mod resolve;

pub use deadline::DeadlineIo;
pub use dial::connect_tcp;
pub use keepalive::KeepaliveTimer;
pub use {
    causes::with_causes,
    dial::{DialDeadline, connect_unix},
    resolve::resolve,
};

#[cfg(feature = "server")]
mod body;
#[cfg(feature = "server")]
mod buffered_body;
#[cfg(feature = "server")]
mod conn;
#[cfg(feature = "server")]
mod context;
#[cfg(feature = "server")]
pub mod dns;
#[cfg(feature = "server")]
pub mod fetch;
#[cfg(feature = "server")]
mod frame;
#[cfg(feature = "server")]
mod gzip;
#[cfg(feature = "server")]
mod handler;
#[cfg(feature = "server")]
mod handshakes;
#[cfg(feature = "server")]
mod http1;
#[cfg(feature = "server")]
mod http2;
#[cfg(feature = "server")]
mod listen;
#[cfg(feature = "server")]
mod local;
#[cfg(feature = "server")]
mod memory;
#[cfg(feature = "server")]
mod message;
#[cfg(feature = "server")]
mod nss;
#[cfg(feature = "server")]
mod options;
#[cfg(feature = "server")]
mod port;
#[cfg(feature = "server")]
mod read_budget;
#[cfg(feature = "server")]
mod reply;
#[cfg(feature = "server")]
mod request_body;
#[cfg(feature = "server")]
mod service;
#[cfg(feature = "server")]
mod socket;
#[cfg(feature = "server")]
mod status;
#[cfg(feature = "server")]
mod stream;

#[cfg(feature = "server")]
pub use self::{
    body::HttpBody,
    buffered_body::{BodyError, discard, read_whole, should_drain},
    conn::Endpoint,
    context::{GATEWAY, Metadata, Peer, RequestCtx, timeout},
    handler::{HttpHandler, ShortWay},
    http1::LongPoll,
    local::{Responses, call_stream, call_unary},
    memory::{Account, Budget, BudgetStats, Charge, ResponsePermit},
    message::{
        EncodedMessage, MAX_SEND_BYTES, MessageBuilder, PREFIX_BYTES, decode, too_long, undecodable,
    },
    nss::disable_nss_modules,
    options::ConnOptions,
    port::{Port, Serving},
    read_budget::ReadBudget,
    reply::{Parts, Reply},
    service::Services,
    socket::{Io, Stream},
    stream::{RequestStream, ResponseSink, SinkClosed, TrySendError},
};
#[cfg(feature = "server")]
pub use self::{listen::listen_tcp, port::set_options as set_tcp_options};

#[cfg(test)]
#[cfg(feature = "server")]
mod tests;
