//! `Replica` within one process. `example` covers crashes and snapshots with separate processes.
mod cluster;

use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, SystemTime};

use varve_raftnode::transport::PeerListener;
use varve_raftnode::{Fatal, NodeConfig, Replica, ReplicaConfig, ReplicaError, ReplicatedState};
use varve_testkit::wait_for;
use varve_tls::TlsFiles;

use crate::example::Port;

/// Holds the last command, and returns the previous one.
#[derive(Default)]
struct Register(Vec<u8>);

impl ReplicatedState for Register {
    type Output = Vec<u8>;

    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        assert!(command != b"panic", "bad command");
        std::mem::replace(&mut self.0, command.to_vec())
    }

    fn snapshot(&self) -> Result<Vec<u8>, Fatal> {
        Ok(self.0.clone())
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), Fatal> {
        self.0 = snapshot.to_vec();
        Ok(())
    }
}

fn start(config: ReplicaConfig) -> Replica<Register> {
    Replica::start(config, Register::default()).unwrap()
}

fn with_timeout(request_timeout: Duration) -> NodeConfig {
    NodeConfig {
        request_timeout,
        ..NodeConfig::new(SystemTime::now())
    }
}

/// A cluster of one has no elections to lose, so its requests need no retries.
fn single(dir: &Path, port: &Port) -> Replica<Register> {
    let config = ReplicaConfig::new(1, dir, [(1, port.url("http"))]);
    start(config.node_config(with_timeout(varve_testkit::TIMEOUT)))
}

#[track_caller]
fn retry<T>(mut request: impl FnMut() -> Result<T, ReplicaError>) -> T {
    wait_for("a request", || match request() {
        Err(ReplicaError::Timeout(_) | ReplicaError::Rejected(_)) => None,
        result => Some(result.unwrap()),
    })
}

#[test]
fn concurrent_callers_each_get_their_own_output() {
    let (dir, port) = (tempfile::tempdir().unwrap(), Port::reserve());
    let replica = &single(dir.path(), &port);
    let mut values = std::thread::scope(|scope| {
        let spawn = |n| scope.spawn(move || (n, replica.propose([n]).unwrap()));
        let threads: Vec<_> = (0..16).map(spawn).collect();
        let results = threads.into_iter().map(|thread| thread.join().unwrap());
        results.collect::<Vec<(u8, Vec<u8>)>>()
    });
    // The outputs form a chain from the final value back to the empty one.
    let mut value = replica.read(|state| state.0.clone()).unwrap();
    while let Some(at) = values.iter().position(|(n, _)| [*n] == *value) {
        value = values.swap_remove(at).1;
    }
    assert_eq!((value, values), (vec![], vec![]));
}

#[test]
fn stop_releases_the_port_and_the_directory() {
    let (dir, port) = (tempfile::tempdir().unwrap(), Port::reserve());
    let first = single(dir.path(), &port);
    first.propose("a").unwrap();
    first.stop();
    first.wait().unwrap();
    assert!(matches!(first.propose("b"), Err(ReplicaError::Stopped)));
    assert!(matches!(first.read(|_| ()), Err(ReplicaError::Stopped)));

    // A child process of a concurrent test holds copies of the descriptors between fork and exec.
    let second = wait_for("a restart", || {
        let config = ReplicaConfig::new(1, dir.path(), [(1, port.url("http"))]);
        let config = config.node_config(with_timeout(varve_testkit::TIMEOUT));
        Replica::start(config, Register::default()).ok()
    });
    assert_eq!(second.propose("").unwrap(), b"a");
    assert_eq!(second.read(|state| state.0.len()).unwrap(), 0);
}

#[tokio::test]
async fn a_replica_can_be_started_and_dropped_in_an_async_task() {
    let (dir, port) = (tempfile::tempdir().unwrap(), Port::reserve());
    assert_eq!(single(dir.path(), &port).propose("a").unwrap(), b"");
}

#[test]
fn the_last_voter_cannot_be_removed() {
    let (dir, port) = (tempfile::tempdir().unwrap(), Port::reserve());
    let replica = single(dir.path(), &port);
    let result = replica.remove_member(1);
    assert!(matches!(result, Err(ReplicaError::LastVoter)), "{result:?}");
    assert_eq!(replica.propose("a").unwrap(), b"");
}

