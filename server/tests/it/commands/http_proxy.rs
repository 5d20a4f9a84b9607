//! The reverse proxy for the v2 API, in front of servers that have it.
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use varve_testkit::{HttpRequest, TIMEOUT};

use super::{Process, ask, with_v2_member};
use crate::harness::{
    CLIENT_PORT, Member, PEER_PORT, Program, binary, own_address, scratch, test_varve_and_etcd,
};

fn a_proxy_of_the_v2_api_passes_requests_on(program: Program) {
    with_v2_member(program, passes_requests_on);
}
test_varve_and_etcd!(a_proxy_of_the_v2_api_passes_requests_on);

fn passes_requests_on(dir: &Path, member: &Member) {
    let server = member.start();
    let start = |mode: &str, cluster: &str| {
        let address = own_address();
        // The writable proxy never retries a failed member during the test, and the read-only one soon does.
        let failure_wait = if mode == "on" { 3_600_000 } else { 200 };
        let mut command = Command::new(binary().path);
        command
            .args([
                &format!("--proxy={mode}"),
                &format!("--proxy-failure-wait={failure_wait}"),
                "--cors=http://page:80",
                "--data-dir",
            ])
            .arg(dir.join(mode))
            .arg(format!(
                "--listen-client-urls=http://{address}:{CLIENT_PORT}"
            ))
            .arg(format!(
                "--advertise-client-urls=http://{address}:{CLIENT_PORT}"
            ))
            .arg(format!("--initial-cluster={cluster}"));
        let mut proxy = Process::run(dir, &mut command);
        proxy.wait_for("v2 proxy started listening");
        (address, proxy)
    };
    let cluster = format!("s1=http://{}:{PEER_PORT}", member.address);
    let (address, proxy) = start("on", &cluster);
    let asked = |method, path, form| ask(address, CLIENT_PORT, method, path, form);
    assert_eq!(asked("PUT", "/v2/keys/a", "value=1").0, 201);
    let (status, body) = asked("GET", "/v2/keys/a", "");
    assert!(
        status == 200 && body.contains(r#""value":"1""#),
        "{status} {body}"
    );
    let (_, body) = asked("GET", "/v2/config/local/proxy", "");
    assert!(body.contains(&server.url()), "{body}");
    let (_, metrics) = asked("GET", "/metrics", "");
    let handled = r#"etcd_proxy_handled_total{code="201",method="PUT"} 1"#;
    assert!(metrics.contains(handled), "{metrics}");
    for method in ["OPTIONS", "GET"] {
        let request = HttpRequest::new(method, "/v2/keys/a").header("Origin", "http://page:80");
        let response = request.send((address, CLIENT_PORT)).unwrap();
        let allowed = response.header("access-control-allow-origin");
        assert_eq!((response.status(), allowed), (200, Some("http://page:80")));
    }
    let (readonly, _proxy) = start("readonly", &cluster);
    assert_eq!(
        ask(readonly, CLIENT_PORT, "PUT", "/v2/keys/a", "value=2").0,
        501
    );
    assert_eq!(ask(readonly, CLIENT_PORT, "GET", "/v2/keys/a", "").0, 200);
    server.kill();
    assert_eq!(ask(readonly, CLIENT_PORT, "GET", "/v2/keys/a", "").0, 502);
    assert_eq!(asked("GET", "/v2/keys/a", "").0, 502);
    assert_eq!(asked("GET", "/v2/keys/a", "").0, 503);
    let _server = member.start();
    varve_testkit::wait_for("the proxy to retry the member", || {
        (ask(readonly, CLIENT_PORT, "GET", "/v2/keys/a", "").0 == 200).then_some(())
    });
    // A proxy remembers its members.
    drop(proxy);
    let (address, mut proxy) = start("on", "nobody=http://127.0.0.1:1");
    assert_eq!(ask(address, CLIENT_PORT, "GET", "/v2/keys/a", "").0, 200);
    // An open watch does not delay its shutdown.
    let mut watch = TcpStream::connect((address, CLIENT_PORT)).unwrap();
    let request = b"GET /v2/keys/a?wait=true HTTP/1.1\r\nHost: proxy\r\n\r\n";
    watch.write_all(request).unwrap();
    watch.read_exact(&mut [0]).unwrap();
    assert!(proxy.0.stop(TIMEOUT).unwrap().success());
    assert!(!proxy.output().contains("drain timeout expired"));
}

#[test]
fn a_proxy_needs_only_a_ca_bundle_to_reach_tls_members() {
    let dir = scratch();
    let authority = crate::certificates::Authority::new(dir.path());
    let mut member = Member::new(dir.path());
    let issued = authority.issue("member", 1, &[member.address.into()]);
    let peer = format!("https://{}:{PEER_PORT}", member.address);
    let client = format!("{}:{CLIENT_PORT}", member.address);
    member.flags.extend([
        format!("--listen-client-urls=http://{client},https://{client}"),
        format!("--advertise-client-urls=https://{client}"),
        format!("--listen-peer-urls={peer}"),
        format!("--initial-advertise-peer-urls={peer}"),
        format!("--initial-cluster=s1={peer}"),
        format!("--cert-file={}", issued.cert),
        format!("--key-file={}", issued.key),
        format!("--peer-cert-file={}", issued.cert),
        format!("--peer-key-file={}", issued.key),
    ]);
    let _server = member.start();
    let address = own_address();
    let mut proxy = Process::start(
        dir.path(),
        &[
            "--proxy=on",
            &format!("--data-dir={}", dir.path().join("proxy").display()),
            &format!("--listen-client-urls=http://{address}:{CLIENT_PORT}"),
            &format!("--initial-cluster=s1={peer}"),
            &format!("--peer-trusted-ca-file={}", authority.ca()),
        ],
    );
    proxy.wait_for("v2 proxy started listening");
    varve_testkit::wait_for("the proxy to reach the member", || {
        (ask(address, CLIENT_PORT, "GET", "/version", "").0 == 200).then_some(())
    });
}
