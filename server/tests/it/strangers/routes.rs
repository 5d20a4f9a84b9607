//! Calls every route that the security page lists, and checks that the source has no others.
use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Value, json};
use varve_testkit::{HttpRequest, HttpResponse};

use super::{ROOT, SECRET, ctl, enable_auth, member, walk};
use crate::harness::{CLIENT_PORT, PEER_PORT, scratch};

const METRICS_PORT: u16 = 2381;
const HTTP_PORT: u16 = 2382;
const LIMITS: [&str; 2] = [
    "--prefix-quota=/canary/=1MiB",
    "--user-rate-limit=canary-user=1000",
];

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

/// The code spans in the first column of the table under a heading.
fn listed(heading: &str) -> BTreeSet<String> {
    let page = read("../docs/guide/src/security.md");
    let (_, section) = page.split_once(&format!("\n### {heading}\n")).unwrap();
    let lines = section.lines().take_while(|line| !line.starts_with('#'));
    let cells = lines.filter_map(|line| line.strip_prefix('|')?.split('|').next());
    let spans = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    spans.map(str::to_owned).collect()
}

/// The string literals in `code` that consist of `prefix` and a name.
fn literals(code: &str, prefix: &str) -> BTreeSet<String> {
    let is_name = |name: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_/".contains(c);
        !name.is_empty() && name.chars().all(is_allowed)
    };
    let pieces = code.split('"');
    let found = pieces.filter(|piece| piece.strip_prefix(prefix).is_some_and(is_name));
    found.map(str::to_owned).collect()
}

/// The names that the console's two routers match.
fn console_pages() -> BTreeSet<String> {
    let code = read("../internal/console/src/console.rs");
    let patterns = code.lines().filter_map(|line| line.split_once(" => "));
    let patterns = patterns.filter(|(pattern, _)| pattern.trim_start().starts_with('"'));
    let names = patterns.flat_map(|(pattern, _)| pattern.split('"').skip(1).step_by(2));
    names.map(|name| format!("/console/{name}")).collect()
}

