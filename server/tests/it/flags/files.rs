//! Configuration files, beside a genuine etcd, and one with every key of etcd's own sample.

use std::net::Ipv4Addr;

use super::super::harness::{Member, is_varve, own_address, require_varve, scratch};
use super::rows::{Expect, Row};
use super::{Outcome, difference, ours, theirs};
use crate::harness::{CLIENT_PORT, PEER_PORT};

/// Lines of a file, by what is unusual about them. The same must come of them as of etcd 3.6.
const LINES: &[&str] = &[
    "name: a",
    "NAME: a",
    "name: a\nname: b",
    "name: 5",
    "name: '5'",
    "name: !!str 5",
    "name: yes",
    "name: ~",
    "name: 2020-01-01",
    "name: 1e3",
    "name: a#b # c",
    "name: >-\n  a\n  b",
    "name: &x a\ninitial-cluster-token: *x",
    "name: a\n<<: {name: b}",
    "<<: [{name: a}, {name: b}]",
    "<<: 5",
    "name: *x",
    "name: [a]",
    "name: {a: b}",
    "no-such: 1",
    "socket-options: {no-such: 1}",
    "client-transport-security:",
    "client-transport-security: x",
    "peer-transport-security: x",
    "pre-vote: no",
    "pre-vote: Off",
    "pre-vote: \"false\"",
    "pre-vote: !!bool 'no'",
    "pre-vote: 0",
    "snapshot-count: \"7\"",
    "snapshot-count: !!int \"7\"",
    "snapshot-count: 1e4",
    "snapshot-count: 1.5",
    "snapshot-count: 0x10",
    "snapshot-count: 010",
    "snapshot-count: 1_000",
    "snapshot-count: -1",
    "snapshot-count: 1:30",
    "snapshot-count: 18446744073709551615",
    "snapshot-count: 18446744073709551616",
    "corrupt-check-time: 5s",
    "corrupt-check-time: 5000000000",
    "log-outputs: stderr",
    "log-outputs: [stderr, stdout]",
    "log-outputs: []",
    "log-outputs: [1]",
    "initial-cluster-state: old",
    "initial-cluster-state: ''",
    "listen-metrics-urls: h:1",
    "listen-metrics-urls: http://127.0.0.1:1",
    "feature-gates: LeaseCheckpoint=true",
    "feature-gates: Nothing=true",
    "heartbeat-interval: 0",
    "auto-compaction-retention: 1",
    "auto-compaction-retention: '1'",
    "logger: ''",
    "cors: http://a:1",
    "host-whitelist: a,b",
    "max-learners: 2",
    "quota-backend-bytes: -5",
];

/// Every key of the samples that etcd 3.5 to 3.7 come with, with the values there.
fn sample(address: Ipv4Addr) -> String {
    format!(
        "name: 'default'
data-dir:
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://{address}:{PEER_PORT}
listen-client-urls: http://{address}:{CLIENT_PORT}
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://{address}:{PEER_PORT}
advertise-client-urls: http://{address}:{CLIENT_PORT}
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster: default=http://{address}:{PEER_PORT}
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-v2: true
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
client-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
  allowed-cn:
  allowed-hostname:
self-signed-cert-validity: 1
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: \"1\"
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
"
    )
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36)"]
fn a_file_means_what_it_means_to_etcd() {
    let etcd = varve_testkit::required_path("VARVE_ETCD36");
    require_varve();
    let dir = scratch();
    let address = own_address();
    let path = dir.path().join("etcd.yml");
    let flag: &'static str = format!("--config-file={}", path.display()).leak();
    let row = Row {
        args: vec![flag],
        variables: Vec::new(),
        without: None,
        expect: Expect::AsEtcd,
    };
    let mut wrong = Vec::new();
    let mut started = 0;
    for lines in LINES {
        let text = format!(
            "data-dir: /proc/none
listen-client-urls: http://{address}:{CLIENT_PORT}
advertise-client-urls: http://{address}:{CLIENT_PORT}
listen-peer-urls: http://{address}:{PEER_PORT}
initial-advertise-peer-urls: http://{address}:{PEER_PORT}
initial-cluster: default=http://{address}:{PEER_PORT}
{lines}
"
        );
        std::fs::write(&path, text).unwrap();
        let (ours, theirs) = (ours(&row, address), theirs(&etcd, &row, address));
        started += usize::from(matches!(theirs, Outcome::Starts(_)));
        if !ours.agrees(&theirs) {
            wrong.push(format!("{lines:?} {}", difference(&row, &ours, &theirs)));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!((20..LINES.len()).contains(&started), "{started} started");
}

#[test]
fn a_server_starts_from_the_keys_of_etcds_sample() {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    let path = dir.path().join("etcd.yml");
    let data_dir = member.data_dir.display();
    let text = sample(member.address).replace("data-dir:", &format!("data-dir: {data_dir}"));
    std::fs::write(&path, text).unwrap();
    member.flags = vec![format!("--config-file={}", path.display())];
    let server = member.start();
    assert!(member.data_dir.join("member").is_dir());
    if is_varve() {
        assert!(server.output().contains("read the configuration file"));
    }
    server.stop();
}
