//! Decides whether the caller of a peer route is the member that it claims to be.
use std::path::Path;

use http::{Request, Response, StatusCode};
use varve_rpc::{HttpBody, Peer};
use varve_tls::read_certificates;

use super::{PeerHttp, text};
use crate::config::Config;
use crate::peers::proof::Proof;
use crate::peers::tickets::{Claim, TICKET};

pub(super) struct Caller {
    pub(super) claim: Claim,
    is_secure: bool,
}

impl Caller {
    pub(super) fn of(request: &Request<HttpBody>, peer: &Peer) -> Self {
        let ticket = request.headers().get(TICKET);
        let ticket = ticket.and_then(|ticket| ticket.to_str().ok());
        Self {
            claim: Claim {
                route: request.uri().path().to_owned(),
                ticket: ticket.unwrap_or_default().to_owned(),
            },
            is_secure: peer.secure,
        }
    }

    /// Whether it has presented a certificate that only a member has.
    pub(super) fn is_certified(&self, config: &Config) -> bool {
        self.is_secure && admits_only_members(config)
    }
}

/// Whether the peer TLS settings require a certificate, and reject those of clients.
fn admits_only_members(config: &Config) -> bool {
    let Some(peer) = &config.peer_tls else {
        return false;
    };
    let Some(peer_ca) = &peer.trusted_ca else {
        return false;
    };
    let clients = config.client_tls.as_ref();
    let client_ca = clients.and_then(|client| client.trusted_ca.as_ref());
    !peer.allowed_cns.is_empty()
        || !peer.allowed_hostnames.is_empty()
        || client_ca.is_none_or(|client_ca| are_disjoint(peer_ca, client_ca))
}

/// Reads both CA bundles each time, because the listeners reload them.
fn are_disjoint(a: &Path, b: &Path) -> bool {
    let (Ok(a), Ok(b)) = (read_certificates(a), read_certificates(b)) else {
        return false;
    };
    a.iter()
        .all(|a| b.iter().all(|b| a.public_key_der() != b.public_key_der()))
}

impl PeerHttp {
    /// Asks the member `id` whether it is the caller.
    pub(super) async fn verify(&self, caller: &Caller, id: u64) -> Proof {
        let core = &self.core;
        let member = core.cluster().read().member(id).cloned();
        let urls = member.map_or_default(|member| member.peer_urls);
        let (cluster_id, timeout) = (core.header().cluster_id, core.config().request_timeout());
        core.peer_client()
            .verify(&urls, cluster_id, &caller.claim, timeout)
            .await
    }
}

/// The response to a caller that is not proven to be the member `id`.
pub(super) fn unproven(id: u64, proof: Proof) -> Response<HttpBody> {
    let reason = match proof {
        Proof::OlderStarting(_) => format!(
            "member {id:x} runs Varve 0.5 or older, which cannot prove that it sent this request; upgrade that member"
        ),
        _ => format!(
            "the caller is not reachable at the peer URLs of member {id:x}; if it is a copy of that member, stop it"
        ),
    };
    text(StatusCode::FORBIDDEN, &reason)
}