#[test]
fn the_security_page_lists_every_route() {
    let (peer, reports) = (listed("Peer routes"), listed("Reports"));
    assert_eq!(literals(&read("src/peers/routes.rs"), "/varve/"), peer);
    assert_eq!(literals(&read("src/listen/reports.rs"), "/varve/"), reports);
    let files = walk(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
    for file in files.iter().filter(|file| file.is_file()) {
        let code = String::from_utf8_lossy(&std::fs::read(file).unwrap()).into_owned();
        for route in literals(&code, "/varve/") {
            let is_listed = peer.contains(&route) || reports.contains(&route);
            assert!(is_listed, "{route} in {}", file.display());
        }
    }
    let etcds = [
        "/debug/events",
        "/debug/pprof",
        "/debug/requests",
        "/debug/vars",
        "/downgrade/enabled",
        "/health",
        "/leases",
        "/leases/internal",
        "/members",
        "/members/hashkv",
        "/members/promote/",
        "/metrics",
        "/raft",
        "/raft/",
        "/v3",
        "/version",
    ];
    for router in ["peer_http.rs", "http.rs", "http/operations.rs"] {
        for route in literals(&read(&format!("src/listen/{router}")), "/") {
            assert!(etcds.contains(&route.as_str()), "{route} in {router}");
        }
    }
}

#[track_caller]
fn assert_reveals_nothing(what: &str, response: &HttpResponse) {
    let text = response.text();
    // The others are a password hash and `/canary` in Base64.
    for secret in [SECRET, "$2a$", "$2b$", "L2NhbmFy"] {
        assert!(!text.contains(secret), "{what}: {text}");
    }
}

#[test]
fn no_route_gives_a_key_a_value_or_a_user_to_a_caller_without_credentials() {
    let dir = scratch();
    let mut member = member(dir.path(), &["--console=write", LIMITS[0], LIMITS[1]]);
    let address = member.address;
    member.flags.push(format!(
        "--listen-metrics-urls=http://{address}:{METRICS_PORT}"
    ));
    let server = member.start();
    let url = server.url();
    let granted = ctl(&url, &["lease", "grant", "600"]);
    let lease = granted.split(' ').nth(1).unwrap();
    ctl(
        &url,
        &["put", "/canary/key", "canary-value", "--lease", lease],
    );
    ctl(&url, &["user", "add", "canary-user:canary-password"]);
    assert!(server.get("/metrics").unwrap().contains("canary-user"));
    enable_auth(&url);
    let send = |request: HttpRequest, port| request.send((address, port)).unwrap();

    let members = send(HttpRequest::get("/members"), PEER_PORT);
    let cluster_id = members.header("X-Etcd-Cluster-ID").unwrap();
    let list: Value = serde_json::from_slice(members.body()).unwrap();
    // Each route ignores the others' fields.
    let body = json!({
        "id": list[0]["id"], "commit": 5, "index": 5, "term": 2, "revision": 2, "hash_keys": true, "checks_quorum": true,
        "peer_urls": list[0]["peerURLs"], "had_log": true, "route": "/varve/snapshot", "ticket": "",
        "is_paced": false, "log_may_return": false, "aliases": [], "max_learners": 1, "early": "NoData",
    });
    for route in listed("Peer routes") {
        let request = HttpRequest::new("POST", &route).body(body.to_string());
        assert_eq!(send(request.clone(), PEER_PORT).status(), 412, "{route}");
        let request = request.header("X-Etcd-Cluster-ID", cluster_id);
        let response = send(request.clone(), PEER_PORT);
        assert_reveals_nothing(&route, &response);
        let is_refused = matches!(&*route, "/varve/snapshot" | "/varve/promote");
        assert_eq!(
            response.status(),
            if is_refused { 403 } else { 200 },
            "{route}"
        );
        for port in [CLIENT_PORT, METRICS_PORT] {
            assert_eq!(send(request.clone(), port).status(), 404, "{route}");
        }
    }
    assert!(ctl(&url, &[ROOT, "member", "list"]).ends_with("false\n"));

    for route in listed("Reports") {
        for (port, status) in [(CLIENT_PORT, 401), (METRICS_PORT, 404)] {
            let response = send(
                HttpRequest::get(&format!("{route}?revisions=2&ago=0")),
                port,
            );
            assert_eq!(response.status(), status, "{route}");
            assert_reveals_nothing(&route, &response);
        }
    }

    let pages = console_pages();
    assert!(pages.contains("/console/keys") && pages.contains("/console/write"));
    for page in pages {
        let response = send(HttpRequest::get(&page), CLIENT_PORT);
        assert_reveals_nothing(&page, &response);
        let is_sent_away = response
            .header("Location")
            .is_some_and(|to| to.starts_with("sign-in"));
        let is_refused = is_sent_away || response.status() >= 400;
        assert!(
            is_refused || page == "/console/sign-in",
            "{page}: {response:?}"
        );
        let form = HttpRequest::new("POST", &page).form("key=a&value=b");
        assert_eq!(send(form, CLIENT_PORT).status(), 403, "{page}");
        assert_eq!(send(HttpRequest::get(&page), METRICS_PORT).status(), 404);
    }

    for port in [CLIENT_PORT, METRICS_PORT] {
        for route in [
            "/metrics",
            "/health",
            "/livez?verbose",
            "/readyz?verbose",
            "/debug/pprof/heap",
        ] {
            assert_reveals_nothing(route, &send(HttpRequest::get(route), port));
        }
        let metrics = send(HttpRequest::get("/metrics"), port).text();
        assert!(metrics.contains("varve_user_rate_limit{user=\"#1\"} 1000\n"));
    }
}

#[test]
fn a_separate_http_port_without_the_gateway_serves_no_keys() {
    let dir = scratch();
    let mut member = member(dir.path(), &["--enable-grpc-gateway=false", LIMITS[0]]);
    let address = member.address;
    // The harness checks the health at the usual port.
    let grpc = format!("http://{address}:{HTTP_PORT}");
    member.flags.extend([
        format!("--listen-client-urls={grpc}"),
        format!("--advertise-client-urls={grpc}"),
        format!("--listen-client-http-urls=http://{address}:{CLIENT_PORT}"),
    ]);
    let server = member.start();
    ctl(&grpc, &["put", "/canary/key", "canary-value"]);
    for route in listed("Reports").into_iter().chain(console_pages()) {
        let response = HttpRequest::get(&route).send((address, CLIENT_PORT));
        assert_eq!(response.unwrap().status(), 404, "{route}");
    }
    assert!(!server.get("/metrics").unwrap().contains(SECRET));
    let report = HttpRequest::get("/varve/metrics").send((address, HTTP_PORT));
    assert!(report.unwrap().text().contains(SECRET));
}
