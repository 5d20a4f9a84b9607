//! The peer URLs that may enter the Raft log. etcd panics when it applies a URL that it cannot parse.
use std::net::Ipv6Addr;

use varve_proto::rpc::{RpcError, Status};
use varve_raftnode::membership::Member;
use varve_raftnode::transport::PeerUrl;

use super::core::Core;
use super::oldest::PROBE_TIMEOUT;
use super::remote::{fetch_versions, runs_varve};
use crate::config::{CompatVersion, Url};

/// The programs that parse a URL. Each also parses the URLs of the earlier variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Parser {
    AnyEtcd,
    /// etcd 3.5.13 and later, where a Unix socket need not have the form `host:port`.
    RecentEtcd,
    Varve,
}

impl Core {
    /// Normalizes peer URLs, and rejects them unless every member can parse them.
    pub(super) async fn valid_peer_urls(&self, urls: &[String]) -> Result<Vec<String>, Status> {
        let (mut valid, mut required) = (Vec::new(), None);
        for url in urls {
            let url = Url::parse(url)
                .map_err(|_| RpcError::MemberBadUrls)?
                .to_string();
            required = required.max(Some(required_parser(&url).ok_or(RpcError::MemberBadUrls)?));
            valid.push(url);
        }
        let required = required.ok_or(RpcError::MemberBadUrls)?;
        // A listed URL is proof even for the members that are down.
        let is_proven = required == Parser::AnyEtcd
            || self.listed_parser() >= Some(required)
            || required == Parser::RecentEtcd && self.oldest_release().await? >= CompatVersion::V36;
        if !is_proven {
            for member in self.other_members() {
                if self.parser_of(&member).await < required {
                    tracing::warn!(
                        peer_urls = valid.join(","),
                        member = member.name,
                        "rejected peer URLs: a member is unreachable, or its etcd release cannot parse them"
                    );
                    return Err(RpcError::MemberBadUrls.into());
                }
            }
        }
        Ok(valid)
    }

    fn listed_parser(&self) -> Option<Parser> {
        let cluster = self.cluster().read();
        let urls = cluster.members().flat_map(|member| &member.peer_urls);
        urls.filter_map(|url| required_parser(url)).max()
    }

    async fn parser_of(&self, member: &Member) -> Parser {
        if runs_varve(self.peer_client(), member, PROBE_TIMEOUT).await {
            return Parser::Varve;
        }
        let versions = fetch_versions(self.peer_client(), member, PROBE_TIMEOUT).await;
        let version = versions.map_or_default(|versions| versions.server);
        let numbers = version
            .split('.')
            .map_while(|part| part.parse::<u32>().ok());
        if numbers.ge([3, 5, 13]) {
            Parser::RecentEtcd
        } else {
            Parser::AnyEtcd
        }
    }
}

/// Returns `None` for a URL that is never logged.
fn required_parser(url: &str) -> Option<Parser> {
    let parsed = PeerUrl::parse(url).ok()?;
    let address = parsed.authority();
    if !url.starts_with("unix") {
        return host_port_parser(address);
    }
    let (host, path) = address.split_once('/').unwrap_or((address, ""));
    let is_host = is_name(host) || host_port_parser(host) == Some(Parser::AnyEtcd);
    let otherwise = if is_host && !path.contains('%') {
        Parser::RecentEtcd
    } else {
        Parser::Varve
    };
    Some(host_port_parser(address).unwrap_or(otherwise))
}

fn host_port_parser(address: &str) -> Option<Parser> {
    let (host, port) = address.rsplit_once(':')?;
    if !port.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let Some(literal) = host.strip_prefix('[') else {
        return is_name(host).then_some(Parser::AnyEtcd);
    };
    let mut parts = literal.strip_suffix(']')?.splitn(2, '%');
    let ip: Ipv6Addr = parts.next()?.parse().ok()?;
    match parts.next() {
        Some(zone) if zone.is_empty() || !is_name(zone) => None,
        // Go requires the escaped form, `%25` and a zone.
        Some(zone) if zone.strip_prefix("25").is_none_or(str::is_empty) => {
            ip.is_unicast_link_local().then_some(Parser::Varve)
        }
        _ => Some(Parser::AnyEtcd),
    }
}

/// Whether this is a registered name of RFC 3986 without percent-encoding.
fn is_name(text: &str) -> bool {
    text.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=".contains(&byte))
}
