//! No web page reaches the store unless `--cors` names it.
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use varve_testkit::HttpRequest;

use crate::harness::{CLIENT_PORT, Member, PEER_PORT, require_varve, scratch};

const PUT: &str = r#"{"key":"aw==","value":"dg=="}"#;
const ROUTES: [(&str, &str); 5] = [
    ("POST", "/v3/kv/put"),
    ("POST", "/v3beta/kv/put"),
    ("POST", "/%763/kv/put"),
    ("GET", "/v2/keys/"),
    ("GET", "/varve/space"),
];

fn member(dir: &std::path::Path, flags: &[&str]) -> Member {
    require_varve();
    let mut member = Member::new(dir);
    member.program.flags.clear();
    let v2 = ["--enable-v2", "--compat-version=3.5"];
    member
        .flags
        .extend(v2.iter().chain(flags).map(ToString::to_string));
    member
}

fn status(
    member: &Member,
    port: u16,
    (method, path): (&str, &str),
    headers: &[(&str, &str)],
) -> u16 {
    let mut request = HttpRequest::new(method, path).body(if method == "POST" { PUT } else { "" });
    for (name, value) in headers {
        request = request.header(name, value);
    }
    request.send((member.address, port)).unwrap().status()
}

#[test]
fn pages_are_refused_by_default() {
    let dir = scratch();
    let member = member(dir.path(), &[]);
    let server = member.start();
    let rebound = ("Host", "page.test:2379");
    let pages: [&[_]; 3] = [
        &[("Origin", "http://page.test")],
        &[("Origin", "null")],
        &[rebound, ("Origin", "http://page.test:2379")],
    ];
    for page in pages {
        for route in ROUTES
            .into_iter()
            .chain([("OPTIONS", "/v3/kv/put"), ("GET", "/v3/watch")])
        {
            assert_eq!(
                status(&member, CLIENT_PORT, route, page),
                403,
                "{route:?} {page:?}"
            );
        }
        for route in [("GET", "/members"), ("POST", "/raft")] {
            assert_eq!(
                status(&member, PEER_PORT, route, page),
                403,
                "{route:?} {page:?}"
            );
        }
    }
    // A GET after DNS rebinding has no origin.
    let page = [rebound, ("Accept-Language", "*")];
    assert_eq!(status(&member, PEER_PORT, ("GET", "/members"), &page), 403);
    for route in ROUTES.into_iter().filter(|(method, _)| *method == "GET") {
        assert_eq!(status(&member, CLIENT_PORT, route, &page), 403, "{route:?}");
    }
    assert!(
        server
            .get("/metrics")
            .unwrap()
            .contains("\netcd_mvcc_put_total 0\n")
    );

    let programs: [&[_]; 3] = [
        &[("Host", "service.test")],
        &[
            ("Host", "service.test"),
            ("Accept-Language", "*"),
            ("Sec-Fetch-Mode", "cors"),
        ],
        &[
            ("Host", "localhost:2379"),
            ("Origin", "http://localhost:2379"),
        ],
    ];
    for program in programs {
        for route in ROUTES {
            assert_eq!(
                status(&member, CLIENT_PORT, route, program),
                200,
                "{route:?} {program:?}"
            );
        }
    }
}

#[test]
fn libraries_reach_the_gateway_under_any_name() {
    let dir = scratch();
    let member = member(dir.path(), &[]);
    let _server = member.start();
    let node = [("Host", "service.test"), ("Accept-Language", "*")];
    assert_eq!(status(&member, CLIENT_PORT, ROUTES[0], &node), 200);
    for (origin, agent, expected) in [
        ("http://service.test", "python", "101"),
        ("https://service.test", "python", "101"),
        ("http://service.test", "Mozilla/5.0", "403"),
        ("http://page.test", "python", "403"),
    ] {
        let mut stream = TcpStream::connect((member.address, CLIENT_PORT)).unwrap();
        let request = format!(
            "GET /v3/watch HTTP/1.1\r\nHost: service.test\r\nOrigin: {origin}\r\nUser-Agent: {agent}\r\nAccept-Language: *\r\n\
             Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: a2V5\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).unwrap();
        let mut head = [0; 12];
        stream.read_exact(&mut head).unwrap();
        assert_eq!(&head[9..], expected.as_bytes(), "{origin} {agent}");
    }
}

#[test]
fn only_the_named_pages_are_served() {
    let dir = scratch();
    let member = member(dir.path(), &["--cors=http://a.test:80,https://b.test"]);
    let _server = member.start();
    for (origin, expected) in [
        ("http://a.test", 200),
        ("https://b.test", 200),
        ("http://b.test", 403),
        ("http://a.test:81", 403),
    ] {
        let status = status(&member, CLIENT_PORT, ROUTES[0], &[("Origin", origin)]);
        assert_eq!(status, expected, "{origin}");
    }
}
