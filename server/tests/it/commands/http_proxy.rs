//! The reverse proxy for the v2 API, in front of servers that have it.
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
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
    assert_eq!(asked("GET", "*", "").0, 400);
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

/// Starts a member in `dir` that listens on `client_urls`. Returns its peer URL.
fn start_member(dir: &Path, client_urls: &str, flags: &[&str]) -> (String, Process) {
    let peer = format!("http://{}:{PEER_PORT}", own_address());
    let mut command = Command::new(binary().path);
    command.current_dir(dir).args(flags).args([
        "--name=s1",
        &format!("--listen-client-urls={client_urls}"),
        &format!("--advertise-client-urls={client_urls}"),
        &format!("--listen-peer-urls={peer}"),
        &format!("--initial-advertise-peer-urls={peer}"),
        &format!("--initial-cluster=s1={peer}"),
    ]);
    (peer, Process::run(dir, &mut command))
}

/// Starts a proxy in `dir` and waits until it knows a member. It never refreshes after that.
fn start_proxy(dir: &Path, peer: &str, flags: &[&str]) -> (Ipv4Addr, Process) {
    let address = own_address();
    let mut command = Command::new(binary().path);
    command.current_dir(dir).args(flags).args([
        "--proxy=on",
        "--proxy-refresh-interval=3600000",
        "--proxy-failure-wait=0",
        &format!("--data-dir=proxy-{address}"),
        &format!("--listen-client-urls=http://{address}:{CLIENT_PORT}"),
        &format!("--initial-cluster=s1={peer}"),
    ]);
    let mut proxy = Process::run(dir, &mut command);
    proxy.wait_for("v2 proxy started listening");
    varve_testkit::wait_for("the proxy to find the member", || {
        endpoints(address).contains("://").then_some(())
    });
    (address, proxy)
}

/// The proxy's client URLs, in the order in which it tries them.
fn endpoints(proxy: Ipv4Addr) -> String {
    ask(proxy, CLIENT_PORT, "GET", "/v2/config/local/proxy", "").1
}

fn wait_until_forwarding(proxy: Ipv4Addr) {
    varve_testkit::wait_for("the proxy to reach the member", || {
        (ask(proxy, CLIENT_PORT, "GET", "/version", "").0 == 200).then_some(())
    });
}

/// Otherwise a read can reach a member that has not applied the previous write.
#[test]
fn a_proxy_keeps_to_one_member_between_refreshes() {
    let dir = scratch();
    let urls = [(); 3].map(|()| format!("http://{}:{CLIENT_PORT}", own_address()));
    let (peer, _member) = start_member(dir.path(), &urls.join(","), &[]);
    let (address, _proxy) = start_proxy(dir.path(), &peer, &[]);
    let first = endpoints(address);
    for _ in 0..20 {
        assert_eq!(endpoints(address), first);
    }
}

#[test]
fn a_proxy_reaches_a_member_on_a_unix_socket() {
    let dir = scratch();
    let (peer, _member) = start_member(dir.path(), "unix://member:0", &[]);
    let (address, _proxy) = start_proxy(dir.path(), &peer, &[]);
    wait_until_forwarding(address);
}

#[test]
fn generated_certificates_do_not_change_how_a_proxy_dials_client_urls() {
    for requires_certificate in [false, true] {
        let dir = scratch();
        let authority = crate::certificates::Authority::new(dir.path());
        let host = own_address();
        let issued = authority.issue("member", 1, &[host.into()]);
        let (cert, key, ca) = (&issued.cert, &issued.key, authority.ca());
        let mut flags = vec!["--cert-file", cert, "--key-file", key];
        if requires_certificate {
            flags.extend(["--client-cert-auth", "--trusted-ca-file", &ca]);
        }
        let url = format!("https://{host}:{CLIENT_PORT}");
        let (peer, _member) = start_member(dir.path(), &url, &flags);
        let start = |flags: &[&str]| start_proxy(dir.path(), &peer, flags);
        if requires_certificate {
            let flags = [
                "--auto-tls",
                "--peer-cert-file",
                cert,
                "--peer-key-file",
                key,
            ];
            let (address, _proxy) = start(&flags);
            wait_until_forwarding(address);
        } else {
            let (trusting, _proxy) = start(&["--peer-auto-tls", "--peer-trusted-ca-file", &ca]);
            wait_until_forwarding(trusting);
            let (distrusting, _proxy) = start(&["--peer-auto-tls"]);
            assert_eq!(ask(distrusting, CLIENT_PORT, "GET", "/version", "").0, 502);
        }
    }
}
