//! An embedded member for each test.
use tempfile::TempDir;
use varve_client::{Client, Config};
use varve_server::ServerBuilder;

/// A member with an empty store and a read-write console.
pub(crate) struct Server {
    _member: varve_server::Server,
    _logs: Option<TempDir>,
    pub(crate) address: String,
}

impl Server {
    /// Starts a member that considers no request slow, so that its pages do not depend on the machine's load.
    pub(crate) async fn start() -> Self {
        let builder = varve_server::Server::builder().flag("warning-unary-request-duration", "1h");
        Self::launch(builder, None).await
    }

    /// Starts a member that has an audit log and considers every request slow.
    pub(crate) async fn start_audited() -> Self {
        let logs = tempfile::tempdir().unwrap();
        let builder = varve_server::Server::builder()
            .flag("audit-log", logs.path().join("audit.log").display())
            .flag("warning-unary-request-duration", "1us");
        Self::launch(builder, Some(logs)).await
    }

    async fn launch(builder: ServerBuilder, logs: Option<TempDir>) -> Self {
        let member = builder
            .temporary()
            .flag("console", "write")
            .flag("bcrypt-cost", 4)
            .start()
            .unwrap();
        member.ready().await.unwrap();
        Self {
            address: member.client_url().address().to_owned(),
            _member: member,
            _logs: logs,
        }
    }

    pub(crate) fn client(&self) -> Client {
        Client::new(&Config::new([&self.address])).unwrap()
    }

    /// A client that logs in with the password `pw`.
    pub(crate) fn client_as(&self, user: &str) -> Client {
        let config = Config {
            user: Some((user.to_owned(), "pw".to_owned())),
            ..Config::new([&self.address])
        };
        Client::new(&config).unwrap()
    }

    /// A page of its console.
    pub(crate) fn page(&self, page: &str) -> String {
        format!("http://{}/console/{page}", self.address)
    }
}
