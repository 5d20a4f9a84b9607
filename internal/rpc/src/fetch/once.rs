//! A single request on a new connection, for callers that need the server's current certificates.
use std::io;
use std::path::PathBuf;

use bytes::Bytes;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt as _, Empty};
use hyper::client::conn::http1;
use varve_tls::ClientTls;

use super::connector::Connector;

const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// The reason why [`send_once`] failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FetchError {
    /// The connection or its TLS handshake failed.
    #[error(transparent)]
    Connect(#[from] io::Error),
    /// The server did not send a valid HTTP/1 response.
    #[error("{}", crate::with_causes(.0))]
    Protocol(#[from] hyper::Error),
    /// The response body is too large.
    #[error("the response exceeds {} MiB", MAX_RESPONSE_BYTES >> 20)]
    TooLarge,
}

/// Sends `request` to `origin`, through `unix_socket` if there is one. Does not follow redirects.
///
/// Also returns the server's certificate chain in DER, leaf first, which is empty without TLS.
pub async fn send_once(
    origin: Uri,
    unix_socket: Option<PathBuf>,
    tls: ClientTls,
    request: Request<()>,
) -> Result<(Response<Vec<u8>>, Vec<Vec<u8>>), FetchError> {
    let mut stream = Connector::direct(tls, unix_socket).connect(origin).await?;
    let certificates = std::mem::take(&mut stream.certificates);
    let (mut sender, connection) = http1::handshake(stream).await?;
    // The task exits when `sender` is dropped, and reports its errors through it.
    drop(tokio::spawn(connection));
    let request = request.map(|()| Empty::<Bytes>::new());
    let (head, mut frames) = sender.send_request(request).await?.into_parts();
    let mut body = Vec::new();
    while let Some(frame) = frames.frame().await {
        body.extend_from_slice(&frame?.into_data().unwrap_or_default());
        if body.len() > MAX_RESPONSE_BYTES {
            return Err(FetchError::TooLarge);
        }
    }
    Ok((Response::from_parts(head, body), certificates))
}
