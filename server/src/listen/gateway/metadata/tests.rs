use std::time::Duration;

use varve_rpc::Budget;

use super::*;

fn headers(fields: &[(&'static str, &'static str)]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in fields {
        headers.append(*name, HeaderValue::from_static(value));
    }
    headers
}

fn account() -> Arc<Account> {
    Arc::new(Budget::default()).account()
}

fn of(fields: &[(&'static str, &'static str)]) -> RequestCtx {
    let peer = Peer {
        common_name: Some("alice".into()),
        ..Peer::default()
    };
    context(Method::Range, &headers(fields), peer, account()).unwrap()
}

#[test]
fn metadata_and_token_are_passed_on_and_nothing_else() {
    let ctx = of(&[
        ("Authorization", "abc.1"),
        ("Grpc-Metadata-Hasleader", "true"),
        ("Grpc-Metadata-", "nameless"),
        ("Accept", "*/*"),
        ("Hasleader", "false"),
    ]);
    assert_eq!(ctx.token(), Some("abc.1"));
    assert!(ctx.requires_leader());
    assert_eq!(ctx.headers.len(), 2);
    assert_eq!(ctx.peer.common_name, None);
    assert_eq!(
        of(&[("Authorization", "Bearer abc.1")]).token(),
        Some("abc.1")
    );
}

#[test]
fn a_web_socket_names_its_token_otherwise() {
    let protocol = ("Sec-WebSocket-Protocol", "Bearer, abc.1");
    let cookie = ("Cookie", "a=b; token=def.2");
    let key = ("Sec-WebSocket-Key", "x");
    assert_eq!(of(&[protocol, key]).token(), Some("abc.1"));
    assert_eq!(
        of(&[("Sec-WebSocket-Protocol", "Bearer,abc.1")]).token(),
        Some("abc.1")
    );
    assert_eq!(of(&[protocol, cookie, key]).token(), Some("def.2"));
    // Other requests come with whatever cookies a browser has.
    assert_eq!(of(&[cookie]).token(), None);
}

#[test]
fn a_timeout_becomes_a_deadline_or_is_refused() {
    let ctx = of(&[("Grpc-Timeout", "1H")]);
    assert!(ctx.deadline.unwrap() > Instant::now() + Duration::from_mins(1));
    let refused = context(
        Method::Range,
        &headers(&[("Grpc-Timeout", "x")]),
        Peer::default(),
        account(),
    );
    let status = refused.unwrap_err();
    assert_eq!(
        (status.code(), status.message()),
        (Code::InvalidArgument, "invalid grpc-timeout: x")
    );
}
