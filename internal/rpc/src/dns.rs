//! SRV records: who serves what in a domain, and who comes first.
//!
//! Asked at start, on a tokio runtime, by the name servers of `/etc/resolv.conf`.
use std::cmp::Reverse;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use hickory_resolver::TokioResolver;
use hickory_resolver::config::{NameServerConfig, ResolverConfig};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::RData;

/// One record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Target {
    /// Without the dot at its end.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// The least comes first.
    pub priority: u16,
    /// Share among those of the same priority.
    pub weight: u16,
}

impl Target {
    /// An endpoint with priority and weight 0.
    pub fn new(host: &str, port: u16) -> Self {
        Self {
            host: host.to_owned(),
            port,
            priority: 0,
            weight: 0,
        }
    }

    /// `host:port` as a URL has it.
    pub fn address(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

/// The name of a service for one scheme, with the suffix that `--discovery-srv-name` gives it.
pub fn service(base: &str, is_secure: bool, suffix: &str) -> String {
    let secure = if is_secure { "-ssl" } else { "" };
    let dash = if suffix.is_empty() { "" } else { "-" };
    format!("{base}{secure}{dash}{suffix}")
}

/// The records of `_service._tcp.domain`, by priority, those with more weight first.
///
/// # Errors
/// A sentence for the operator; there is no such record, or no name server answers.
pub async fn lookup(service: &str, domain: &str) -> Result<Vec<Target>, String> {
    let name = format!("_{service}._tcp.{domain}");
    let failed = |error: &dyn std::fmt::Display| format!("lookup {name}: {error}");
    let builder = TokioResolver::builder_tokio().unwrap_or_else(|error| {
        tracing::debug!(%error, "failed to read the DNS configuration; using only its name servers");
        let text = std::fs::read("/etc/resolv.conf").unwrap_or_default();
        let servers = name_servers(&String::from_utf8_lossy(&text));
        let servers = servers.into_iter().map(NameServerConfig::udp_and_tcp);
        let config = ResolverConfig::from_parts(None, Vec::new(), servers.collect());
        TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
    });
    let resolver = builder.build().map_err(|e| failed(&e))?;
    let answer = resolver.srv_lookup(name.as_str()).await;
    let answer = answer.map_err(|e| failed(&e))?;
    let records = answer.answers().iter().map(|record| &record.data);
    let mut targets: Vec<Target> = records
        .filter_map(|data| match data {
            RData::SRV(srv) => Some(Target {
                host: srv.target.to_ascii().trim_end_matches('.').to_owned(),
                port: srv.port,
                priority: srv.priority,
                weight: srv.weight,
            }),
            _ => None,
        })
        .collect();
    targets.sort_by_key(|target| (target.priority, Reverse(target.weight)));
    Ok(targets)
}

/// The name servers in a `resolv.conf`. Without any, the C library and Go query the local host.
fn name_servers(conf: &str) -> Vec<IpAddr> {
    let server = |line: &str| {
        let mut words = line.strip_prefix("nameserver")?.split_whitespace();
        words.next()?.parse().ok()
    };
    let servers: Vec<IpAddr> = conf.lines().filter_map(server).collect();
    if servers.is_empty() {
        return vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    }
    servers
}

/// Where the cluster of a domain serves its clients: whether with TLS, and the record.
///
/// # Errors
/// There are neither records for TLS nor for plain text.
pub async fn clients(domain: &str, suffix: &str) -> Result<Vec<(bool, Target)>, String> {
    const SERVICE: &str = "etcd-client";
    let names = [true, false].map(|is_secure| service(SERVICE, is_secure, suffix));
    let (secure, plain) = tokio::join!(lookup(&names[0], domain), lookup(&names[1], domain));
    if let (Err(secure), Err(plain)) = (&secure, &plain) {
        return Err(format!("dns lookup errors: {secure} and {plain}"));
    }
    let marked = |found: Result<Vec<Target>, String>, is_secure| {
        let found = found.unwrap_or_default().into_iter();
        found.map(move |target| (is_secure, target))
    };
    Ok(marked(secure, true).chain(marked(plain, false)).collect())
}

/// The client URLs that the SRV records of a domain name, as for `etcdctl --discovery-srv`. `suffix` is what
/// `--discovery-srv-name` adds to the service's name; empty for nothing.
///
/// # Errors
/// A sentence for people: there is no such record, or no name server answers.
pub async fn client_urls(domain: &str, suffix: &str) -> Result<Vec<String>, String> {
    let targets = clients(domain, suffix).await?.into_iter();
    let urls = targets.map(|(is_secure, target)| {
        let scheme = if is_secure { "https" } else { "http" };
        format!("{scheme}://{}", target.address())
    });
    Ok(urls.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_local_host_is_the_default_name_server() {
        let servers = |conf| format!("{:?}", name_servers(conf));
        assert_eq!(
            servers("nameserver x\nnameserver\t10.0.0.1 # a\n"),
            "[10.0.0.1]"
        );
        assert_eq!(servers("# nameserver 10.0.0.1\n"), "[127.0.0.1, ::1]");
    }
}
