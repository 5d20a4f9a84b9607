//! Code written against the first release's API still compiles and works.
#![expect(deprecated, reason = "tests the deprecated API")]
use std::time::Duration;

use varve_raftnode::membership::{Cluster, Member, V2Store};
use varve_raftnode::transport::{PeerClient, PeerTimings};
use varve_raftnode::{PeerTls, ServerTls, TlsError, TlsFiles};

#[test]
fn v2_store_round_trips_membership() {
    let mut cluster = Cluster::new(7, 1);
    for id in [1, 0xa] {
        cluster.restore_member(Member {
            id,
            name: format!("m{id}"),
            peer_urls: vec![format!("http://m{id}:1")],
            ..Member::default()
        });
    }
    cluster.set_version("3.5.0");
    let mut store = V2Store::default();
    cluster.write_v2(&mut store);
    assert_eq!(store.list("/0/members"), ["1", "a"]);
    cluster.restore_removed(0xa);
    cluster.write_v2(&mut store);
    assert_eq!(store.list("/0/members"), ["1"]);

    let parsed = V2Store::from_json(&store.to_json()).unwrap();
    assert_eq!(parsed, store);
    assert_eq!(Cluster::from_v2(&parsed, 7, 1).unwrap(), cluster);
    assert!(V2Store::from_json(b"{").is_err());
}

#[test]
fn v2_store_replaces_conflicting_entries() {
    let mut store = V2Store::new();
    store.set("/1/a", "file");
    store.set("/1/a/b", "nested");
    let copy = store.clone();
    store.set("/1/a", "file again");
    assert_ne!(copy, store);
    assert_eq!(copy.get("/1/a/b"), Some("nested"));
    assert_eq!(store.get("/1/a"), Some("file again"));
    assert!(!store.remove("/1/a/b") && !store.remove("/"));
    assert!(store.has_user_content());
    assert!(store.remove("/1"));
    assert!(!store.has_user_content());
}

#[tokio::test]
async fn tls_types_complete_a_handshake() {
    let dir = tempfile::tempdir().unwrap();
    let generated = varve_tls::self_signed(dir.path(), &["localhost".to_owned()], 1).unwrap();
    let mut files = TlsFiles {
        cert: generated.cert,
        key: generated.key,
        client: None,
        trusted_ca: None,
        client_cert_auth: false,
        crl: None,
        allowed_cns: Vec::new(),
        allowed_hostnames: Vec::new(),
        skip_client_san_verification: true,
        skip_server_verification: true,
    };
    let client: PeerTls = files.client().unwrap();
    let server: ServerTls = files.server().unwrap();
    let (near, far) = tokio::io::duplex(1 << 16);
    let (connected, accepted) =
        tokio::join!(client.connect("localhost", near), server.accept(far, None));
    connected.unwrap();
    accepted.unwrap();
    drop(PeerClient::new(
        Some(client),
        PeerTimings::new(Duration::from_secs(1)),
    ));

    files.allowed_cns.push("a".to_owned());
    files.allowed_hostnames.push("a".to_owned());
    assert!(matches!(files.server(), Err(TlsError::BothAllowed)));
}
