use super::{Endpoint, Security};

fn check(text: &str, address: &str, security: Security) {
    let endpoint: Endpoint = text.parse().unwrap();
    assert_eq!(endpoint.address(), address, "{text}");
    assert_eq!(endpoint.security, security, "{text}");
    assert_eq!(endpoint.to_string(), text);
}

#[test]
fn every_form_of_etcd_is_read() {
    check("127.0.0.1:2379", "127.0.0.1:2379", Security::Optional);
    check("localhost:2379", "localhost:2379", Security::Optional);
    check("http://a.b:1", "a.b:1", Security::Never);
    check("http://a.b/", "a.b:80", Security::Never);
    check("https://[::1]:2379", "[::1]:2379", Security::Always);
    check("http://[fe80::1%25a]:1", "[fe80::1%a]:1", Security::Never);
    check("[fe80::1%25]:1", "[fe80::1%25]:1", Security::Optional);
    check(":1", "localhost:1", Security::Optional);
    check("unix:a.sock", "a.sock", Security::Optional);
    check("HTTPS://u:p@a:1#x", "a:1", Security::Always);
    check("https://a", "a:443", Security::Always);
    check(
        "unix:///run/etcd.sock",
        "/run/etcd.sock",
        Security::Optional,
    );
    check("unixs://localhost:1", "localhost:1", Security::Always);
    check("in-process://", "in-process://", Security::Never);
}

#[test]
fn anything_else_is_refused() {
    for text in [
        "",
        "a",
        ":",
        "a:x",
        "a:65536",
        "::1:2379",
        "[::1:1",
        "ftp://a:1",
        "unix://",
        "in-process://a",
        "http://",
    ] {
        text.parse::<Endpoint>().unwrap_err();
    }
}
