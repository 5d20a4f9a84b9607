//! An embedded member for each test.
use varve_client::{Client, Config};

/// A member with an empty store and a read-write console.
pub(crate) struct Server {
    _member: varve_server::Server,
    pub(crate) address: String,
}

impl Server {
    pub(crate) async fn start() -> Self {
        let member = varve_server::Server::builder()
            .temporary()
            .flag("console", "write")
            .flag("bcrypt-cost", 4)
            .start()
            .unwrap();
        member.ready().await.unwrap();
        Self {
            address: member.client_url().address().to_owned(),
            _member: member,
        }
    }

    pub(crate) fn client(&self) -> Client {
        Client::new(&Config::new([&self.address])).unwrap()
    }

    /// A page of its console.
    pub(crate) fn page(&self, page: &str) -> String {
        format!("http://{}/console/{page}", self.address)
    }
}
