//! `h2spec`, which knows what RFC 9113 and RFC 7541 ask of a server, against a toy store.

use std::net::SocketAddr;
use std::process::Command;

use tokio::net::TcpListener;

use super::toy::{self, run};
use crate::{ConnOptions, Port};

/// Runs all of it, strict tests included, if the environment names it.
fn check(address: SocketAddr, more: &[&str]) {
    let h2spec = varve_testkit::required_path("VARVE_H2SPEC");
    let output = Command::new(h2spec)
        .args(["--strict", "--timeout", "5", "--host", "127.0.0.1"])
        .args(["--port", &address.port().to_string()])
        .args(more)
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    // Each failure is told twice; the second time all stand together.
    let failures = said.split("Failures:").nth(1).unwrap_or_default();
    let is_whole = said.contains(" 0 skipped, 0 failed");
    assert!(output.status.success() && is_whole, "{failures}");
}

/// With a limit of streams, or else its test is skipped.
fn options() -> ConnOptions {
    ConnOptions {
        max_concurrent_streams: Some(100),
        ..ConnOptions::default()
    }
}

#[test]
#[ignore = "needs h2spec (VARVE_H2SPEC)"]
fn h2spec_finds_nothing() {
    run(async {
        let served = toy::serve(options()).await;
        let address = served.address;
        tokio::task::spawn_blocking(move || check(address, &[]))
            .await
            .unwrap();
    });
}

#[test]
#[ignore = "needs h2spec (VARVE_H2SPEC)"]
fn h2spec_finds_nothing_behind_tls() {
    run(async {
        let directory = tempfile::tempdir().unwrap();
        let hosts = ["127.0.0.1".to_owned()];
        let files = varve_tls::self_signed(directory.path(), &hosts, 1).unwrap();
        let tls = files.server(&["h2", "http/1.1"]).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let port = Port::from(listener).secured(tls, false);
        let served = toy::serve_port(options(), port, address);
        tokio::task::spawn_blocking(move || check(address, &["--tls", "--insecure"]))
            .await
            .unwrap();
        drop(served);
    });
}
