//! The files that pages load: one style sheet, one script, one picture.
use http::header::{CACHE_CONTROL, HeaderValue};
use http::{Response, StatusCode};

use super::answer::{Body, whole};

/// Part of the files' links, so that a browser keeps them until there are others.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The file of this name.
pub(crate) fn find(name: &str) -> Option<Response<Body>> {
    let (content_type, text) = match name {
        "style.css" => (
            "text/css; charset=utf-8",
            include_str!("../../assets/style.css"),
        ),
        "script.js" => (
            "text/javascript; charset=utf-8",
            include_str!("../../assets/script.js"),
        ),
        "icon.svg" => ("image/svg+xml", include_str!("../../assets/icon.svg")),
        _ => return None,
    };
    let mut answer = whole(StatusCode::OK, content_type, text);
    let lasts = HeaderValue::from_static("private, max-age=3600");
    answer.headers_mut().insert(CACHE_CONTROL, lasts);
    Some(answer)
}
