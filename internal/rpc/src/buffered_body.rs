//! The body of a request that is read before it is looked at.

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use http::{Request, Version, header};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};

use super::HttpBody;

/// How much of an unused request body is read to keep its connection open, as in Go's `net/http`.
const MAX_DISCARD_BYTES: usize = 256 << 10;

/// Why a body was not read to its end.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BodyError {
    /// It is longer than allowed.
    #[error("http: request body too large")]
    TooLarge,
    /// The client went away, or sent what is no body.
    #[error("{0}")]
    Failed(String),
}

/// Reads a body of at most `limit_bytes`. Its trailers are dropped.
pub async fn read_whole(body: HttpBody, limit_bytes: usize) -> Result<Bytes, BodyError> {
    // In a box, or else the compiler does not see that this future is `Send`.
    let body: HttpBody = Limited::new(body, limit_bytes).boxed_unsync();
    match body.collect().await {
        Ok(whole) => Ok(whole.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(BodyError::TooLarge),
        Err(error) => Err(BodyError::Failed(error.to_string())),
    }
}

/// Whether the rest of this request's body must be read before its connection can serve another request.
pub fn should_drain<B>(request: &Request<B>) -> bool {
    request.version() <= Version::HTTP_11 && !request.headers().contains_key(header::EXPECT)
}

/// Reads and drops the rest of a request body, up to a limit.
pub async fn discard<E>(mut body: impl Stream<Item = Result<Bytes, E>> + Unpin) {
    let mut bytes = 0;
    while bytes < MAX_DISCARD_BYTES
        && let Some(Ok(chunk)) = body.next().await
    {
        bytes += chunk.len();
    }
}

#[cfg(test)]
mod tests;
