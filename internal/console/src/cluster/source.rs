//! What a server tells beside the v3 API.
use std::pin::Pin;

use varve_survey::Reply;

/// A future that a [`Source`] returns.
pub type Told<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Where a console learns what no call of the v3 API tells.
pub trait Source: Send + Sync + 'static {
    /// The server's metrics in Prometheus' text form, or why there are none.
    fn metrics(&self) -> Told<'_, Result<String, String>>;

    /// Fetches one of the member's [reports](varve_diagnosis::reports).
    ///
    /// `path` includes the query, such as `/varve/space?prefix=%2Fa`. `token` is the signed-in user's auth token, which
    /// the server must check. Returns the JSON body, or an HTTP status and a reason. The default returns status 404, for
    /// a server without reports.
    fn report<'a>(
        &'a self,
        path: &'a str,
        token: Option<&'a str>,
    ) -> Told<'a, Result<String, (u16, String)>> {
        let _ = token;
        Box::pin(async move { Err((404, format!("{path} is not available"))) })
    }

    /// Like [`Source::report`], from another member. `url` must come from a
    /// [`Route`](varve_survey::Route). Status 502 means that there was no response. The default returns status 501.
    fn member_report<'a>(
        &'a self,
        url: &'a str,
        path: &'a str,
        token: Option<&'a str>,
    ) -> Told<'a, Result<String, (u16, String)>> {
        let _ = token;
        Box::pin(async move { Err((501, format!("this console cannot query {url}{path}"))) })
    }

    /// Gets `path` from `url` without a token, to identify the server before it is sent one. Returns the response whatever
    /// its status, or `None` if there is none. The console never shows its body.
    fn probe<'a>(&'a self, url: &'a str, path: &'a str) -> Told<'a, Option<Reply>>;

    /// Endpoints that may lead to other members, such as forwarded ports.
    fn endpoints(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether the console reaches its member over TLS, and must therefore avoid other members' plaintext URLs.
    fn requires_tls(&self) -> bool {
        false
    }
}
