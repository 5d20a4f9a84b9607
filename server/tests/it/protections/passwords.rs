//! A member that is asked for password authentication serves no data without it.
use std::path::Path;

use varve_testkit::{CLIENT_PORT, ClusterPermit, HttpRequest, loopback_address};

use super::{Settings, accepted, add_certificate, certs_dir, exchange, refused};
use crate::commands::Process;
use crate::harness::{Member, scratch};
use crate::preflight::expect;

#[test]
fn any_name_for_password_authentication_requires_it() {
    for variable in [
        "ETCD_REQUIRE_AUTH=true",
        "ETCD_ROOT_PASSWORD=no",
        "ETCD_ROOT_PASSWORD=--auto-tls",
        "ETCD_ROOT_PASWORD=x",
        "ETCD_ROOT_PASSWORD_FILE=/run/x",
        "ETCD_ENABLE_AUTH=yes",
        "ETCD_AUTH=true",
        "ETCD_ADMIN_PASSWORD=x",
        "ETCD_BASIC_AUTH=on",
        "ETCD_AUTH_MODE=password",
        "ETCD_DISABLE_AUTH=false",
        "ETCD_ENABLEAUTH=true",
        "ETCD_ENABLE_AUTHENTIFICATION=true",
        "ETCD_DISABLE_ANONYMOUS=true",
        "ALLOW_NONE_AUTHENTICATION=no",
    ] {
        let required = accepted(variable, "").required_auth.expect(variable);
        assert!(variable.starts_with(required.setting()), "{variable}");
    }
    assert!(
        accepted("", "auth: {enabled: true}")
            .required_auth
            .is_some()
    );
    let others = "ETCD_ROOT_PASSWORD= ETCD_ENABLE_AUTH=no ETCD_AUTH_TOKEN=simple ETCD_AUTH_USER=app \
        ALLOW_NONE_AUTHENTICATION=yes";
    assert!(accepted(others, "").required_auth.is_none());
}

#[test]
fn an_empty_root_password_is_refused_unless_a_file_has_one() {
    let blank = "ETCD_ROOT_PASSWORD= ALLOW_NONE_AUTHENTICATION=";
    refused(blank, "", &["ETCD_ROOT_PASSWORD is empty"]);
    let file = accepted(&format!("{blank} ETCD_ROOT_PASSWORD_FILE=/run/x"), "");
    assert!(file.required_auth.unwrap().has_password());

    let blank = "ETCD_ROOT_PASSWORD_FILE=";
    refused(blank, "", &["ETCD_ROOT_PASSWORD_FILE is empty"]);
    let variable = accepted(&format!("{blank} ETCD_ROOT_PASSWORD=x"), "");
    assert!(variable.required_auth.unwrap().has_password());
    let open = accepted(&format!("{blank} ALLOW_NONE_AUTHENTICATION=yes"), "");
    assert!(open.required_auth.is_none());
}

