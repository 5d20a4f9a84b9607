//! Lets etcd's robustness suite control Varve's failpoints through gofail's environment variables and HTTP API.
//!
//! The failpoints are `fail::fail_point!` calls in the storage, Raft and watch code. See `docs/robustness.md`.
mod http;
mod registry;
mod setting;

use std::env;
use std::net::TcpListener;

use registry::Registry;

/// Applies `GOFAIL_FAILPOINTS`, and serves the HTTP API if `GOFAIL_HTTP` is set.
pub(super) fn start() -> Result<(), String> {
    let mut registry = Registry::default();
    let settings = setting::parse_list(&env::var("GOFAIL_FAILPOINTS").unwrap_or_default())
        .map_err(|error| format!("failed to parse GOFAIL_FAILPOINTS: {error}"))?;
    registry.enable(settings)?;
    let address = env::var("GOFAIL_HTTP").unwrap_or_default();
    if address.is_empty() {
        return Ok(());
    }
    TcpListener::bind(&address)
        .and_then(|listener| http::spawn(listener, registry))
        .map_err(|error| format!("failed to serve failpoints on {address}: {error}"))
}

/// The entry point of the fuzz target.
#[cfg(feature = "fuzzing")]
pub fn fuzz_settings(text: &str) {
    for setting in setting::parse_list(text).unwrap_or_default() {
        let written = format!("{}={}", setting.name, setting.term);
        assert_eq!(setting::parse_list(&written), Ok(vec![setting]));
    }
}
