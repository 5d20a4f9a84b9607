//! Compresses `/metrics` for scrapers that accept gzip.
use std::io::Write as _;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::{HeaderMap, HeaderValue, Response, header};

/// Compresses the body if the request's `Accept-Encoding` allows it.
pub(super) fn negotiate(request: &HeaderMap, response: &mut Response<Bytes>) {
    let values = request.get_all(header::ACCEPT_ENCODING).iter();
    let mut codings = values
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','));
    if !codings.any(allows_gzip) {
        return;
    }
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    if let Ok(body) = encoder
        .write_all(response.body())
        .and_then(|()| encoder.finish())
    {
        *response.body_mut() = body.into();
        response
            .headers_mut()
            .insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
}

fn allows_gzip(coding: &str) -> bool {
    let (name, weight) = coding.split_once(';').unwrap_or((coding, "q=1"));
    let weight = weight
        .trim()
        .strip_prefix("q=")
        .and_then(|q| q.parse::<f32>().ok());
    name.trim() == "gzip" && weight.is_some_and(|q| q > 0.0)
}
