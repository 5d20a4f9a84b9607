//! Proves that a request comes from a certain member, with or without peer TLS.
//!
//! The IDs in a request prove nothing, because `/members` publishes them. Raft sends data to a member's registered peer
//! URLs, so the process that listens there is the member. It adds a random ticket to its request, and the recipient asks
//! at those URLs whether the ticket is theirs (`/varve/vouch`).
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Request};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The header with the sender's ticket for this request.
pub(crate) const TICKET: &str = "x-varve-ticket";

/// The body of `/varve/vouch`. The response is whether the recipient has a request in flight with this route and ticket.
/// A starting member responds too.
#[derive(Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) route: String,
    pub(crate) ticket: String,
}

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

impl Ticket {
    /// What the recipient of a request to `route` would ask about.
    pub(crate) fn claim(&self, route: &str) -> Claim {
        Claim {
            route: route.to_owned(),
            ticket: self.secret.clone(),
        }
    }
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
        request.headers_mut().insert(TICKET, header);
        let route = request.uri().path().to_owned();
        self.0.lock().insert(secret.clone(), route);
        Ticket {
            tickets: self.clone(),
            secret,
        }
    }

    /// The response to `/varve/vouch`.
    pub(crate) fn vouch(&self, claim: &Claim) -> bool {
        self.0.lock().get(&claim.ticket) == Some(&claim.route)
    }
}
