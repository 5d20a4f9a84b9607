//! What is served beside gRPC.

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;
use http::{Request, Response};

use super::body::HttpBody;
use super::context::Peer;

/// Serves what is not gRPC, of either version of HTTP.
pub trait HttpHandler: Send + Sync + 'static {
    /// Answers one request. Its extensions have the connection's [`Account`](super::Account).
    fn handle(
        &self,
        request: Request<HttpBody>,
        peer: Peer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>>;

    /// The shorter way for some requests over HTTP/1; there need be none.
    fn short_way(&self) -> Option<&dyn ShortWay> {
        None
    }
}

/// Answers requests that came whole with answers that are written whole.
///
/// For requests that come as often as those of gRPC: the rest is served by a library that can do more, for more.
pub trait ShortWay: Send + Sync {
    /// Whether requests of this method to this target may be answered here.
    fn takes(&self, method: &str, target: &str) -> bool;

    /// The longest body of such a request, in bytes.
    fn limit_bytes(&self) -> usize;

    /// Appends the whole answer, as it stands on the wire. False if the request takes the long way after all: then
    /// nothing has happened.
    fn answer<'a>(
        &'a self,
        request: Request<Bytes>,
        peer: &'a Peer,
        answer: &'a mut Vec<u8>,
    ) -> Pin<Box<dyn Future<Output = bool> + Send + 'a>>;
}
