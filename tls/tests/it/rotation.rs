//! CA reloading and session resumption.
use std::fs;
use std::sync::Arc;

use rcgen::IsCa;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, HandshakeKind, RootCertStore, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsConnector;
use varve_tls::ServerTls;

use crate::pki::{Identity, handshake};

#[tokio::test]
async fn both_sides_reload_the_ca_bundle_and_survive_a_bad_one() {
    let [own, old, new] = ["own", "old", "new"].map(Identity::root);
    let files = own.trusting(&old.pem);
    let (client, server) = (files.client().unwrap(), files.server(&[]).unwrap());
    let both = format!("{}{}", old.pem, new.pem);
    for (bundle, expected) in [
        (Some(&old.pem[..]), [true, false]),
        (Some(&both[..]), [true, true]),
        (Some(&both[..both.len() - 50]), [true, true]),
        (Some(""), [true, true]),
        (None, [true, true]),
        (Some(&new.pem[..]), [false, true]),
    ] {
        match bundle {
            Some(text) => fs::write(own.path("ca"), text).unwrap(),
            None => fs::remove_file(own.path("ca")).unwrap(),
        }
        for (peer, trusted) in [&old, &new].into_iter().zip(expected) {
            let peer = peer.trusting(&own.pem);
            let inbound = handshake(&peer.client().unwrap(), "localhost", &server).await;
            let outbound = handshake(&client, "localhost", &peer.server(&[]).unwrap()).await;
            assert_eq!(
                [inbound.is_ok(), outbound.is_ok()],
                [trusted; 2],
                "{bundle:?}"
            );
        }
    }
}

fn leaf(parent: Option<&Identity>) -> Identity {
    Identity::new("leaf", parent, |params| params.is_ca = IsCa::NoCa)
}

/// A client that resumes sessions, which ours never does.
fn resuming(
    client: &Identity,
    server: &Identity,
    version: &'static SupportedProtocolVersion,
) -> TlsConnector {
    let der = |of: &Identity| CertificateDer::from_pem_slice(of.pem.as_bytes()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(der(server)).unwrap();
    let key = PrivateKeyDer::from_pem_file(client.path("key")).unwrap();
    let config = ClientConfig::builder_with_provider(default_provider().into())
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![der(client)], key);
    Arc::new(config.unwrap()).into()
}

/// Returns `None` if the server rejects the client.
async fn visit(client: &TlsConnector, server: &ServerTls) -> Option<HandshakeKind> {
    let (near, far) = tokio::io::duplex(1 << 16);
    let (near, far) = tokio::join!(
        client.connect("localhost".try_into().unwrap(), near),
        server.accept(far, None)
    );
    let mut far = far.ok()?;
    // TLS 1.3 tickets arrive with the first read.
    far.write_u8(1).await.unwrap();
    near.unwrap().read_u8().await.unwrap();
    far.get_ref().1.handshake_kind()
}

#[tokio::test]
async fn removing_a_ca_ends_its_sessions() {
    for version in rustls::ALL_VERSIONS {
        let (own, ca) = (leaf(None), Identity::root("ca"));
        let server = own.trusting(&ca.pem).server(&[]).unwrap();
        let client = resuming(&leaf(Some(&ca)), &own, version);
        assert_eq!(visit(&client, &server).await, Some(HandshakeKind::Full));
        for _ in 0..5 {
            assert_eq!(visit(&client, &server).await, Some(HandshakeKind::Resumed));
        }
        fs::write(own.path("ca"), &own.pem).unwrap();
        assert_eq!(visit(&client, &server).await, None);
    }
}
