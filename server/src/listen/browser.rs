//! Recognizes the requests of web pages, which reach every address that their visitor's machine can reach.
use http::{HeaderMap, Method, Request, header};

/// Whether this may be a page's GET after DNS rebinding. Browsers add `Origin` to every other request.
///
/// A page can neither remove `Accept-Language` nor add `Sec-Fetch-Mode`, which browsers send only to URLs that cannot be
/// rebound. It can change the value, so the `*` of Node's and Deno's `fetch` is no exception.
pub(super) fn may_be_rebound<B>(request: &Request<B>) -> bool {
    let headers = request.headers();
    matches!(*request.method(), Method::GET | Method::HEAD)
        && !headers.contains_key(header::UPGRADE)
        && headers.contains_key(header::ACCEPT_LANGUAGE)
        && !headers.contains_key("sec-fetch-mode")
}

/// Whether a program other than a browser opens a WebSocket. A page can change no header of that request.
pub(super) fn is_library_websocket(headers: &HeaderMap) -> bool {
    let agent = headers.get(header::USER_AGENT);
    headers.contains_key(header::UPGRADE)
        && !agent.is_some_and(|it| it.as_bytes().starts_with(b"Mozilla/"))
}

/// Whether a page could have sent this request and be able to change data or read the response.
pub(super) fn is_from_page<B>(request: &Request<B>) -> bool {
    request.headers().contains_key(header::ORIGIN) || may_be_rebound(request)
}
