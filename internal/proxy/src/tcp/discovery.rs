//! Finds and verifies the endpoints that DNS SRV records list.
use std::time::Duration;

use varve_rpc::DialDeadline;
use varve_rpc::dns::{self, Target};
use varve_tls::TlsFiles;

/// Timeout for the handshakes with a discovered member, after its name is resolved.
const HANDSHAKE: Duration = Duration::from_secs(5);

/// The members that SRV records name; none without a domain. Unless `insecure`, only those that speak TLS with a
/// certificate for the domain or for themselves.
pub async fn discovered(
    domain: &str,
    suffix: &str,
    insecure: bool,
    trusted_ca: &str,
) -> Result<Vec<(bool, Target)>, String> {
    if domain.is_empty() {
        return Ok(Vec::new());
    }
    let found = dns::clients(domain, suffix).await?;
    let addresses: Vec<String> = found.iter().map(|(_, target)| target.address()).collect();
    tracing::info!(
        srv_server = domain,
        endpoints = addresses.join(","),
        "discovered cluster from SRV"
    );
    if insecure {
        return Ok(found);
    }
    let mut valid = Vec::new();
    for (is_secure, target) in found {
        let address = target.address();
        match validate(is_secure, &target, domain, trusted_ca).await {
            Ok(()) => valid.push((is_secure, target)),
            Err(error) => {
                tracing::warn!(
                    srv_server = domain,
                    endpoint = address,
                    error,
                    "failed to validate discovered endpoint"
                );
            }
        }
    }
    Ok(valid)
}

async fn validate(
    is_secure: bool,
    target: &Target,
    domain: &str,
    trusted_ca: &str,
) -> Result<(), String> {
    if !is_secure {
        return Err(
            "the endpoint does not use TLS; set --insecure-discovery to allow it".to_owned(),
        );
    }
    let files = TlsFiles {
        trusted_ca: (!trusted_ca.is_empty()).then(|| trusted_ca.into()),
        ..TlsFiles::default()
    };
    let tls = files.client().map_err(|error| error.to_string())?;
    let tls = tls.with_protocols(&["h2"]);
    let addresses = varve_rpc::resolve(&target.host, target.port).await;
    let addresses = addresses.map_err(|error| error.to_string())?;
    let mut last = Ok(());
    for name in [domain, &target.host] {
        let handshake = async {
            let deadline = DialDeadline::after(Some(HANDSHAKE));
            let connecting = varve_rpc::connect_tcp(addresses.as_slice(), None);
            let stream = deadline.limit("the TCP handshake", connecting).await?;
            deadline
                .limit("the TLS handshake", tls.verify_server(name, stream))
                .await
        };
        last = match handshake.await {
            Ok(()) => return Ok(()),
            Err(error) => Err(error.to_string()),
        };
    }
    last
}
