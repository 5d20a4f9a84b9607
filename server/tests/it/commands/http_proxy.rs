//! The reverse proxy for the v2 API, in front of servers that have it.
use std::path::Path;
use std::process::Command;

use super::{Process, ask, with_v2_member};
use crate::harness::{
    CLIENT_PORT, Member, PEER_PORT, Program, binary, own_address, test_varve_and_etcd,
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
    let (address, _proxy) = start("on", "nobody=http://127.0.0.1:1");
    assert_eq!(ask(address, CLIENT_PORT, "GET", "/v2/keys/a", "").0, 200);
}
