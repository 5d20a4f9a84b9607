//! A member that is asked for password authentication serves no data without it.
use varve_testkit::{CLIENT_PORT, HttpRequest};

use super::{Settings, accepted};
use crate::harness::{Member, scratch};
use crate::preflight::expect;

#[test]
fn names_for_password_authentication_imply_the_flag() {
    for variable in [
        "ETCD_REQUIRE_AUTH=true",
        "ETCD_ROOT_PASSWORD=x",
        "ETCD_ROOT_PASSWORD_FILE=/run/x",
        "ETCD_ENABLE_AUTH=yes",
        "ETCD_AUTH=true",
        "ETCD_ROOT_PASSWORD=--x",
        "ETCD_ADMIN_PASSWORD=x",
        "ETCD_BASIC_AUTH=on",
        "ETCD_AUTH_MODE=password",
        "ETCD_DISABLE_AUTH=false",
    ] {
        assert!(accepted(variable, "").require_auth, "{variable}");
        let waived = format!("{variable} --require-auth=false");
        assert!(!accepted(&waived, "").require_auth, "{variable}");
    }
    assert!(accepted("", "auth: {enabled: true}").require_auth);
    let others = "ETCD_ROOT_PASSWORD= ETCD_ENABLE_AUTH=no ETCD_AUTH_TOKEN=simple ETCD_AUTH_USER=app \
        ETCD_ALLOW_NONE_AUTHENTICATION=yes";
    assert!(!accepted(others, "").require_auth);
}

#[test]
fn data_is_refused_until_authentication_is_enabled() {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    let flags = ["--require-auth", "--enable-v2", "--bcrypt-cost=4"];
    member.flags.extend(flags.map(str::to_owned));
    let server = member.start();
    let call = |method: &str, path: &str, token: Option<&str>, body: &str| {
        let mut request = HttpRequest::new(method, path).body(body);
        if let Some(token) = token {
            request = request.header("Authorization", token);
        }
        let response = request.send((server.address, CLIENT_PORT)).unwrap();
        (response.status(), response.text())
    };
    let post = |path: &str, body: &str| call("POST", path, None, body);
    let key = r#"{"key":"YQ=="}"#;

    let (status, text) = post("/v3/kv/put", key);
    assert!(status == 403 && text.contains("auth enable"), "{text}");
    assert_eq!(post("/v3/kv/range", key).0, 403);
    assert_eq!(post("/v3/lease/grant", r#"{"TTL":60}"#).0, 403);
    assert_eq!(call("GET", "/v2/keys/a", None, "").0, 403);
    assert_eq!(call("GET", "/varve/space", None, "").0, 403);

    let root = r#"{"name":"root","password":"secret"}"#;
    for (path, body) in [
        ("/v3/maintenance/status", "{}"),
        ("/v3/auth/user/add", root),
        ("/v3/auth/role/add", r#"{"name":"root"}"#),
        ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
        ("/v3/auth/enable", "{}"),
    ] {
        assert_eq!(post(path, body).0, 200, "{path}");
    }
    let login: serde_json::Value =
        serde_json::from_str(&post("/v3/auth/authenticate", root).1).unwrap();
    let token = login["token"].as_str();
    assert_eq!(call("POST", "/v3/kv/put", token, key).0, 200);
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
