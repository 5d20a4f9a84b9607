//! Treats request paths as Go's `http.ServeMux` does: decodes them and redirects non-canonical ones.
use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode, Uri, header};
use percent_encoding::percent_decode_str;

use crate::config::CompatVersion;
use crate::listen::redirect::Redirect;

/// Decodes percent escapes if the result could be one of the fixed routes.
pub(super) fn decoded(uri: &Uri) -> Option<Uri> {
    if !uri.path().contains('%') {
        return None;
    }
    let path = percent_decode_str(uri.path()).decode_utf8().ok()?;
    if !path
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"/_-".contains(&byte))
    {
        return None;
    }
    let target = uri
        .query()
        .map_or_else(|| path.to_string(), |query| format!("{path}?{query}"));
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(target.parse().ok()?);
    Uri::from_parts(parts).ok()
}

/// Redirects a non-canonical path. `is_subtree` means that the path lacks only its trailing slash.
pub(super) fn redirect<B>(
    request: &Request<B>,
    is_subtree: bool,
    compat: CompatVersion,
) -> Option<Response<Bytes>> {
    // The status depends on the Go version that the etcd release is built with.
    let status = if compat >= CompatVersion::V36 {
        StatusCode::TEMPORARY_REDIRECT
    } else {
        StatusCode::MOVED_PERMANENTLY
    };
    let redirect = if is_subtree {
        Redirect::to(&format!("{}/", request.uri().path()), request, status)
    } else {
        Redirect::canonical(request, status)?
    };
    let mut response = match redirect.content_type {
        "" => super::response::empty(status),
        content_type => super::response::body(status, content_type, redirect.body.into()),
    };
    let location = HeaderValue::try_from(redirect.location).ok()?;
    response.headers_mut().insert(header::LOCATION, location);
    Some(response)
}
