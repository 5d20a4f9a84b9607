//! Which names this console answers to.
//!
//! A page of a stranger can have its own name resolved to our address; for the browser, our answers are then that page's own.
//! Numbers cannot be resolved to anything else, and over TLS the certificate names the host.
use std::net::IpAddr;

/// The host of a `Host` header, without its port.
pub(crate) fn host_of(authority: &str) -> &str {
    match authority.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => authority.split(':').next().unwrap_or_default(),
    }
}

/// The port of a `Host` header; empty without one.
pub(crate) fn port_of(authority: &str) -> &str {
    let (_, port) = authority.rsplit_once(':').unwrap_or_default();
    let is_port = port.bytes().all(|byte| byte.is_ascii_digit());
    if is_port { port } else { "" }
}

/// Whether a request for this host may be answered. `names` are those that the operator knows.
pub(crate) fn is_ours(authority: &str, names: &[String]) -> bool {
    let host = host_of(authority).trim_end_matches('.');
    let is_local =
        host.eq_ignore_ascii_case("localhost") || host.to_ascii_lowercase().ends_with(".localhost");
    is_local
        || host.parse::<IpAddr>().is_ok()
        || names.iter().any(|name| name.eq_ignore_ascii_case(host))
}

#[cfg(test)]
mod tests;
