//! What the server answers beside the store's own words, compared with a genuine etcd 3.4 header by header.
use std::net::Ipv4Addr;

use super::http::{ask, keys};
use super::member;
use crate::cluster::group::etcd_34;
use crate::harness::{Member, scratch};

/// Method, target, body and credentials. A body that begins with a brace is JSON, any other a form. Users: `root:pw` is
/// `cm9vdDpwdw==`, `u:pw` is `dTpwdw==`.
const REQUESTS: &[(&str, &str, &str, &str)] = &[
    // Paths and methods.
    ("GET", "/v2", "", ""),
    ("GET", "/v2/", "", ""),
    ("GET", "/v2/keysx", "", ""),
    ("GET", "/v2/keys//a/../b?recursive=true&sorted=true", "", ""),
    ("PUT", "/v2//keys/a", "value=1", ""),
    ("HEAD", "/v2/keys/./a", "", ""),
    ("PATCH", "/v2/keys/a", "value=1", ""),
    ("PUT", "/v2/machines", "", ""),
    ("GET", "/v2/machines/", "", ""),
    ("POST", "/v2/stats/store", "", ""),
    ("GET", "/v2/stats/other", "", ""),
    // Keys.
    ("PUT", "/v2/keys/a", "value=1", ""),
    (
        "PUT",
        "/v2/keys/a?value=2",
        "value=3&noValueOnSuccess=true",
        "",
    ),
    ("GET", "/v2/keys/a", "", ""),
    ("HEAD", "/v2/keys/a", "", ""),
    ("GET", "/v2/keys/a?quorum=true", "", ""),
    ("GET", "/v2/keys/missing", "", ""),
    ("PUT", "/v2/keys/a?prevExist=false", "value=1", ""),
    ("PUT", "/v2/keys/a", "value=1&ttl=x", ""),
    ("PUT", "/v2/keys/a", "value=%zz", ""),
    ("DELETE", "/v2/keys/a", "prevValue=3", ""),
    ("DELETE", "/v2/keys/a?prevValue=3", "", ""),
    ("PUT", "/v2/keys/json", "{\"value\":1}", ""),
    ("GET", "/v2/keys/a%20b%2Fc", "", ""),
    // Members.
    ("GET", "/v2/members", "", ""),
    ("GET", "/v2/members/", "", ""),
    ("GET", "/v2/members/leader", "", ""),
    ("GET", "/v2/members/x", "", ""),
    ("HEAD", "/v2/members", "", ""),
    ("POST", "/v2/members", "peerURLs=x", ""),
    ("POST", "/v2/members", "{\"peerURLs\":[]}", ""),
    ("POST", "/v2/members", "{\"peerURLs\":[\"ftp://h:1\"]}", ""),
    ("DELETE", "/v2/members/", "", ""),
    ("DELETE", "/v2/members/x", "", ""),
    ("DELETE", "/v2/members/abc", "", ""),
    (
        "PUT",
        "/v2/members/abc",
        "{\"peerURLs\":[\"http://10.0.0.9:2380\"]}",
        "",
    ),
    ("GET", "/v2/machines", "", ""),
    // Users and roles.
    ("GET", "/v2/auth/enable", "", ""),
    ("GET", "/v2/auth/users", "", ""),
    ("GET", "/v2/auth/roles", "", ""),
    ("GET", "/v2/auth/users/u", "", ""),
    ("PUT", "/v2/auth/enable", "", ""),
    ("DELETE", "/v2/auth/enable", "", ""),
    ("PUT", "/v2/auth/users/u", "{", ""),
    ("PUT", "/v2/auth/users/u", "{\"user\":\"v\"}", ""),
    ("PUT", "/v2/auth/users/u", "{\"user\":\"u\"}", ""),
    (
        "PUT",
        "/v2/auth/users/u",
        "{\"user\":\"u\",\"password\":\"pw\"}",
        "",
    ),
    (
        "PUT",
        "/v2/auth/users/u",
        "{\"user\":\"u\",\"password\":\"pw\",\"roles\":[\"r\"]}",
        "",
    ),
    (
        "PUT",
        "/v2/auth/users/w",
        "{\"user\":\"w\",\"password\":\"pw\",\"roles\":[\"r\"]}",
        "",
    ),
    (
        "PUT",
        "/v2/auth/users/u",
        "{\"user\":\"u\",\"roles\":[\"r\"],\"grant\":[\"s\"]}",
        "",
    ),
    (
        "PUT",
        "/v2/auth/users/u",
        "{\"user\":\"u\",\"grant\":[\"r\"]}",
        "",
    ),
    (
        "PUT",
        "/v2/auth/users/u",
        "{\"user\":\"u\",\"grant\":[\"r\"]}",
        "",
    ),
    (
        "PUT",
        "/v2/auth/users/u",
        "{\"user\":\"u\",\"revoke\":[\"s\"]}",
        "",
    ),
    ("PUT", "/v2/auth/users/u", "{\"user\":\"u\"}", ""),
    ("GET", "/v2/auth/users/u", "", ""),
    ("GET", "/v2/auth/users/u/x", "", ""),
    (
        "PUT",
        "/v2/auth/roles/r",
        "{\"role\":\"r\",\"permissions\":{\"kv\":{\"read\":[\"/a*\"]}}}",
        "",
    ),
    ("PUT", "/v2/auth/roles/r", "{\"role\":\"r\"}", ""),
    ("PUT", "/v2/auth/roles/root", "{\"role\":\"root\"}", ""),
    (
        "PUT",
        "/v2/auth/roles/r",
        "{\"role\":\"r\",\"grant\":{\"kv\":{\"write\":[\"/a/b\"]}}}",
        "",
    ),
    (
        "PUT",
        "/v2/auth/roles/r",
        "{\"role\":\"r\",\"grant\":{\"kv\":{\"write\":[\"/a/b\"]}}}",
        "",
    ),
    (
        "PUT",
        "/v2/auth/roles/r",
        "{\"role\":\"r\",\"revoke\":{\"kv\":{\"write\":[\"/x\"]}}}",
        "",
    ),
    (
        "PUT",
        "/v2/auth/roles/x",
        "{\"role\":\"x\",\"revoke\":{\"kv\":{\"write\":[\"/x\"]}}}",
        "",
    ),
    ("GET", "/v2/auth/roles/r", "", ""),
    ("GET", "/v2/auth/roles/root", "", ""),
    ("GET", "/v2/auth/roles", "", ""),
    ("GET", "/v2/auth/users/", "", ""),
    ("DELETE", "/v2/auth/users/w", "", ""),
    ("DELETE", "/v2/auth/users/w", "", ""),
    ("DELETE", "/v2/auth/roles/root", "", ""),
    ("DELETE", "/v2/auth/roles/x", "", ""),
    // Escaped names, and JSON as Go decodes it.
    (
        "PUT",
        "/v2/auth/users/j%C3%BC%20x%40y",
        "{\"user\":\"j\u{fc} x@y\",\"password\":\"pw\",\"grant\":null}",
        "",
    ),
    ("GET", "/v2/auth/users/j%C3%BC%20x%40y", "", ""),
    ("DELETE", "/v2/auth/users/j%C3%BC%20x%40y", "", ""),
    ("GET", "/v2/auth/users/a%2Fb", "", ""),
    (
        "PUT",
        "/v2/auth/users/c",
        r#"{"User":"c","Password":"pw","Roles":["a","a"]} rest"#,
        "",
    ),
    (
        "PUT",
        "/v2/auth/users/c",
        r#"{"user":"c","password":null,"grant":["b"]}"#,
        "",
    ),
    ("PUT", "/v2/auth/users/d", r#"["d","pw"]"#, ""),
    (
        "PUT",
        "/v2/auth/roles/my%20role",
        r#"{"role":"my role","permissions":{"KV":{"Read":["/x"],"Write":["/x"]}}}"#,
        "",
    ),
    (
        "PUT",
        "/v2/auth/roles/my%20role",
        r#"{"role":"my role","permissions":null,"revoke":{"kv":{"read":["/x"],"Write":["/x"]}}}"#,
        "",
    ),
    (
        "PUT",
        "/v2/members/%61bc",
        r#"{"peerUrls":["http://10.0.0.9:2380"]}"#,
        "",
    ),
    (
        "PUT",
        "/v2/auth/roles/r",
        r#"{"role":"r","grant":{"kv":{"read":["/dir/*"],"write":["/dir/*"]}}}"#,
        "",
    ),
    (
        "PUT",
        "/v2/auth/users/root",
        "{\"user\":\"root\",\"password\":\"pw\"}",
        "",
    ),
    ("PUT", "/v2/auth/enable", "", ""),
    ("PUT", "/v2/auth/enable", "", "cm9vdDpwdw=="),
    // Who may do what.
    ("PUT", "/v2/keys/guest", "value=1", ""),
    (
        "PUT",
        "/v2/auth/roles/guest",
        "{\"role\":\"guest\",\"revoke\":{\"kv\":{\"write\":[\"/*\"]}}}",
        "",
    ),
    (
        "PUT",
        "/v2/auth/roles/guest",
        "{\"role\":\"guest\",\"revoke\":{\"kv\":{\"write\":[\"/*\"]}}}",
        "cm9vdDpwdw==",
    ),
    ("PUT", "/v2/keys/guest", "value=2", ""),
    ("GET", "/v2/keys/guest", "", ""),
    ("PUT", "/v2/keys/a/b", "value=2", "dTpwdw=="),
    ("PUT", "/v2/keys/a/c", "value=2", "dTpwdw=="),
    ("GET", "/v2/keys/a?recursive=true", "", "dTpwdw=="),
    ("DELETE", "/v2/keys/a/b?recursive=true", "", "dTpwdw=="),
    ("POST", "/v2/keys/dir/", "value=1", "dTpwdw=="),
    ("GET", "/v2/keys/dir/?recursive=true", "", "dTpwdw=="),
    ("GET", "/v2/keys/dir%2F", "", "dTpwdw=="),
    ("GET", "/v2/keys/dir", "", "dTpwdw=="),
    ("PUT", "/v2/keys/a/b/", "value=3", "dTpwdw=="),
    ("DELETE", "/v2/keys/dir/?recursive=true", "", "dTpwdw=="),
    ("DELETE", "/v2/auth/users/%72oot", "", "cm9vdDpwdw=="),
    ("GET", "/v2/keys/guest", "", "dTp3cm9uZw=="),
    ("GET", "/v2/keys/guest", "", "nonsense"),
    ("GET", "/v2/members", "", ""),
    ("DELETE", "/v2/members/abc", "", ""),
    ("DELETE", "/v2/auth/users/root", "", "cm9vdDpwdw=="),
    ("DELETE", "/v2/auth/enable", "", "dTpwdw=="),
    ("DELETE", "/v2/auth/enable", "", "cm9vdDpwdw=="),
    ("GET", "/v2/auth/enable", "", ""),
];

/// An answer as text, without what differs by nature.
fn answer(at: Ipv4Addr, request: &(&str, &str, &str, &str)) -> String {
    let (method, target, body, credentials) = *request;
    let kind = if body.starts_with('{') {
        "application/json"
    } else {
        "application/x-www-form-urlencoded"
    };
    let answer = ask(at, method, target, (kind, body), credentials);
    let mut text = format!("{}\n", answer.status);
    for (name, value) in &answer.headers {
        let value = match name.as_str() {
            "date" | "x-etcd-cluster-id" | "x-raft-index" | "x-raft-term" => "-",
            _ => value.as_str(),
        };
        text.extend([name, ": ", value, "\n"]);
    }
    let body = answer.body.replace(&at.to_string(), "HOST");
    // A JSON parser's own words, and the member's id.
    let id = body
        .split("\"id\":\"")
        .nth(1)
        .and_then(|rest| rest.split('"').next());
    text + &id.map_or(body.clone(), |id| body.replace(id, "ID"))
}

#[test]
#[ignore = "needs etcd 3.4 (VARVE_ETCD34)"]
fn answers_are_those_of_etcd_3_4_to_the_last_header() {
    let etcd = etcd_34().unwrap();
    let dirs = [scratch(), scratch()];
    let mut ours = member(dirs[0].path());
    // This is etcd's default.
    ours.flags.push("--cors=*".to_owned());
    let theirs = Member {
        program: etcd,
        ..member(dirs[1].path())
    };
    let servers = [ours.start(), theirs.start()];
    for request in REQUESTS {
        let [ours, theirs] = [&ours, &theirs].map(|member| answer(member.address, request));
        // Addresses are of different lengths.
        let without_length = |text: &str| {
            let lines = text
                .lines()
                .filter(|line| !line.starts_with("content-length: "));
            lines.collect::<Vec<_>>().join("\n")
        };
        assert_eq!(
            without_length(&ours),
            without_length(&theirs),
            "{request:?}"
        );
    }
    for server in servers {
        server.stop();
    }
}

/// etcd redirects these requests to the clean path.
#[test]
fn escaped_dot_segments_bypass_no_check() {
    let dir = scratch();
    let member = member(dir.path());
    let at = member.address;
    let server = member.start();
    let status =
        |method, target, body| ask(at, method, target, ("application/json", body), "").status;
    assert_eq!(keys(at, "PUT", "/public/a", "value=1").0, 201);
    assert_eq!(keys(at, "PUT", "/secret", "value=1").0, 201);
    let root = r#"{"user":"root","password":"pw"}"#;
    assert_eq!(status("PUT", "/v2/auth/users/root", root), 201);
    let guest = r#"{"role":"guest","permissions":{"kv":{"read":["/public/*"]}}}"#;
    assert_eq!(status("PUT", "/v2/auth/roles/guest", guest), 201);
    for target in ["/v2/auth/users/%2e%2e", "/v2/auth/users/..%2fenabled"] {
        assert_eq!(status("DELETE", target, ""), 400, "{target}");
    }
    assert_eq!(status("PUT", "/v2/auth/enable", ""), 200);
    assert_eq!(keys(at, "GET", "/public/", "").0, 200);
    for key in [
        "/public/%2e%2e/secret",
        "/public/..%2fsecret/",
        "/public/%2e%2e/",
    ] {
        assert_eq!(keys(at, "GET", key, "").0, 401, "{key}");
    }
    server.stop();
}
