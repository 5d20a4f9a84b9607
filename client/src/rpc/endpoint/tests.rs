use super::{Endpoint, Security, TlsPolicy, mask_endpoints};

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

#[test]
fn the_first_endpoints_scheme_applies_to_tcp_only() {
    for (has_tls_settings, first, urls) in [
        (false, "a:1", ["http://b:2", "unix://s"]),
        (false, "https://a:1", ["https://b:2", "unix://s"]),
        (true, "a:1", ["https://b:2", "unixs://s"]),
    ] {
        let policy = TlsPolicy::new(has_tls_settings, &[first.to_owned()]);
        let url = |text: &str| policy.url(&text.parse().unwrap());
        assert_eq!(["b:2", "unix:s"].map(url), urls);
    }
}

fn items(list: &str) -> Vec<String> {
    list.split(',').map(str::to_owned).collect()
}

#[test]
fn only_credentials_are_masked() {
    for list in [
        "unix:///d:1/e@1.sock",
        "http://h:1/a@b",
        "localhost,unix:///e@1.sock",
    ] {
        assert_eq!(mask_endpoints(&items(list)), items(list));
    }
    for (list, masked) in [
        ("https://u:p@h:1,a", "https://xxxxx:xxxxx@h:1,a"),
        ("http://u:p/q@h:1", "http://xxxxx:xxxxx/xxxxx@h:1"),
        ("http://u:p,q,r@h:1", "http://xxxxx:xxxxx,xxxxx,xxxxx@h:1"),
    ] {
        assert_eq!(mask_endpoints(&items(list)), items(masked));
    }
}

#[test]
fn masking_never_changes_what_is_dialed() {
    const PARTS: [&str; 10] = [
        "http://", "unix:", "\u{e9}", "1", ":", "/", "@", "[", "]", ",",
    ];
    let meaning = |texts: &[String]| -> Vec<_> {
        let endpoints = texts.iter().map(|text| text.parse::<Endpoint>().ok());
        endpoints
            .map(|it| it.map(|it| (it.security, it.place)))
            .collect()
    };
    for number in 0..100_000 {
        let parts = (0..5).map(|digit| PARTS[number / 10_usize.pow(digit) % 10]);
        let texts = items(&(parts.collect::<String>() + "@h:1"));
        assert_eq!(
            meaning(&mask_endpoints(&texts)),
            meaning(&texts),
            "{texts:?}"
        );
    }
}
