//! Asks a member whether a request with a [ticket](super::tickets) is its own.
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::StatusCode;

use super::client::{Answer, PeerClient};
use super::routes::{self, Early};
use super::tickets::Claim;

/// What the process at a member's peer URLs reports about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// It sent the request.
    Vouched,
    /// It is Varve 0.5 or older, which has no tickets, and is starting.
    OlderStarting(Early),
    /// It is running, and lacks the route.
    OlderRunning,
    /// It did not send the request, or did not respond.
    None,
}

impl Proof {
    fn of(response: &Answer) -> Self {
        match response.status {
            StatusCode::OK if response.body == "true" => Self::Vouched,
            StatusCode::NOT_FOUND => Self::OlderRunning,
            _ if response.text() == routes::IS_STARTING => {
                Early::of(response).map_or(Self::None, Self::OlderStarting)
            }
            _ => Self::None,
        }
    }
}

impl PeerClient {
    /// Asks the process at `urls` whether it has sent a request. The URLs must not be the sender's choice.
    pub(crate) async fn verify(
        &self,
        urls: &[String],
        cluster_id: u64,
        claim: &Claim,
        timeout: Duration,
    ) -> Proof {
        let ask = async |url: &String| {
            let (head, body) = routes::request(routes::VOUCH, cluster_id, claim).into_parts();
            let content = (head.headers, body);
            let response = self.ask(head.method, url, routes::VOUCH, content, timeout);
            response.await.map_or(Proof::None, |it| Proof::of(&it))
        };
        let mut responses: FuturesUnordered<_> = urls.iter().map(ask).collect();
        while let Some(proof) = responses.next().await {
            if proof != Proof::None {
                return proof;
            }
        }
        Proof::None
    }
}
