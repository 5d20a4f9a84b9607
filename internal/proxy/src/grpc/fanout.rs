//! Requests that go to all members at once.
//!
//! They use separate connections, because waiting calls, such as locks, may hold every stream that a member allows on
//! the shared one. One more attempt uses the shared client: it follows changes of the endpoints, and its connections
//! still work when new ones fail, for example after a certificate expires.
use std::collections::HashMap;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use varve_client::Client;

/// A client for each of the current endpoints. They connect on first use, and require a leader.
#[derive(Debug)]
pub(super) struct Fanout {
    cluster: Client,
    members: Mutex<HashMap<String, Client>>,
}

impl Fanout {
    pub(super) fn new(cluster: Client) -> Self {
        Self {
            cluster: cluster.requiring_leader(),
            members: Mutex::default(),
        }
    }

    /// Runs an attempt for every member and for the shared client. Returns the first outcome, or `None` if all fail.
    pub(super) async fn first<T, F>(&self, attempt: impl Fn(Client) -> F) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = Option<T>> + Send + 'static,
    {
        let clients = self.members().into_iter().chain([self.cluster.clone()]);
        let mut attempts: JoinSet<_> = clients.map(attempt).collect();
        while let Some(joined) = attempts.join_next().await {
            if let Ok(Some(outcome)) = joined {
                return Some(outcome);
            }
        }
        None
    }

    fn members(&self) -> Vec<Client> {
        let mut members = self.members.lock();
        let mut known = std::mem::take(&mut *members);
        for endpoint in self.cluster.endpoints() {
            let member = known.remove(&endpoint);
            // The endpoint is in use, so it is valid.
            if let Some(member) = member.or_else(|| self.cluster.at(&endpoint).ok()) {
                members.entry(endpoint).or_insert(member);
            }
        }
        members.values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;
    use varve_client::Config;

    use super::*;

    #[tokio::test]
    async fn an_attempt_shares_the_proxys_endpoints_and_connections() {
        let cluster = Client::new(&Config::new(["unix://old"])).unwrap();
        let fanout = Fanout::new(cluster.clone());
        let new = ["unix://new".to_owned()];
        let outcome = fanout.first(|client| {
            cluster.set_endpoints(&new).unwrap();
            std::future::ready((client.endpoints() == new).then_some(()))
        });
        assert_eq!(outcome.await, Some(()));
    }

    #[tokio::test]
    async fn an_endpoint_without_a_scheme_uses_tls_if_the_first_one_does() {
        const TLS_HANDSHAKE: u8 = 0x16;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let cluster = Client::new(&Config::new([format!("https://{address}")])).unwrap();
        let fanout = Fanout::new(cluster.clone());
        cluster.set_endpoints(&[address]).unwrap();
        let member = fanout.members().remove(0);
        let first_byte = async { listener.accept().await?.0.read_u8().await };
        tokio::select! {
            biased;
            byte = first_byte => assert_eq!(byte.unwrap(), TLS_HANDSHAKE),
            outcome = member.connect() => panic!("{outcome:?}"),
        }
    }
}
