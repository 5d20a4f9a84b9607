//! What a server tells beside the v3 API.
use std::pin::Pin;
use std::time::{Duration, SystemTime};

/// A future that a [`Source`] returns.
pub type Told<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Where a console learns what no call of the v3 API tells.
pub trait Source: Send + Sync + 'static {
    /// The server's metrics in Prometheus' text form, or why there are none.
    fn metrics(&self) -> Told<'_, Result<String, String>>;

    /// The last slow requests, the newest first. `None` from a server that keeps no record of them.
    fn slow_requests(&self) -> Option<Vec<SlowRequest>>;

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

    /// Like [`Source::report`], from another member. `url` is a client URL from the member list. The default returns
    /// status 501.
    fn member_report<'a>(
        &'a self,
        url: &'a str,
        path: &'a str,
        token: Option<&'a str>,
    ) -> Told<'a, Result<String, (u16, String)>> {
        let _ = token;
        Box::pin(async move { Err((501, format!("this console cannot query {url}{path}"))) })
    }

    /// Whether the console reaches its member over TLS, and must therefore avoid other members' plaintext URLs.
    fn requires_tls(&self) -> bool {
        false
    }
}

/// A request that took longer than it should.
#[derive(Clone, Debug)]
pub struct SlowRequest {
    /// When it was answered.
    pub at: SystemTime,
    /// The method's name, such as `Range`.
    pub method: &'static str,
    /// How long it took.
    pub took: Duration,
    /// Size of the request.
    pub request_bytes: usize,
    /// Size of the answer; 0 if it failed.
    pub response_bytes: usize,
    /// Who asked, where that is known.
    pub client: Option<String>,
}
