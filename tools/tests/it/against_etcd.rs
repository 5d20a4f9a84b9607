//! varve-bench against a real etcd 3.5.1 (`VARVE_ETCD_DIR`): what it reports is what happened.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;
use varve_testkit::{
    CLIENT_PORT, ClusterPermit, PEER_PORT, Process, TIMEOUT, is_healthy, loopback_address,
    member_args,
};

/// A single-member cluster that stops at the end.
pub(crate) struct Etcd {
    runner: Runner,
    address: SocketAddr,
    dir: tempfile::TempDir,
    _permit: ClusterPermit,
}

enum Runner {
    Process(Process),
    Embedded { _server: Box<varve_server::Server> },
}

impl Etcd {
    /// Starts an embedded Varve member.
    pub(crate) fn varve() -> Self {
        let permit = ClusterPermit::acquire();
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let server = varve_server::Server::builder()
            .data_dir(dir.path().join("data"))
            .start()
            .unwrap();
        server.wait_ready(TIMEOUT).unwrap();
        Self {
            address: server.client_addr().unwrap(),
            runner: Runner::Embedded {
                _server: server.into(),
            },
            dir,
            _permit: permit,
        }
    }

    /// Starts an etcd process.
    pub(crate) fn start(binary: &Path) -> Self {
        Self::start_with(binary, &[])
    }

    pub(crate) fn start_with(binary: &Path, flags: &[&str]) -> Self {
        let permit = ClusterPermit::acquire();
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let ip = loopback_address();
        let address = SocketAddr::from((ip, CLIENT_PORT));
        let (client, peer) = (
            format!("http://{address}"),
            format!("http://{ip}:{PEER_PORT}"),
        );
        let mut command = Command::new(binary);
        command
            .args(member_args(
                "default",
                &dir.path().join("data"),
                &client,
                &peer,
            ))
            .arg(format!("--initial-cluster=default={peer}"))
            .args(flags);
        let mut process = Process::spawn(&mut command, dir.path().join("log")).unwrap();
        process
            .wait_until(TIMEOUT, |_| is_healthy(address))
            .unwrap();
        Self {
            runner: Runner::Process(process),
            address,
            dir,
            _permit: permit,
        }
    }

    /// Its data directory.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Where it serves its clients.
    pub(crate) fn endpoint(&self) -> String {
        self.address.to_string()
    }

    /// Runs the benchmark and returns its exit code and JSON.
    pub(crate) fn bench(&self, args: &[&str]) -> (Option<i32>, Value) {
        let pid = match &self.runner {
            Runner::Process(process) => process.id(),
            Runner::Embedded { .. } => std::process::id(),
        };
        let pid = pid.to_string();
        let endpoint = self.endpoint();
        let output: Output = Command::new(env!("CARGO_BIN_EXE_varve-bench"))
            .args(args)
            .args([
                "--endpoints",
                &endpoint,
                "--server-pid",
                &pid,
                "--output",
                "json",
            ])
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        let json = serde_json::from_slice(&output.stdout);
        (
            output.status.code(),
            json.unwrap_or_else(|e| panic!("{args:?}: {e}: {errors}")),
        )
    }
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn every_request_reaches_the_server_and_is_reported() {
    check_benchmarks(&Etcd::start(&varve_testkit::etcd35("etcd")));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn every_request_reaches_varve_and_is_reported() {
    check_benchmarks(&Etcd::varve());
}

fn check_benchmarks(etcd: &Etcd) {
    let good = |args: &[&str], requests: u64| {
        let (code, json) = etcd.bench(args);
        assert_eq!(code, Some(0), "{args:?}: {json}");
        assert_eq!(json["requests"], requests, "{args:?}");
        assert_eq!(json["errors"], 0, "{args:?}");
        assert!(json["latency_us"]["p50"].as_f64().unwrap() > 0.0);
        json
    };

    // 300 puts make 300 revisions after the first.
    let space = ["--key-space-size", "100"];
    let put = [
        "put",
        "--total",
        "300",
        "--clients",
        "7",
        "--conns",
        "3",
        "--check-hashkv",
    ];
    let json = good(&[&put[..], &space, &["--sequential-keys"]].concat(), 300);
    assert_eq!(json["hash_kv"]["revision"], 301);
    assert!(json["server"]["written_bytes"].as_u64().unwrap() > 0);
    // At a rate: the last of 100 is due 99 ms after the first.
    let json = good(
        &["put", "--total", "100", "--rate", "1000", "--clients", "3"],
        100,
    );
    assert!(json["seconds"].as_f64().unwrap() >= 0.099);
    // 20 transactions, 20 revisions; compaction while it runs leaves the newest.
    good(
        &[&["txn-put", "--total", "20", "--txn-ops", "5"][..], &space].concat(),
        20,
    );
    let json = good(&["put", "--total", "1", "--check-hashkv"], 1);
    assert_eq!(json["hash_kv"]["revision"], 422);

    good(
        &[
            &["range", "--total", "50", "--consistency", "s"][..],
            &space,
        ]
        .concat(),
        50,
    );
    good(&["range", "--prefix", "--paginate", "--total", "3"], 3);
    let watch = [
        "watch-latency",
        "--streams",
        "3",
        "--watchers-per-stream",
        "4",
    ];
    let (code, json) =
        etcd.bench(&[&watch[..], &["--put-total", "20", "--put-rate", "0"]].concat());
    assert_eq!(code, Some(0), "{json}");
    assert_eq!(json["watch-latency-put"]["requests"], 20);
    assert_eq!(json["watch-latency-watch"]["requests"], 240);
    assert_eq!(json["watch-latency-watch-from-put-start"]["requests"], 240);

    // What the server refuses is an error of the report and of the exit code.
    // Both servers limit a transaction to 128 operations.
    let (code, json) = etcd.bench(&[
        "txn-put",
        "--txn-ops",
        "129",
        "--key-space-size",
        "1000",
        "--total",
        "5",
    ]);
    assert_eq!(
        (code, &json["errors"], &json["requests"]),
        (Some(1), &5.into(), &0.into())
    );
}
