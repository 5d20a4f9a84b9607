//! Compares peer URLs as etcd does.
use std::collections::BTreeSet;
use std::net::{SocketAddr, UdpSocket};

use futures_util::future::join_all;
use varve_raftnode::membership::Member;

use crate::config::Url;

/// Whether two lists name the same listeners: by text, or by what the names resolve to.
pub(crate) async fn same_urls(a: &[String], b: &[String]) -> bool {
    let sorted = |urls: &[String]| {
        let mut urls = urls.to_vec();
        urls.sort();
        urls
    };
    if sorted(a) == sorted(b) {
        return true;
    }
    if a.len() != b.len() {
        return false;
    }
    match tokio::join!(resolved(a), resolved(b)) {
        (Some(a), Some(b)) => a == b,
        _ => false,
    }
}

/// The one of `members` that is listed at one of `listeners`. `member update` does not change the URL that a member's
/// settings advertise, but the member has to listen at the new one.
pub(crate) async fn listed_at_listener(members: Vec<&Member>, listeners: &[Url]) -> Option<Member> {
    for member in members {
        for url in &member.peer_urls {
            for listener in listeners {
                if leads_to(url, &listener.to_string()).await {
                    return Some(member.clone());
                }
            }
        }
    }
    None
}

async fn leads_to(url: &str, listener: &str) -> bool {
    let resolve = async |url: &str| resolved(&[url.to_owned()]).await?.pop_first();
    let Some(((scheme, address), (own_scheme, own))) =
        resolve(url).await.zip(resolve(listener).await)
    else {
        return url == listener;
    };
    // Only this host's addresses can be bound. Every host has the loopback address, so that proves nothing.
    let is_local = || !address.ip().is_loopback() && UdpSocket::bind((address.ip(), 0)).is_ok();
    (scheme, address.port()) == (own_scheme, own.port())
        && (address == own || own.ip().is_unspecified() && is_local())
}

/// Scheme and address of every URL; `None` when one cannot be resolved.
async fn resolved(urls: &[String]) -> Option<BTreeSet<(&'static str, SocketAddr)>> {
    let resolving = urls.iter().map(async |text| {
        // A socket's name is not a host name.
        let url = Url::parse(text)
            .ok()
            .filter(|url| !url.scheme().as_str().starts_with("unix"))?;
        let addresses = varve_rpc::resolve(url.host(), url.port()).await.ok()?;
        Some((url.scheme().as_str(), *addresses.first()?))
    });
    join_all(resolving).await.into_iter().collect()
}
