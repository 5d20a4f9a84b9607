//! A member that is asked for password authentication serves no data without it.
use varve_testkit::{CLIENT_PORT, HttpRequest};

use super::{Settings, accepted};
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
        "ETCD_ROOT_PASWORD_FILE=/run/x",
        "ETCD_ENABLE_AUTH=yes",
        "ETCD_AUTH=true",
        "ETCD_ADMIN_PASSWORD=x",
        "ETCD_BASIC_AUTH=on",
        "ETCD_AUTH_MODE=password",
        "ETCD_DISABLE_AUTH=false",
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
        ETCD_ALLOW_NONE_AUTHENTICATION=yes";
    assert!(accepted(others, "").required_auth.is_none());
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
    server.stop();
    member.wrapper = ["env", "ETCD_ROOT_PASSWORD=hunter2"]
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
    let login: serde_json::Value =
        serde_json::from_str(&post("auth/authenticate", root).1).unwrap();
    let token = login["token"].as_str();
    let (_, text) = call("POST", "/v3/auth/disable", token, "{}");
    assert!(text.contains("requires authentication"), "{text}");
    assert_eq!(call("POST", "/v3/kv/put", token, key).0, 200);
    assert!(!waits());
    let log = server.output();
    assert!(
        !log.contains("hunter2") && !log.contains("variable ETCD_ROOT_PASSWORD"),
        "{log}"
    );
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
