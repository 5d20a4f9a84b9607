//! The members of a cluster from the SRV records of a domain.
//!
//! Records name hosts, not members: a member knows itself by the address that it advertises, the others get numbers.
//! Source: `GetCluster` in etcd's `client/pkg/srv/srv.go`.
use std::net::SocketAddr;

use varve_rpc::dns::{self, Target};

use crate::config::{Config, InitialCluster, Scheme, Url};

const SERVICE: &str = "etcd-server";

/// What the records say.
///
/// # Errors
/// A sentence for the operator.
pub(super) async fn members(
    config: &Config,
    domain: &str,
    suffix: &str,
) -> Result<InitialCluster, String> {
    let mut advertised = Vec::new();
    for url in &config.initial_advertise_peer_urls {
        let resolved = resolve(url.host(), url.port()).await;
        advertised.push((resolved?, url));
    }
    let mut found = Vec::new();
    let mut errors = Vec::new();
    for (is_secure, scheme) in [(true, "https"), (false, "http")] {
        let service = dns::service(SERVICE, is_secure, suffix);
        match dns::lookup(&service, domain).await {
            Ok(targets) => {
                for target in targets {
                    match own(&target, is_secure, &advertised).await {
                        Ok(is_own) => found.push((scheme, target, is_own)),
                        Err(error) => errors.push(error),
                    }
                }
            }
            Err(error) => {
                errors.push(format!(
                    "error querying DNS SRV records for _{service} {error}"
                ));
            }
        }
    }
    if found.is_empty() {
        return Err(errors.join("; "));
    }
    for error in errors {
        tracing::warn!(
            discovery_srv = domain,
            error,
            "ignored unusable SRV records"
        );
    }
    let text = named(&config.name, &found);
    tracing::info!(
        discovery_srv = domain,
        initial_cluster = text,
        "got bootstrap from DNS"
    );
    let cluster = InitialCluster::parse(&text)?;
    if cluster.urls(&config.name).is_none() {
        let name = &config.name;
        return Err(format!(
            "cannot find local etcd member {name:?} in SRV records"
        ));
    }
    Ok(cluster)
}

/// `name=url,..`: the own name, and numbers for the others.
fn named(name: &str, found: &[(&str, Target, bool)]) -> String {
    let mut number = 0;
    let members = found.iter().map(|(scheme, target, is_own)| {
        let name = if *is_own {
            name.to_owned()
        } else {
            number += 1;
            (number - 1).to_string()
        };
        format!("{name}={scheme}://{}", target.address())
    });
    members.collect::<Vec<_>>().join(",")
}

/// Whether a record is about this member.
async fn own(
    target: &Target,
    is_secure: bool,
    advertised: &[(SocketAddr, &Url)],
) -> Result<bool, String> {
    let address = resolve(&target.host, target.port).await?;
    let Some((_, url)) = advertised.iter().find(|(own, _)| *own == address) else {
        return Ok(false);
    };
    if is_secure == (url.scheme() == Scheme::Https) {
        return Ok(true);
    }
    let target = target.address();
    Err(format!(
        "bootstrap at {target} from DNS has scheme mismatch with expected peer {url}"
    ))
}

async fn resolve(host: &str, port: u16) -> Result<SocketAddr, String> {
    let addresses = varve_rpc::resolve(host, port).await;
    let first = addresses
        .map_err(|error| error.to_string())?
        .into_iter()
        .next();
    first.ok_or_else(|| format!("failed to resolve {host}: no addresses found"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn others_get_numbers() {
        let target = |host: &str| Target::new(host, 2380);
        let found = [
            ("https", target("a"), false),
            ("http", target("b"), true),
            ("http", target("c"), false),
        ];
        let text = named("me", &found);
        assert_eq!(text, "0=https://a:2380,me=http://b:2380,1=http://c:2380");
    }
}
