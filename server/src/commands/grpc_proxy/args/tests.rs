use std::ffi::OsString;

use clap::Parser as _;

use super::{Args, Start};

fn start(args: &[&str]) -> Start {
    let Args::Start(start) = Args::parse_from(["x", "start"].iter().chain(args));
    *start
}

#[test]
fn the_defaults_are_etcds() {
    let start = start(&[]);
    start.check().unwrap();
    let listening = start.listening(&[]).unwrap();
    assert_eq!(
        listening.listen_client_urls[0].to_string(),
        "http://127.0.0.1:23790"
    );
    assert_eq!(listening.grpc_keepalive_interval.unwrap().as_secs(), 7200);
    assert!(start.tls().is_none());
    assert_eq!(start.max_recv_bytes(), 2_147_483_647);
}

#[test]
fn flags_that_belong_together_are_checked() {
    for (args, text) in [
        (&["--resolver-prefix=a"][..], "invalid resolver-ttl 0"),
        (&["--resolver-ttl=5"], "invalid resolver-prefix"),
        (
            &[
                "--resolver-prefix=a",
                "--resolver-ttl=5",
                "--advertise-client-url=",
            ],
            "invalid advertise-client-url",
        ),
    ] {
        let error = start(args).check().unwrap_err();
        assert!(error.contains(text), "{error}");
    }
    for args in [
        &["--tls-min-version=TLS1.9"][..],
        &["--listen-addr=x"],
        &["--cert-file=a"],
    ] {
        start(args).listening(&[]).unwrap_err();
    }
}

#[test]
fn listeners_take_names_sockets_and_tls() {
    let url = |args: &[&str]| start(args).listening(&[]).unwrap().listen_client_urls[0].to_string();
    assert_eq!(url(&["--listen-addr=:5"]), "http://0.0.0.0:5");
    assert_eq!(
        url(&["--listen-addr=localhost:5", "--auto-tls"]),
        "https://localhost:5"
    );
    assert_eq!(url(&["--listen-addr=unix:///tmp/x"]), "unix:///tmp/x");
}

#[test]
fn the_metrics_address_may_have_a_path_or_the_tcp_scheme() {
    for url in [
        "http://127.0.0.1:5/",
        "http://127.0.0.1:5/metrics",
        "tcp://127.0.0.1:5",
    ] {
        let listening = start(&["--metrics-addr", url]).listening(&[]).unwrap();
        let urls = listening.listen_metrics_urls;
        assert_eq!(urls[0].to_string(), "http://127.0.0.1:5");
    }
}

#[test]
fn command_lines_follow_cobra_and_pflag() {
    let line = r#"--namespace start --endpoints="a:1",b:2 --debug=false start --endpoints c:3 --debug extra
        --resolver-prefix --x --resolver-ttl 1 --resolver-ttl 0x10 --max-send-bytes -1
        --listen-cipher-suites A --listen-cipher-suites B -- --namespace=ignored"#;
    let args: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
    let Args::Start(start) = crate::launch::read("x", &args).unwrap();
    assert_eq!(start.namespace, "start");
    assert_eq!(start.endpoints, ["a:1", "b:2", "c:3"]);
    assert!(start.debug);
    assert_eq!(start.resolver_prefix, "--x");
    assert_eq!((start.resolver_ttl, start.max_send_bytes), (16, -1));
    assert_eq!(start.listen_cipher_suites, ["A", "B"]);
}

#[test]
fn a_client_certificate_must_not_name_a_user() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let check = || start(&["--cert", file.path().to_str().unwrap()]).check();
    assert!(check().unwrap_err().contains("failed to load certificates"));
    let issue = |attribute| {
        let mut params = rcgen::CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(attribute, "root");
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let pem = key.serialize_pem() + &params.self_signed(&key).unwrap().pem();
        std::fs::write(&file, pem).unwrap();
    };
    issue(rcgen::DnType::CommonName);
    assert!(
        check()
            .unwrap_err()
            .starts_with("cert has non empty Common Name (root)")
    );
    issue(rcgen::DnType::OrganizationName);
    assert_eq!(check(), Ok(()));
}

#[test]
fn a_client_ca_never_results_in_a_plaintext_listener() {
    let error = start(&["--trusted-ca-file=ca.pem"]).check().unwrap_err();
    assert!(error.contains("requires --cert-file"), "{error}");
}
