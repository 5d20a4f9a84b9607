//! The flags and the health check that Varve and etcd have in common.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use crate::http::HttpRequest;

/// Returns the flags for a member that listens on the URLs that it advertises.
///
/// The caller adds `--initial-cluster`. A flag that is repeated later on the command line overrides the one returned
/// here.
pub fn member_args(name: &str, data_dir: &Path, client_url: &str, peer_url: &str) -> Vec<OsString> {
    let mut args = vec!["--data-dir".into(), data_dir.into()];
    for (flag, value) in [
        ("--name", name),
        ("--listen-client-urls", client_url),
        ("--advertise-client-urls", client_url),
        ("--listen-peer-urls", peer_url),
        ("--initial-advertise-peer-urls", peer_url),
    ] {
        args.extend([flag.into(), value.into()]);
    }
    args
}

/// Returns whether the member with this plaintext client address serves requests. Alarms are ignored.
pub fn is_healthy(address: impl Into<SocketAddr>) -> bool {
    HttpRequest::get("/health?exclude=NOSPACE&exclude=CORRUPT")
        .timeout(Duration::from_secs(5))
        .send(address)
        .is_ok_and(|response| response.text().contains(r#""health":"true""#))
}
