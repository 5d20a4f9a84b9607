//! Requests that go to all members at once.
//!
//! They use separate connections, because waiting calls, such as locks, may hold every stream that a member allows on
//! the shared one.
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

    /// Runs an attempt for every member, and returns the first outcome, or `None` if all attempts fail.
    pub(super) async fn first<T, F>(&self, attempt: impl Fn(Client) -> F) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = Option<T>> + Send + 'static,
    {
        let mut attempts: JoinSet<_> = self.members().into_iter().map(attempt).collect();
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
