//! A client without credentials cannot use memory beyond the budget, or change the membership.
use std::io::Write as _;
use std::net::TcpStream;

use varve_testkit::{HttpRequest, wait_for};

use crate::harness::{CLIENT_PORT, Member, require_varve, scratch};

fn member(dir: &std::path::Path) -> Member {
    require_varve();
    let mut member = Member::new(dir);
    member.program.flags.clear();
    let flags = [
        "--enable-v2",
        "--console=write",
        "--bcrypt-cost=4",
        "--max-in-flight-bytes=16777216",
    ];
    member.flags.extend(flags.map(String::from));
    member
}

#[test]
fn unfinished_bodies_wait_for_the_memory_budget_on_every_route() {
    let dir = scratch();
    let member = member(dir.path());
    let server = member.start();
    let is_waiting = || {
        !server
            .get("/metrics")
            .unwrap()
            .contains("\nvarve_client_waiting_calls 0\n")
    };
    let post = |path| {
        format!("POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2000000\r\n\r\n")
            .into_bytes()
    };
    // The frame has 2 MiB and a zero mask.
    let websocket = b"GET /v3/watch HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
        Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: a2V5\r\n\r\n\x81\xff\0\0\0\0\0\x20\0\0\0\0\0\0";
    for head in [
        post("/console/undo"),
        post("/v3/kv/put"),
        post("/v2/keys/a"),
        websocket.to_vec(),
    ] {
        let request = [&head[..], b"{\"key\":\"", &vec![b'a'; 20_000]].concat();
        let connections = [(); 12].map(|()| {
            let mut stream = TcpStream::connect((member.address, CLIENT_PORT)).unwrap();
            stream.write_all(&request).unwrap();
            stream
        });
        wait_for(&String::from_utf8_lossy(&head), || {
            is_waiting().then_some(())
        });
        drop(connections);
        wait_for("the memory to be released", || {
            (!is_waiting()).then_some(())
        });
    }
}

#[test]
fn v3_authentication_protects_the_v2_members_api() {
    let dir = scratch();
    let mut member = member(dir.path());
    let log = dir.path().join("audit.log");
    member.flags.push(format!("--audit-log={}", log.display()));
    let server = member.start();
    let send = |method, path: &str, body: &str| {
        let request = HttpRequest::new(method, path).header("Content-Type", "application/json");
        request
            .body(body)
            .send((member.address, CLIENT_PORT))
            .unwrap()
            .text()
    };
    send(
        "POST",
        "/v3/auth/user/add",
        r#"{"name":"root","password":"pw"}"#,
    );
    send(
        "POST",
        "/v3/auth/user/grant",
        r#"{"user":"root","role":"root"}"#,
    );
    send("POST", "/v3/auth/enable", "{}");
    let before = send("GET", "/v2/members", "");
    let list: serde_json::Value = serde_json::from_str(&before).unwrap();
    let own = format!("/v2/members/{}", list["members"][0]["id"].as_str().unwrap());
    let urls = format!(r#"{{"peerURLs":["http://{}:1"]}}"#, member.address);
    for (method, path) in [("PUT", &*own), ("POST", "/v2/members"), ("DELETE", &own)] {
        let response = send(method, path, &urls);
        assert!(
            response.contains("v3 authentication is enabled"),
            "{method}: {response}"
        );
    }
    assert_eq!(send("GET", "/v2/members", ""), before);
    server.stop();
    let records = std::fs::read_to_string(log).unwrap();
    assert_eq!(records.matches(r#""method":"Member"#).count(), 3);
}
