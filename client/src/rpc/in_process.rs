//! The way to a server in the same process, without a socket.
use std::fmt;
use std::sync::Arc;

use tokio::io::DuplexStream;

/// A connector for a server in the same process, addressed as `in-process://`.
///
/// ```
/// use varve_client::{Client, Config, InProcess};
///
/// # fn example() -> Result<Client, varve_client::Error> {
/// let server = InProcess::new(|| {
///     let (near, far) = tokio::io::duplex(64 << 10);
///     // Have the server serve `far` like any connection.
///     drop(far);
///     near
/// });
/// Client::new(&Config {
///     in_process: Some(server),
///     ..Config::new([InProcess::ENDPOINT])
/// })
/// # }
/// # assert!(example().is_ok());
/// ```
#[derive(Clone)]
pub struct InProcess(Arc<dyn Fn() -> DuplexStream + Send + Sync>);

impl InProcess {
    /// The endpoint that selects the in-process server.
    pub const ENDPOINT: &str = "in-process://";

    /// `connect` returns the client's end of a new connection. It is called within a tokio runtime whenever a
    /// connection is needed.
    pub fn new(connect: impl Fn() -> DuplexStream + Send + Sync + 'static) -> Self {
        Self(Arc::new(connect))
    }

    pub(crate) fn connect(&self) -> DuplexStream {
        (self.0)()
    }
}

impl fmt::Debug for InProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("InProcess").finish_non_exhaustive()
    }
}
