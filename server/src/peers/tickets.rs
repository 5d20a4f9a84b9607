//! Proves that a request comes from a certain member, with or without peer TLS.
//!
//! The IDs in a request prove nothing, because `/members` publishes them. Raft sends data to a member's registered peer
//! URLs, so the process that listens there is the member. It adds a random ticket to its request, and the recipient asks
//! at those URLs whether the ticket is theirs ([`routes::VOUCH`]).
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::{HeaderValue, Request, StatusCode};
use parking_lot::Mutex;

use super::client::{Answer, PeerClient};
use super::routes::{self, Claim, Early};

/// The tickets of this process's in-flight requests, with their routes. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Tickets(Arc<Mutex<BTreeMap<String, String>>>);

impl std::fmt::Debug for Tickets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tickets").finish_non_exhaustive()
    }
}

/// Valid until it is dropped.
#[must_use]
pub(crate) struct Ticket {
    tickets: Tickets,
    secret: String,
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.tickets.0.lock().remove(&self.secret);
    }
}

impl Tickets {
    /// Adds a ticket to `request`. It is valid only for that route, so the recipient cannot use it to call another.
    pub(crate) fn attach(&self, request: &mut Request<Bytes>) -> Ticket {
        let mut random = [0; 16];
        aws_lc_rs::rand::fill(&mut random).expect("AWS-LC aborts if it has no entropy");
        let secret = format!("{:032x}", u128::from_le_bytes(random));
        let header = HeaderValue::from_str(&secret).expect("hexadecimal digits are a valid header");
        request.headers_mut().insert(routes::TICKET, header);
        let route = request.uri().path().to_owned();
        self.0.lock().insert(secret.clone(), route);
        Ticket {
            tickets: self.clone(),
            secret,
        }
    }

    /// The response to [`routes::VOUCH`].
    pub(crate) fn vouch(&self, claim: &Claim) -> bool {
        self.0.lock().get(&claim.ticket) == Some(&claim.route)
    }
}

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
