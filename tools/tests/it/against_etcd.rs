//! varve-bench against a real etcd 3.5.1 (`VARVE_ETCD_DIR`): what it reports is what happened.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;

/// A single-member cluster that stops at the end.
pub(crate) struct Etcd {
    runner: Runner,
    address: SocketAddr,
    dir: tempfile::TempDir,
}

enum Runner {
    Process(Child),
    Embedded(Option<Box<varve_server::Server>>),
}

impl Etcd {
    /// Starts an embedded Varve member.
    pub(crate) fn varve() -> Self {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let server = varve_server::Server::builder()
            .data_dir(dir.path().join("data"))
            .start()
            .unwrap();
        server.wait_ready(Duration::from_mins(1)).unwrap();
        Self {
            address: server.client_addr().unwrap(),
            runner: Runner::Embedded(Some(server.into())),
            dir,
        }
    }

    /// Starts an etcd process; `number` tells it from others of this process.
    pub(crate) fn start(binary: &PathBuf, number: u8) -> Self {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let [.., high, low] = std::process::id().to_be_bytes();
        let address = Ipv4Addr::new(127, high | 0x80, low, number);
        let (client, peer) = (
            format!("http://{address}:2379"),
            format!("http://{address}:2380"),
        );
        let child = Command::new(binary)
            .arg("--data-dir")
            .arg(dir.path().join("data"))
            .args([
                "--listen-client-urls",
                &client,
                "--advertise-client-urls",
                &client,
            ])
            .args([
                "--listen-peer-urls",
                &peer,
                "--initial-advertise-peer-urls",
                &peer,
            ])
            .args(["--initial-cluster", &format!("default={peer}")])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let etcd = Self {
            runner: Runner::Process(child),
            address: (address, 2379).into(),
            dir,
        };
        let give_up = Instant::now() + Duration::from_mins(1);
        while !etcd.is_healthy() {
            assert!(Instant::now() < give_up, "etcd did not become healthy");
            std::thread::sleep(Duration::from_millis(20));
        }
        etcd
    }

    /// Its data directory.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Where it serves its clients.
    pub(crate) fn endpoint(&self) -> String {
        self.address.to_string()
    }

    fn is_healthy(&self) -> bool {
        let Ok(mut stream) = TcpStream::connect(self.address) else {
            return false;
        };
        let request = format!("GET /health HTTP/1.0\r\nHost: {}\r\n\r\n", self.address);
        let mut answer = String::new();
        stream.write_all(request.as_bytes()).is_ok()
            && stream.read_to_string(&mut answer).is_ok()
            && answer.contains(r#""health":"true""#)
    }

    /// Runs the benchmark and returns its exit code and JSON.
    pub(crate) fn bench(&self, args: &[&str]) -> (Option<i32>, Value) {
        let pid = match &self.runner {
            Runner::Process(child) => child.id(),
            Runner::Embedded(_) => std::process::id(),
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

impl Drop for Etcd {
    fn drop(&mut self) {
        match &mut self.runner {
            Runner::Process(child) => {
                drop(child.kill());
                drop(child.wait());
            }
            Runner::Embedded(server) => drop(server.take()),
        }
    }
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn every_request_reaches_the_server_and_is_reported() {
    check_benchmarks(&Etcd::start(&varve_testkit::etcd35("etcd"), 1));
}

#[test]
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
