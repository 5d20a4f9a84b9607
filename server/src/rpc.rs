//! The gRPC transport. These items are defined in [`varve_rpc`].

pub use varve_rpc::{
    Account, Budget, Code, ConnOptions, EncodedMessage, Endpoint, HttpBody, HttpHandler, Io, Kind,
    MessageBuilder, Metadata, Method, Parts, Peer, Port, Reply, RequestCtx, RequestStream,
    ResponseSink, Responses, RpcError, Services, Serving, ShortWay, SinkClosed, Status, Stream,
    TrySendError, call_stream, call_unary, decode, timeout, undecodable,
};

/// Former name of a response body.
#[deprecated(note = "use `HttpBody`")]
pub type ResponseBody = HttpBody;
