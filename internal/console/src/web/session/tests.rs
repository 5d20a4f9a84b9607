use super::*;

#[test]
fn a_session_comes_back_from_its_cookie() {
    let session = Session {
        user: "J\u{f6}rg; a=b!".to_owned(),
        token: HeaderValue::from_static("abc.12").into(),
    };
    let header = session.to_header("localhost:2379", true).expect("a header");
    let text = header.to_str().expect("text");
    assert!(
        text.ends_with("; HttpOnly; SameSite=Strict; Secure"),
        "{text}"
    );
    let sent = text.split(';').next().unwrap_or_default();
    let mut headers = HeaderMap::new();
    headers.append(
        COOKIE,
        format!("other=1; {sent}").parse().expect("a cookie"),
    );
    assert_eq!(
        Session::parse(cookie(&headers, "localhost:2379")),
        Some(session)
    );
    assert_eq!(cookie(&headers, "localhost:22379"), "", "another member's");
    assert_eq!(Session::parse(""), None);
}
