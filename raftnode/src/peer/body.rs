//! Bodies of requests and answers between members.
use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Empty, Full};

/// The body of a peer request or response.
pub type PeerBody = UnsyncBoxBody<Bytes, Box<dyn std::error::Error + Send + Sync>>;

/// No body.
pub(crate) fn empty() -> PeerBody {
    Empty::new().map_err(|never| match never {}).boxed_unsync()
}

/// A body that is there already.
pub(crate) fn full(body: Bytes) -> PeerBody {
    Full::new(body)
        .map_err(|never| match never {})
        .boxed_unsync()
}
