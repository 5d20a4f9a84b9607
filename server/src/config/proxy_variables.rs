//! Warns if etcd would reach a peer through `HTTP_PROXY` or `HTTPS_PROXY`. Varve always dials peers directly.
use std::net::IpAddr;

use hyper_util::client::proxy::matcher::Matcher;
use varve_settings::{Environment, Warning};
use varve_state::InitialCluster;
use varve_syntax::Url;

pub(super) fn warning(cluster: &InitialCluster, environment: &Environment) -> Option<Warning> {
    let variable = |name: &str| {
        let mut all = environment.variables.iter();
        all.find(|(key, value)| key.eq_ignore_ascii_case(name) && !value.is_empty())
            .map_or("", |(_, value)| value.as_str())
    };
    if cluster.len() < 2 || variable("NO_PROXY") == "*" {
        return None;
    }
    let proxies = Matcher::builder()
        .http(variable("HTTP_PROXY"))
        .https(variable("HTTPS_PROXY"))
        .no(variable("NO_PROXY"))
        .build_lossy();
    let url = cluster.iter().flat_map(|(_, urls)| urls).find(|url| {
        Url::parse(url).is_ok_and(|url| !is_loopback(url.host()))
            && url
                .parse()
                .is_ok_and(|uri| proxies.intercept(&uri).is_some())
    })?;
    Some(Warning::Unwise(format!(
        "ignoring the proxy variables for the peer URL {url}: unlike etcd, Varve dials peers directly; \
         check that it can, and add their hosts to NO_PROXY"
    )))
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_peer_that_etcd_would_proxy_is_reported() {
        let variables = [
            ("https_proxy", "proxy.test:1"),
            ("NO_PROXY", ".near.test,10.0.0.0/8"),
        ];
        let environment = Environment {
            variables: variables
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
            default_host: None,
        };
        for (url, expected) in [
            ("https://far.test:1", true),
            ("http://far.test:1", false),
            ("https://b.near.test:1", false),
            ("https://10.1.2.3:1", false),
            ("https://[::1]:1", false),
        ] {
            let cluster = InitialCluster::parse(&format!("a=https://localhost:1,b={url}")).unwrap();
            assert_eq!(warning(&cluster, &environment).is_some(), expected, "{url}");
        }
    }
}