#[test]
fn a_stranger_changes_nothing_before_authentication_is_enabled() {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    let flags = ["--enable-v2", "--bcrypt-cost=4", "--log-level=debug"];
    member.flags.extend(flags.map(str::to_owned));
    let address = member.address;
    let call = |method: &str, path: &str, token: Option<&str>, body: &str| {
        let mut request = HttpRequest::new(method, path).body(body);
        if let Some(token) = token {
            request = request.header("Authorization", token);
        }
        let response = request.send((address, CLIENT_PORT)).unwrap();
        (response.status(), response.text())
    };
    let post = |path: &str, body: &str| call("POST", &format!("/v3/{path}"), None, body);
    let key = r#"{"key":"YQ=="}"#;
    let root = r#"{"name":"root","password":"hunter2"}"#;
    let other_root = r#"{"name":"root","password":"other"}"#;
    let role = ("auth/role/add", r#"{"name":"root"}"#);
    let grant = ("auth/user/grant", r#"{"user":"root","role":"root"}"#);

    let server = member.start();
    for (path, body) in [("auth/user/add", other_root), role, grant] {
        assert_eq!(post(path, body).0, 200, "{path}");
    }
    // Without the setting, v3 authentication closes v2's users, but not its keys.
    assert_eq!(post("auth/enable", "{}").0, 200);
    let v2_root = r#"{"user":"root","password":"hunter2"}"#;
    assert_eq!(call("PUT", "/v2/auth/users/root", None, v2_root).0, 401);
    assert_eq!(call("PUT", "/v2/keys/a?value=1", None, "").0, 201);
    let log_in = |user: &str| {
        let login: serde_json::Value =
            serde_json::from_str(&post("auth/authenticate", user).1).unwrap();
        login["token"].as_str().unwrap().to_owned()
    };
    let token = log_in(other_root);
    assert_eq!(call("POST", "/v3/auth/disable", Some(&token), "{}").0, 200);
    server.stop();
    member.wrapper = ["env", "ETCD_ROOT_PASSWORD=hunter2\n"]
        .map(str::to_owned)
        .into();
    let server = member.start();

    let learner = format!(r#"{{"peerURLs":["http://{address}:1"],"isLearner":true}}"#);
    let no_password = r#"{"name":"root","password":"hunter2","options":{"no_password":true}}"#;
    for (path, body) in [
        ("kv/put", key),
        ("lease/grant", r#"{"TTL":60}"#),
        ("cluster/member/add", learner.as_str()),
        ("maintenance/alarm", r#"{"action":1,"alarm":1}"#),
        ("auth/user/add", other_root),
        ("auth/user/add", no_password),
        ("auth/user/add", r#"{"name":"eve","password":"hunter2"}"#),
        ("auth/user/changepw", other_root),
        ("auth/user/delete", r#"{"name":"root"}"#),
        ("auth/user/grant", r#"{"user":"eve","role":"root"}"#),
        ("auth/role/add", r#"{"name":"eve"}"#),
        ("auth/enable", "{}"),
    ] {
        let (status, text) = post(path, body);
        assert!(
            status == 403 && text.contains("ETCD_ROOT_PASSWORD"),
            "{path} {body}: {text}"
        );
    }
    let (_, text) = post("auth/user/add", other_root);
    assert!(text.contains("wrong password for root"), "{text}");
    assert_eq!(post("kv/range", key).0, 403);
    assert_eq!(call("GET", "/v2/keys/a", None, "").0, 403);
    assert_eq!(call("GET", "/varve/space", None, "").0, 403);
    let waits = || {
        server
            .get("/metrics")
            .unwrap()
            .contains("varve_server_awaits_auth 1")
    };
    assert!(waits());

    for (path, body) in [
        ("maintenance/status", "{}"),
        ("maintenance/alarm", "{}"),
        ("cluster/member/list", "{}"),
        ("auth/user/add", root),
        grant,
        ("auth/enable", "{}"),
    ] {
        assert_eq!(post(path, body).0, 200, "{path}");
    }
    let token = log_in(root);
    let token = Some(token.as_str());
    let (_, text) = call("POST", "/v3/auth/disable", token, "{}");
    assert!(text.contains("requires authentication"), "{text}");
    assert_eq!(call("POST", "/v3/kv/put", token, key).0, 200);
    assert!(!waits());
    assert_only_root_opens_v2(&call, v2_root);
    let log = server.output();
    assert!(
        !log.contains("hunter2") && !log.contains("variable ETCD_ROOT_PASSWORD"),
        "{log}"
    );
}

/// `call` takes a method, a path, an `Authorization` header and a body.
fn assert_only_root_opens_v2(
    call: &impl Fn(&str, &str, Option<&str>, &str) -> (u16, String),
    v2_root: &str,
) {
    // root:hunter2 and root:other
    let (right, wrong) = (
        Some("Basic cm9vdDpodW50ZXIy"),
        Some("Basic cm9vdDpvdGhlcg=="),
    );
    for (method, path, body, status) in [
        ("GET", "/v2/keys/a", "", 200),
        ("PUT", "/v2/auth/users/root", v2_root, 201),
        ("PUT", "/v2/auth/enable", "", 200),
        ("GET", "/v2/keys/a", "", 200),
    ] {
        for stranger in [None, wrong] {
            assert_eq!(call(method, path, stranger, body).0, 401, "{path}");
        }
        assert_eq!(call(method, path, right, body).0, status, "{path}");
    }

    // An etcd member would apply the stored role.
    let (status, text) = call("GET", "/v2/auth/roles/guest", right, "");
    assert!(status == 200 && !text.contains('*'), "{text}");

    let change_guest = |change: &str| {
        let body = format!(r#"{{"role":"guest",{change}}}"#);
        assert_eq!(call("PUT", "/v2/auth/roles/guest", right, &body).0, 200);
    };
    for (verb, method) in [("read", "GET"), ("write", "PUT")] {
        change_guest(&format!(r#""grant":{{"kv":{{"{verb}":["/*"]}}}}"#));
        let (status, text) = call(method, "/v2/keys/a?value=2", None, "");
        assert!(
            status == 401 && text.contains("ETCD_ROOT_PASSWORD, the guest role"),
            "{text}"
        );
        change_guest(&format!(r#""revoke":{{"kv":{{"{verb}":["/*"]}}}}"#));
    }
    change_guest(r#""grant":{"kv":{"read":["*","/*"],"write":["/*","/b"]}}"#);
    assert_eq!(call("GET", "/v2/keys/a", None, "").0, 200);
    assert_eq!(call("PUT", "/v2/keys/a?value=2", None, "").0, 401);
    assert_eq!(call("PUT", "/v2/keys/b?value=2", None, "").0, 201);
}

#[test]
fn roots_certificate_opens_v2_and_the_metrics_show_when_anyone_can() {
    let (_permit, dir, address) = (ClusterPermit::acquire(), scratch(), loopback_address());
    let tls = certs_dir(dir.path(), &address.to_string());
    add_certificate(tls.as_ref(), "root", "root");
    let start = |more: &str| {
        let words = format!(
            "--name=a --certs-dir={tls} --advertise-host={address}:{CLIENT_PORT} --enable-v2 {more}"
        );
        let mut command = Settings::new(&words, "").command(dir.path(), &[]);
        let mut server = Process::run(dir.path(), &mut command);
        server.wait_for("ready to serve client requests");
        server
    };
    let call = |name: &str, request: &str, body: &str, expected: &str| {
        let request = format!(
            "{request} HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let name = Path::new(&tls).join(name);
        let response = exchange(address, CLIENT_PORT, Some(&name), &request);
        assert!(response.contains(expected), "{request}: {response}");
    };
    let expect_open = |value| call("a", "GET /metrics", "", &format!("_v2_open {value}\n"));
    let expect_open_in_etcd = |value| {
        call(
            "a",
            "GET /metrics",
            "",
            &format!("_v2_open_in_etcd {value}\n"),
        );
    };

    let server = start("");
    expect_open(0);
    for (request, body) in [
        (
            "user/add",
            r#"{"name":"root","options":{"no_password":true}}"#,
        ),
        ("user/grant", r#"{"user":"root","role":"root"}"#),
        ("enable", "{}"),
    ] {
        call("a", &format!("POST /v3/auth/{request}"), body, " 200 OK");
    }
    call("a", "PUT /v2/keys/k?value=1", "", " 201 Created");
    expect_open(1);
    drop(server);

    let server = start("ETCD_ENABLE_AUTH=true");
    expect_open(0);
    let v2_root = r#"{"user":"root","password":"x"}"#;
    for (request, body, status, open_in_etcd) in [
        ("GET /v2/keys/k?quorum=true", "", " 200 OK", 1),
        ("PUT /v2/auth/users/root", v2_root, " 201 Created", 1),
        ("PUT /v2/auth/enable", "", " 200 OK", 0),
        ("GET /v2/keys/k", "", " 200 OK", 0),
    ] {
        call("a", request, body, " 401 Unauthorized");
        call("root", request, body, status);
        expect_open_in_etcd(open_in_etcd);
    }
    let grant = r#"{"role":"guest","grant":{"kv":{"read":["/*"]}}}"#;
    call("root", "PUT /v2/auth/roles/guest", grant, " 200 OK");
    expect_open_in_etcd(1);
    expect_open(0);
    drop(server);

    // This is the last of doctor's steps.
    let _server = start("");
    call("a", "GET /v2/keys/k?quorum=true", "", " 200 OK");
    expect_open(1);
    let revoke = r#"{"role":"guest","revoke":{"kv":{"read":["/*"],"write":["/*"]}}}"#;
    call("root", "PUT /v2/auth/roles/guest", revoke, " 200 OK");
    call("a", "GET /v2/keys/k", "", " 401 Unauthorized");
    expect_open(0);
}

#[test]
fn preflight_fails_before_a_restart_would_stop_serving_keys() {
    let dir = scratch();
    let member = Member::new(dir.path());
    member.start().stop();
    let words = format!(
        "ETCD_ROOT_PASSWORD=x --data-dir={}",
        member.data_dir.display()
    );
    let mut preflight = Settings::new(&words, "").command(dir.path(), &["preflight", "--offline"]);
    expect(&mut preflight, 1, "serves no keys until authentication");
}
