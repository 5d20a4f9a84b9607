//! HTTP clients with this member's credentials. The certificate checks report files that fail to load.
use std::time::Duration;

use varve_raftnode::membership::Cluster;
use varve_raftnode::transport::PeerTimings;
use varve_tls::TlsFiles;

use crate::config::Config;
use crate::member::remote::parse_cluster;
use crate::peers::client::PeerClient;

pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn as_peer(config: &Config) -> Option<PeerClient> {
    with_files(config, config.peer_tls.as_ref(), config.peer_auto_tls)
}

pub(super) fn as_client(config: &Config) -> Option<PeerClient> {
    with_files(config, config.client_tls.as_ref(), config.auto_tls)
}

/// The member list from the first of these peer URLs that responds.
pub(super) async fn fetch(client: &PeerClient, urls: &[String]) -> Result<Cluster, String> {
    let mut errors = Vec::new();
    for url in urls {
        let response = client.get(url, "/members", TIMEOUT).await;
        match response.and_then(|response| parse_cluster(url, &response)) {
            Ok(cluster) => return Ok(cluster),
            Err(error) => errors.push(error.to_string()),
        }
    }
    Err(format!(
        "is down or rejected the connection: {}",
        errors.join("; ")
    ))
}

fn with_files(config: &Config, files: Option<&TlsFiles>, is_auto: bool) -> Option<PeerClient> {
    let files = files.cloned().unwrap_or_else(|| TlsFiles {
        skip_server_verification: is_auto,
        ..config.tls_limits.clone()
    });
    let client = varve_raftnode::transport::PeerClient::new(
        Some(files.client().ok()?),
        PeerTimings::new(config.election_timeout),
    );
    Some(PeerClient::new(
        client.from_address(config.member_local_address),
    ))
}
