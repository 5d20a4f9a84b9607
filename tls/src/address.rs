//! etcd's check that a peer connects from an address that its certificate names.
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;

use tokio::task::JoinSet;

use super::error::TlsError;
use super::x509::certificate::Certificate;

/// A certificate without DNS or IP SANs is valid from anywhere. Otherwise `remote` must be an IP
/// SAN, or match a DNS SAN by forward or reverse lookup.
pub(super) async fn check<F>(
    leaf: &Certificate,
    remote: IpAddr,
    resolve: impl Fn(String) -> F,
) -> Result<(), TlsError>
where
    F: Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
{
    let names = &leaf.extensions.names;
    let remote = remote.to_canonical();
    if !names.has_hosts() {
        return Ok(());
    }
    let Err(mismatch) = names.verify_host(&remote.to_string()) else {
        return Ok(());
    };
    if names.dns.is_empty() {
        return Err(io::Error::other(mismatch).into());
    }
    // Concurrently, so that a lookup that hangs cannot use up the handshake timeout.
    let mut forward = pin!(matches_forward(&names.dns, remote, resolve));
    let mut reverse = Box::pin(matches_reverse(&names.dns, remote));
    tokio::select! {
        true = &mut forward => Ok(()),
        true = &mut reverse => Ok(()),
        else => Err(TlsError::WrongAddress {
            remote: remote.to_string(),
            names: names.dns.clone(),
        }),
    }
}

async fn matches_forward<F>(names: &[String], remote: IpAddr, resolve: impl Fn(String) -> F) -> bool
where
    F: Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
{
    let mut lookups = JoinSet::new();
    for name in names {
        if !name.starts_with("*.") {
            lookups.spawn(resolve(name.clone()));
        }
    }
    while let Some(lookup) = lookups.join_next().await {
        if let Ok(Ok(found)) = lookup
            && found
                .iter()
                .any(|address| address.ip().to_canonical() == remote)
        {
            return true;
        }
    }
    false
}

/// Here, unlike in host name verification, etcd lets a wildcard match any number of labels.
async fn matches_reverse(names: &[String], remote: IpAddr) -> bool {
    let hosts = reverse_lookup(remote).await.unwrap_or_default();
    hosts
        .iter()
        .map(|host| host.trim_end_matches('.'))
        .any(|host| {
            names.iter().any(|name| match name.strip_prefix('*') {
                Some(suffix) if suffix.starts_with('.') => host.ends_with(suffix),
                _ => host == name,
            })
        })
}

/// All names of an address, from `/etc/hosts` or else DNS. `getnameinfo` would return only one.
///
/// Nothing is cached: in Kubernetes a pod's PTR record appears after the pod starts connecting.
#[cfg(feature = "reverse-dns")]
async fn reverse_lookup(address: IpAddr) -> Option<Vec<String>> {
    use hickory_resolver::proto::op::Query;
    use hickory_resolver::proto::rr::{Name, RData, RecordType};
    use hickory_resolver::{Hosts, TokioResolver};

    let name = Name::from(address);
    // Read separately, because building a resolver fails without a configured name server.
    let hosts = Hosts::from_system().unwrap_or_default();
    let found = match hosts.lookup_static_host(&Query::query(name.clone(), RecordType::PTR)) {
        Some(found) => found,
        None => {
            let resolver = TokioResolver::builder_tokio().ok()?.build().ok()?;
            resolver.reverse_lookup(name).await.ok()?
        }
    };
    let names = found
        .answers()
        .iter()
        .filter_map(|record| match &record.data {
            RData::PTR(name) => Some(name.0.to_ascii()),
            _ => None,
        });
    Some(names.collect())
}

#[cfg(not(feature = "reverse-dns"))]
fn reverse_lookup(_: IpAddr) -> std::future::Ready<Option<Vec<String>>> {
    std::future::ready(None)
}
