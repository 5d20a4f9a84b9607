//! Which endpoints use TLS, and which certificates they accept.
use std::path::Path;

use tokio::runtime::Runtime;
use varve_client::tls::{TlsFiles, self_signed};
use varve_client::{Client, Config};
use varve_server::Server;

/// Starts a server on a TLS socket, with a certificate for `host`. Returns it, and settings that trust it.
fn start(socket: &Path, host: &str) -> (Vec<Server>, TlsFiles) {
    let files = self_signed(&socket.with_extension("tls"), &[host.to_owned()], 1).unwrap();
    let builder = Server::builder()
        .temporary()
        .client_url(format!("unixs://{}", socket.display()))
        .flag("--cert-file", files.cert.to_str().unwrap())
        .flag("--key-file", files.key.to_str().unwrap());
    let trust = TlsFiles {
        trusted_ca: Some(files.cert),
        ..TlsFiles::default()
    };
    (Server::start_cluster([builder]).unwrap(), trust)
}

/// A handshake can exceed the default dial timeout on a loaded machine.
fn config(endpoint: &str) -> Config {
    Config {
        dial_timeout: varve_testkit::TIMEOUT,
        ..Config::new([endpoint])
    }
}

#[test]
fn a_sockets_certificate_names_its_file_or_localhost() {
    let runtime = Runtime::new().unwrap();
    for (file, host, is_valid) in [
        ("etcd.sock", "etcd.sock", true),
        ("127.0.0.1:2379", "127.0.0.1", true),
        ("etcd.sock", "localhost", true),
        ("etcd.sock", "other", false),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join(file);
        let (_server, trust) = start(&socket, host);
        let config = Config {
            tls: Some(trust),
            ..config(&format!("unixs://{}", socket.display()))
        };
        let connected = runtime.block_on(Client::new(&config).unwrap().connect());
        assert_eq!(connected.is_ok(), is_valid, "{host}: {connected:?}");
        if let Err(error) = connected {
            assert!(error.to_string().contains("not etcd.sock"), "{error}");
        }
    }
}

#[test]
fn a_servers_alert_about_the_client_certificate_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("localhost");
    let files = self_signed(&dir.path().join("tls"), &["localhost".to_owned()], 1).unwrap();
    let url = format!("unixs://{}", socket.display());
    let builder = Server::builder()
        .temporary()
        .client_url(url.clone())
        .flag("--cert-file", files.cert.to_str().unwrap())
        .flag("--key-file", files.key.to_str().unwrap())
        .flag("--trusted-ca-file", files.cert.to_str().unwrap());
    let _server = Server::start_cluster([builder]).unwrap();
    let config = Config {
        tls: Some(TlsFiles {
            trusted_ca: Some(files.cert),
            ..TlsFiles::default()
        }),
        ..config(&url)
    };
    let client = Client::new(&config).unwrap();
    let error = Runtime::new()
        .unwrap()
        .block_on(client.connect())
        .unwrap_err();
    assert!(error.to_string().contains("CertificateRequired"), "{error}");
}

#[test]
fn a_client_without_tls_settings_chooses_tls_like_etcds_client() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("localhost");
    let _server = start(&socket, "localhost");
    let secure = format!("unixs://{}", socket.display());
    let unspecified = format!("unix://{}", socket.display());
    let runtime = Runtime::new().unwrap();
    // The system does not trust the certificate, so only a TLS handshake fails with an X.509 error.
    let uses_tls = |client: &Client| {
        let error = runtime.block_on(client.connect()).unwrap_err();
        error.to_string().contains("x509")
    };

    let client = Client::new(&config(&unspecified)).unwrap();
    assert!(!uses_tls(&client));
    assert!(uses_tls(&client.at(&secure).unwrap()));
    client.set_endpoints(std::slice::from_ref(&secure)).unwrap();
    assert!(uses_tls(&client));

    let client = Client::new(&config(&secure)).unwrap();
    assert!(!uses_tls(&client.at(&unspecified).unwrap()));
    client.set_endpoints(&[unspecified]).unwrap();
    assert!(!uses_tls(&client));
}
