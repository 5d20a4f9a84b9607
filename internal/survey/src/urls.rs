//! Which advertised client URLs a program may use.
use std::net::SocketAddr;

use varve_client::proto::etcdserverpb::Member;
use varve_client::{Endpoint, InProcess};

const ONLY_PLAINTEXT: &str = "it advertises only plaintext URLs, which a TLS client does not use";

/// The address of a URL, without its scheme.
pub fn address(url: &str) -> String {
    url.parse::<Endpoint>()
        .map_or_else(|_| url.to_owned(), |endpoint| endpoint.address())
}

pub(crate) fn advertises(member: &Member, endpoint: &str) -> bool {
    let wanted = address(endpoint);
    member.client_urls.iter().any(|url| address(url) == wanted)
}

/// Whether several `members` advertise the URL, as with localhost or a load balancer.
pub(crate) fn is_shared(url: &str, members: &[Member]) -> bool {
    let owners = members
        .iter()
        .filter(|it| it.client_urls.iter().any(|own| own == url));
    owners.count() > 1
}

/// The member's client URLs: first its own, then the shared ones. With `requires_tls`, omits plaintext URLs, which
/// would expose the user's credentials.
///
/// Fails if that leaves none. A member that has never started has none to begin with.
pub(crate) fn usable_urls<'a>(
    member: &'a Member,
    members: &[Member],
    requires_tls: bool,
) -> Result<(Vec<&'a String>, Vec<&'a String>), String> {
    let is_tls = |url: &str| url.starts_with("https:") || url.starts_with("unixs:");
    let urls = member.client_urls.iter();
    let urls: Vec<_> = urls.filter(|url| !requires_tls || is_tls(url)).collect();
    if urls.is_empty() && !member.client_urls.is_empty() {
        return Err(ONLY_PLAINTEXT.to_owned());
    }
    Ok(urls.into_iter().partition(|url| !is_shared(url, members)))
}

/// The URLs for requests that cannot name their member. They include shared URLs only if the member has no others.
///
/// Fails if `requires_tls` and the member advertises only plaintext URLs.
pub(crate) fn own_urls<'a>(
    member: &'a Member,
    members: &[Member],
    requires_tls: bool,
) -> Result<Vec<&'a String>, String> {
    let (own, shared) = usable_urls(member, members, requires_tls)?;
    Ok(if own.is_empty() { shared } else { own })
}

/// The address of a URL, with one spelling for the names of this host.
pub(crate) fn normalized(url: &str) -> String {
    let address = address(url);
    match address.rsplit_once(':') {
        Some(("localhost" | "0.0.0.0" | "[::]" | "[::1]", port)) => format!("127.0.0.1:{port}"),
        _ => address,
    }
}

/// Whether the URL leads to the host that uses it.
pub(crate) fn is_local(url: &str) -> bool {
    let socket = normalized(url).parse::<SocketAddr>();
    url.starts_with("unix")
        || socket.is_ok_and(|socket| socket.ip().is_loopback() || socket.ip().is_unspecified())
}

/// Whether the endpoint is the built-in console's connection to its own member.
pub(crate) fn is_in_process(endpoint: &str) -> bool {
    address(endpoint) == address(InProcess::ENDPOINT)
}

/// Whether an endpoint that leads to `member` is one of its local URLs or is in its process, and is not a tunnel.
pub(crate) fn is_on_this_host(member: &Member, endpoint: &str) -> bool {
    let mut urls = member.client_urls.iter();
    is_in_process(endpoint)
        || urls.any(|url| is_local(url) && normalized(url) == normalized(endpoint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_for_this_host_is_no_tunnel() {
        let member = Member {
            client_urls: vec!["http://0.0.0.0:2379".to_owned()],
            ..Member::default()
        };
        for host in ["localhost", "127.0.0.1", "[::1]"] {
            assert!(is_on_this_host(&member, &format!("{host}:2379")), "{host}");
        }
        assert!(!is_on_this_host(&member, "127.0.0.1:12379"));
    }

    #[test]
    fn a_url_without_a_scheme_is_plaintext() {
        // A client that trusts the system's CAs would dial this URL without TLS.
        let proxy = Member {
            client_urls: vec!["proxy:23790".to_owned()],
            ..Member::default()
        };
        assert_eq!(own_urls(&proxy, &[], true).unwrap_err(), ONLY_PLAINTEXT);
    }
}
