//! The permission to send credentials to a URL.
use varve_client::{Client, Error};

/// A URL that may receive the user's password or token: an endpoint, or one that has passed `Survey::admit`.
///
/// The `clippy.toml` of `varvectl` and the console forbids the other ways to point a client at a URL.
#[derive(Clone, Debug)]
pub struct Route {
    url: String,
    is_confirmed: bool,
}

impl Route {
    pub(crate) fn endpoint(url: &str) -> Self {
        Self::admitted(url, true)
    }

    pub(crate) fn admitted(url: &str, is_confirmed: bool) -> Self {
        Self {
            url: url.to_owned(),
            is_confirmed,
        }
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    /// Whether it is known not to lead to a clone of the endpoints' cluster.
    pub fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// A client for this URL that has the credentials of `client`. Fails as [`Client::at`] does.
    pub fn client(&self, client: &Client) -> Result<Client, Error> {
        client.at(&self.url)
    }
}
