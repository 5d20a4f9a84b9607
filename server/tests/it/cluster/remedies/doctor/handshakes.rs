//! TLS handshakes that fail because of a certificate, and those that only look for an open port.
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpStream};
use std::path::Path;
use std::process::Command;

use tokio::io::AsyncReadExt as _;
use varve_diagnosis::Metrics;
use varve_testkit::{CLIENT_PORT, ClusterPermit, PEER_PORT, Process, is_healthy, program};
use varve_tls::TlsFiles;

use crate::client::block_on;
use crate::cluster::group::wait_for;
use crate::harness::{COMMAND_TIMEOUT, DIAL_TIMEOUT, own_address, require_varve, scratch};

const METRICS_PORT: u16 = CLIENT_PORT + 10;
const FAILURES: &str = "varve_tls_handshake_failures_total";

fn command(dir: &Path, name: &str, args: &str) -> Command {
    let mut command = Command::new(program(name));
    command.current_dir(dir).args(args.split(' '));
    command
}

/// Sends `bytes`, and returns once the member has closed the connection.
fn probe(address: (Ipv4Addr, u16), bytes: &[u8]) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(bytes).unwrap();
    // The member may have reset the connection.
    drop(stream.shutdown(Shutdown::Write));
    drop(stream.read_to_end(&mut Vec::new()));
}

fn fail_handshake((ip, port): (Ipv4Addr, u16), files: &TlsFiles) {
    block_on(async {
        let tcp = tokio::net::TcpStream::connect((ip, port)).await.unwrap();
        // In TLS 1.3, the client's handshake ends before the member checks its certificate.
        if let Ok(mut stream) = files.client().unwrap().connect(&ip.to_string(), tcp).await {
            stream.read_u8().await.unwrap_err();
        }
    });
}

#[test]
fn certificate_failures_are_reported_and_probes_are_not() {
    require_varve();
    let (dir, ip, _permit) = (scratch(), own_address(), ClusterPermit::acquire());
    let dir = dir.path();
    for ca in ["tls", "other"] {
        let args = format!("certs create {ca} --member a={ip},127.0.0.1 --client root");
        let output = command(dir, "varveutl", &args).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    let flags = format!(
        "--name=a --certs-dir=tls --advertise-host={ip}:{CLIENT_PORT} --listen-metrics-urls=http://{ip}:{METRICS_PORT}"
    );
    let _member = Process::spawn(&mut command(dir, "varve", &flags), dir.join("log")).unwrap();
    wait_for("the member", || {
        is_healthy((ip, METRICS_PORT)).then_some(())
    });
    let metrics = || {
        let request = varve_testkit::HttpRequest::new("GET", "/metrics");
        Metrics::parse(&request.send((ip, METRICS_PORT)).unwrap().text())
    };
    let doctor = || {
        let args = format!(
            "doctor --certs-dir=tls --endpoints={ip}:{CLIENT_PORT} {DIAL_TIMEOUT} {COMMAND_TIMEOUT}"
        );
        let report = command(dir, "varvectl", &args).output().unwrap().stdout;
        let report = String::from_utf8(report).unwrap();
        assert!(report.contains("is the leader"), "{report}");
        report
    };

    for port in [CLIENT_PORT, PEER_PORT] {
        // Nothing, plaintext, part of a record, a malformed ClientHello and the alert `handshake_failure`.
        for bytes in [
            &b""[..],
            b"GET / HTTP/1.0\r\n\r\n",
            &[22, 3, 1, 1, 0, 1],
            &[22, 3, 1, 0, 5, 1, 0, 0, 1, 3],
            &[21, 3, 3, 0, 2, 2, 40],
        ] {
            probe((ip, port), bytes);
        }
    }
    let report = doctor();
    assert!(!report.contains("handshake"), "{report}");
    assert_eq!(metrics().sum(FAILURES), Some(0.0));

    let files = |ca: &str, own: Option<&str>| TlsFiles {
        trusted_ca: Some(dir.join(ca).join("ca.crt")),
        cert: own.map_or_default(|own| dir.join(own).join("a.crt")),
        key: own.map_or_default(|own| dir.join(own).join("a.key")),
        ..TlsFiles::default()
    };
    for (listener, port) in [("client", CLIENT_PORT), ("peer", PEER_PORT)] {
        for (reason, files) in [
            ("server_certificate", files("other", Some("tls"))),
            ("client_certificate", files("tls", Some("other"))),
            ("no_certificate", files("tls", None)),
        ] {
            let labels = format!("listener=\"{listener}\",reason=\"{reason}\"");
            for count in [1.0, 2.0] {
                fail_handshake((ip, port), &files);
                wait_for(&labels, || {
                    (metrics().sum_of(FAILURES, &labels) == Some(count)).then_some(())
                });
            }
            let streak = metrics().sum_of("varve_tls_handshake_failure_streak_seconds", &labels);
            assert!(streak > Some(0.0), "{labels}");
        }
    }
    let report = doctor();
    for cause in [
        "clients reject its certificate",
        "it rejects clients' certificates",
        "peers reject its certificate",
        "it rejects peers' certificates",
    ] {
        assert!(report.contains(cause), "{cause}: {report}");
    }
}
