//! Requests over HTTP/2 that are not gRPC, as hyper gives those of HTTP/1, and their answers.

use bytes::Bytes;
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, Version, header, response};
use http_body::Body;
use varve_wire::Head;
use varve_wire::hpack::Block;

use crate::body::HttpBody;

/// Stands for what a client dialled if no URL could hold it. Nobody is known by this name.
const NO_AUTHORITY: &str = "invalid";

/// The request with this head; `None` if its method or path are none that HTTP knows.
pub(super) fn request(head: &Head, body: HttpBody) -> Option<Request<HttpBody>> {
    let mut request = Request::new(body);
    *request.version_mut() = Version::HTTP_2;
    *request.method_mut() = Method::from_bytes(head.method()).ok()?;
    *request.uri_mut() = uri(head)?;
    let headers = request.headers_mut();
    for field in head.fields() {
        let name = HeaderName::from_bytes(&field.name).ok()?;
        let value = HeaderValue::from_maybe_shared(field.value.clone()).ok()?;
        headers.append(name, value);
    }
    Some(request)
}

fn uri(head: &Head) -> Option<Uri> {
    let path = PathAndQuery::try_from(head.path()).ok()?;
    let Some(authority) = head.authority() else {
        return Some(path.into());
    };
    let mut parts = http::uri::Parts::default();
    let authority = Authority::try_from(authority);
    parts.authority = Some(authority.unwrap_or(Authority::from_static(NO_AUTHORITY)));
    parts.scheme = Some(Scheme::try_from(head.scheme()).unwrap_or(Scheme::HTTP));
    parts.path_and_query = Some(path);
    Uri::from_parts(parts).ok()
}

/// The head of an answer.
pub(super) fn response(parts: &response::Parts, body: &HttpBody) -> Block {
    let mut block = with_all(Block::response(parts.status.as_u16()), &parts.headers);
    if let Some(length) = body.size_hint().exact()
        && !parts.headers.contains_key(header::CONTENT_LENGTH)
    {
        block = block.with("content-length", length.to_string());
    }
    block
}

/// The fields behind the data of an answer.
pub(super) fn trailers(trailers: &HeaderMap) -> Block {
    with_all(Block::trailers(), trailers)
}

fn with_all(mut block: Block, headers: &HeaderMap) -> Block {
    // These speak of a connection, which here is not the answer's own.
    let hop = [
        header::CONNECTION,
        header::UPGRADE,
        header::TRANSFER_ENCODING,
    ];
    for (name, value) in headers {
        if !hop.contains(name) {
            block = block.with(name.as_str(), value);
        }
    }
    block
}

/// What is left of a body's frame.
pub(super) fn data(frame: http_body::Frame<Bytes>) -> Result<Bytes, HeaderMap> {
    frame
        .into_data()
        .map_err(|frame| frame.into_trailers().unwrap_or_default())
}