#[test]
fn a_panic_in_apply_fails_the_replica() {
    let (dir, port) = (tempfile::tempdir().unwrap(), Port::reserve());
    let replica = single(dir.path(), &port);
    let results = [
        replica.propose("panic").map(drop),
        replica.read_stale(|_| ()),
        replica.wait(),
    ];
    for result in results {
        let error = result.unwrap_err().to_string();
        assert!(error.ends_with("panicked: bad command"), "{error}");
    }
}

#[test]
fn without_a_quorum_only_stale_reads_succeed() {
    let (dir, ports) = (
        tempfile::tempdir().unwrap(),
        [(); 2].map(|()| Port::reserve()),
    );
    let members = (1..).zip(ports.iter().map(|port| port.url("http")));
    let config = ReplicaConfig::new(1, dir.path(), members);
    let replica = start(config.node_config(with_timeout(Duration::from_millis(50))));
    assert!(matches!(
        replica.propose("a"),
        Err(ReplicaError::Timeout(_))
    ));
    assert!(matches!(
        replica.read(|_| ()),
        Err(ReplicaError::Timeout(_))
    ));
    assert_eq!(replica.read_stale(|state| state.0.len()).unwrap(), 0);
}

#[test]
fn a_leader_hands_its_cluster_to_a_new_member_over_mutual_tls() {
    let dir = tempfile::tempdir().unwrap();
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    let tls = TlsFiles {
        cert: dir.path().join("cert.pem"),
        key: dir.path().join("key.pem"),
        trusted_ca: Some(dir.path().join("cert.pem")),
        client_cert_auth: true,
        ..TlsFiles::default()
    };
    std::fs::write(&tls.cert, params.self_signed(&key).unwrap().pem()).unwrap();
    std::fs::write(&tls.key, key.serialize_pem()).unwrap();
    let (port, socket) = (Port::reserve(), TcpListener::bind("127.0.0.1:0").unwrap());
    let join_url = format!("https://{}", socket.local_addr().unwrap());
    let config = |id: u64| {
        let dir = dir.path().join(id.to_string());
        ReplicaConfig::new(id, dir, [(1, port.url("https"))]).tls(tls.clone())
    };

    let one = start(config(1).node_config(with_timeout(varve_testkit::TIMEOUT)));
    one.propose("a").unwrap();
    let error = one.add_member(2, "http://127.0.0.1:1").unwrap_err();
    assert!(error.to_string().contains("must be https"), "{error}");
    one.add_member(2, &join_url).unwrap();
    let two = start(config(2).join(&join_url).listen_on(socket));
    assert_eq!(retry(|| two.read(|state| state.0.clone())), b"a");

    retry(|| one.remove_member(1));
    let members = retry(|| two.members());
    assert_eq!(members.len(), 1);
    assert_eq!(members[0].peer_urls, [join_url]);
    assert!(matches!(one.wait(), Err(ReplicaError::Removed)));
    retry(|| two.propose("b"));
    assert_eq!(retry(|| two.read(|state| state.0.clone())), b"b");
}

#[test]
fn an_invalid_list_of_members_is_rejected_before_anything_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let (a, b) = ("http://127.0.0.1:1", "http://127.0.0.1:2");
    for (members, cause) in [
        (&[][..], "the list of initial members is empty"),
        (&[(1, a), (1, b)], "member 1 is listed twice"),
        (&[(1, a), (2, a)], "two initial members have the peer URL"),
        (&[(1, a), (0, b)], "member ID 0 is reserved"),
        (&[(1, a), (2, "https://127.0.0.1:2")], "requires TLS"),
        (&[(1, "unix://peer")], "must be http or https"),
    ] {
        let config = ReplicaConfig::new(1, dir.path().join("data"), members.iter().copied());
        let error = Replica::start(config, Register::default()).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
        assert!(!dir.path().join("data").exists());
    }
}

#[test]
fn a_listener_reports_its_port_and_a_conflict() {
    let listener = PeerListener::bind("http://127.0.0.1:0", None).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let error = PeerListener::bind(&url, None).unwrap_err().to_string();
    let expected = format!("failed to listen on {url}: Address already in use");
    assert!(error.starts_with(&expected), "{error}");
}
