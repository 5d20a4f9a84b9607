//! Recognizes the requests of web pages, which reach every address that their visitor's machine can reach.
use http::{HeaderMap, header};

/// Whether a browser sent this request to a plaintext URL outside `localhost`, as it does after DNS rebinding.
///
/// Such a GET has no `Origin`. A page can neither remove `Accept-Language` nor add `Sec-Fetch-Mode`, which browsers
/// send only to trustworthy URLs. Node's `fetch` sends both, and other libraries send neither.
pub(super) fn may_be_rebound(headers: &HeaderMap) -> bool {
    headers.contains_key(header::ACCEPT_LANGUAGE) && !headers.contains_key("sec-fetch-mode")
}

/// Whether a page could have sent this request and be able to change data or read the response.
pub(super) fn is_from_page(headers: &HeaderMap) -> bool {
    headers.contains_key(header::ORIGIN) || may_be_rebound(headers)
}
