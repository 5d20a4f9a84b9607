//! Redirects a path with empty or dot segments to its canonical form, as Go's `http.ServeMux` does.
use http::{Method, Request, StatusCode};

const HTML: &str = "text/html; charset=utf-8";

/// The parts of a redirect response.
pub(super) struct Redirect {
    pub(super) location: String,
    /// Empty if the response has no content type.
    pub(super) content_type: &'static str,
    pub(super) body: String,
}

impl Redirect {
    /// Redirects to the canonical path. Returns `None` if the request already uses it.
    pub(super) fn canonical<B>(request: &Request<B>, status: StatusCode) -> Option<Self> {
        let path = request.uri().path();
        if !path.contains("//") && !path.contains("/.") {
            return None;
        }
        let clean = clean_path(path);
        (clean != path).then(|| Self::to(&clean, request, status))
    }

    /// Redirects to `path` and keeps the query.
    pub(super) fn to<B>(path: &str, request: &Request<B>, status: StatusCode) -> Self {
        // Browsers would treat `/\host` as a link to another site.
        let path = path.replace('\\', "%5C");
        let location = match request.uri().query() {
            Some(query) => format!("{path}?{query}"),
            None => path,
        };
        let reason = status.canonical_reason().unwrap_or_default();
        let (content_type, body) = match *request.method() {
            Method::GET => (
                HTML,
                format!("<a href=\"{}\">{reason}</a>.\n\n", escape(&location)),
            ),
            Method::HEAD => (HTML, String::new()),
            _ => ("", String::new()),
        };
        Self {
            location,
            content_type,
            body,
        }
    }
}

/// The path from the root, each directory named once. A slash at its end stays.
fn clean_path(path: &str) -> String {
    let mut names: Vec<&str> = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()),
            _ => names.push(name),
        }
    }
    let mut clean = names
        .iter()
        .fold(String::new(), |path, name| path + "/" + name);
    if path.ends_with('/') || clean.is_empty() {
        clean.push('/');
    }
    clean
}

fn escape(url: &str) -> String {
    let escapes = [
        ("&", "&amp;"),
        ("<", "&lt;"),
        (">", "&gt;"),
        ("\"", "&#34;"),
        ("'", "&#39;"),
    ];
    let escaped = |url: String, (from, to): (&str, &str)| url.replace(from, to);
    escapes.into_iter().fold(url.to_owned(), escaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clean_paths_stay_and_others_are_sent_there() {
        for (path, clean) in [
            ("/v2/keys", "/v2/keys"),
            ("/v2/keys/", "/v2/keys/"),
            ("/v2/keys//a", "/v2/keys/a"),
            ("//v2/./keys/a/../b//", "/v2/keys/b/"),
            ("/v2/..", "/"),
        ] {
            assert_eq!(clean_path(path), clean);
        }
    }

    #[test]
    fn a_link_holds_no_html() {
        assert_eq!(escape("/a?b=1&c='\"<>"), "/a?b=1&amp;c=&#39;&#34;&lt;&gt;");
    }
}
