//! TLS settings that no listener would enforce.
use varve_server::Server;

use super::{Settings, accepted, certs_dir, refused};
use crate::harness::scratch;
use crate::preflight::expect;

const HTTPS: &str =
    "--listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://127.0.0.1:1";
const PEER_HTTPS: &str = "--listen-peer-urls=https://127.0.0.1:2";
const CERT: &str = "--cert-file=c --key-file=k";
const PEER_CERT: &str = "--peer-cert-file=c --peer-key-file=k";

#[test]
fn a_refusal_names_the_setting_as_it_was_written() {
    for (words, parts) in [
        (
            format!("{CERT} --trusted-ca-file=ca"),
            [
                "--trusted-ca-file would",
                "--listen-client-urls has no https",
            ],
        ),
        (CERT.to_owned(), ["--cert-file would", "has no https"]),
        (
            "ETCD_PEER_AUTO_TLS=true".to_owned(),
            ["ETCD_PEER_AUTO_TLS would", "--listen-peer-urls"],
        ),
        (
            format!("{HTTPS} --auto-tls --client-cert-auth"),
            ["--client-cert-auth would", "replace --auto-tls"],
        ),
        (
            format!("{HTTPS} {CERT} --client-cert-auth"),
            ["any public CA", "set --trusted-ca-file"],
        ),
        (
            format!("{HTTPS} {CERT} --client-crl-file=crl"),
            ["--client-crl-file would", "set --trusted-ca-file"],
        ),
        (
            format!(
                "{PEER_HTTPS} {PEER_CERT} ETCD_PEER_CLIENT_CERT_AUTH=1 --peer-cert-allowed-cn=a"
            ),
            [
                "ETCD_PEER_CLIENT_CERT_AUTH would",
                "set --peer-trusted-ca-file",
            ],
        ),
        // This leaves the default gRPC listener open.
        (
            format!("{CERT} --trusted-ca-file=ca --listen-client-http-urls=https://127.0.0.1:3"),
            ["--trusted-ca-file", "no https"],
        ),
        (
            format!("--proxy=on {CERT} --trusted-ca-file=ca --client-cert-auth"),
            ["--client-cert-auth", "no https"],
        ),
    ] {
        refused(&words, "", &parts);
    }
    let file = "peer-transport-security: {client-cert-auth: true}";
    refused(
        "",
        file,
        &[
            "peer-transport-security.client-cert-auth would",
            "because listen-peer-urls",
        ],
    );
}

#[test]
fn settings_that_are_enforced_or_ask_for_nothing_start() {
    for words in [
        format!("{HTTPS} {CERT}"),
        format!("{HTTPS} --auto-tls {PEER_HTTPS} --peer-auto-tls"),
        format!(
            "{HTTPS} {CERT} --trusted-ca-file=ca --listen-client-urls=http://127.0.0.1:1,https://127.0.0.1:1"
        ),
        format!(
            "{PEER_CERT} --peer-trusted-ca-file=ca --listen-peer-urls=http://127.0.0.1:2,https://127.0.0.1:2"
        ),
        format!(
            "{CERT} --listen-metrics-urls=https://127.0.0.1:3 --listen-client-urls=http://127.0.0.1:1 --advertise-client-urls=http://127.0.0.1:1"
        ),
        format!("--proxy=on {CERT} --trusted-ca-file=ca {PEER_CERT} --peer-client-cert-auth"),
        "--client-cert-auth=false --trusted-ca-file= --auto-tls=false --tls-min-version=TLS1.3"
            .to_owned(),
    ] {
        accepted(&words, "");
    }
}

#[test]
fn grpc_and_http_each_need_an_https_url() {
    let mtls = format!("{CERT} --trusted-ca-file=ca --client-cert-auth");
    for tls in [&mtls, CERT, "--auto-tls"] {
        let words = |grpc: &str, http: &str| {
            format!(
                "{tls} --listen-client-urls={grpc}://0.0.0.0:1 --advertise-client-urls={grpc}://127.0.0.1:1 \
                 --listen-client-http-urls={http}://0.0.0.0:3"
            )
        };
        accepted(&words("https", "https"), "");
        refused(
            &words("http", "https"),
            "",
            &["--listen-client-urls has no https"],
        );
        let plain_http = words("https", "http");
        let no_gateway = format!("{plain_http} --enable-grpc-gateway=false");
        accepted(&no_gateway, "");
        for (words, service) in [
            (plain_http, "JSON gateway"),
            (format!("{no_gateway} --enable-v2"), "v2 API"),
            (format!("{no_gateway} --console"), "console"),
            (format!("{no_gateway} --enable-pprof"), "profiles"),
            (format!("{no_gateway} --log-level=debug"), "debug logging"),
        ] {
            refused(
                &words,
                "",
                &["--listen-client-http-urls has no https", service],
            );
        }
    }
}

#[test]
fn only_an_explicit_switch_exempts_a_side_from_certs_dir() {
    let dir = scratch();
    let own = format!(
        "--certs-dir={} --advertise-host=127.0.0.1",
        certs_dir(dir.path(), "a")
    );
    for slip in ["--auto-tls", "--listen-client-urls=http://127.0.0.1:1"] {
        let parts = ["--certs-dir would", "set --client-cert-auth to false"];
        refused(&format!("{own} {slip}"), "", &parts);
        let config = accepted(&format!("{own} {slip} --client-cert-auth=false"), "");
        assert!(config.peer_tls.unwrap().client_cert_auth);
    }
    // etcd's sample file has these keys.
    let sample = "listen-client-urls: http://localhost:2379\nlisten-peer-urls: http://localhost:2380\n\
        client-transport-security: {client-cert-auth: false}\npeer-transport-security: {client-cert-auth: false}";
    refused(&own, sample, &["--certs-dir would"]);
}

#[test]
fn a_proxys_exemption_does_not_apply_to_a_members_directory() {
    let dir = scratch();
    std::fs::create_dir(dir.path().join("member")).unwrap();
    let words = format!(
        "--proxy=on --peer-client-cert-auth --data-dir={}",
        dir.path().display()
    );
    refused(&words, "", &["--peer-client-cert-auth"]);
}

#[test]
fn every_way_to_start_refuses() {
    let dir = scratch();
    let text = "--client-cert-auth would have no effect";
    let settings = Settings::new("--client-cert-auth", "");
    expect(
        &mut settings.command(dir.path(), &["preflight", "--offline"]),
        1,
        text,
    );
    let builder = Server::builder().temporary();
    for (builder, text) in [
        (builder.clone().flag("client-cert-auth", true), text),
        (builder.certs_dir(""), "--certs-dir is empty"),
    ] {
        let error = builder.start().unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
    for words in [
        "--client-crl-file=crl --auto-tls",
        "--client-crl-file=crl --cacert=ca --cert-file=c --key-file=k",
        "--client-crl-file=crl --cacert=ca",
        "--client-crl-file=crl --cacert=ca --auto-tls",
        "--listen-addr=unixs://socket",
    ] {
        // Without the refusal, the proxy would fail on this address instead of listening.
        let proxy = ["grpc-proxy", "start", "--metrics-addr=http://:x"];
        expect(
            &mut Settings::new(words, "").command(dir.path(), &proxy),
            1,
            "would have no effect",
        );
    }
}

#[test]
fn a_local_plaintext_listener_may_have_files_for_dialing_or_metrics() {
    let peer = format!(
        "{PEER_CERT} --peer-trusted-ca-file=ca --initial-advertise-peer-urls=https://10.0.0.1:2"
    );
    let encrypted =
        "--listen-metrics-urls=https://0.0.0.0:3 --advertise-client-urls=http://localhost:1";
    let [cert, auto] = [CERT, "--auto-tls"].map(|tls| format!("{tls} {encrypted}"));
    let proxy = format!("--proxy=on {CERT} --trusted-ca-file=ca");
    let metrics = format!(
        "{CERT} --trusted-ca-file=ca --client-cert-auth --listen-metrics-urls=https://0.0.0.0:3 \
         --advertise-client-urls=http://localhost:1"
    );
    for (words, side) in [
        (&peer, "peer"),
        (&metrics, "client"),
        (&cert, "client"),
        (&auto, "client"),
        (&proxy, "client"),
    ] {
        let listen = format!("{words} --listen-{side}-urls");
        for url in [
            "http://127.0.0.1:4",
            "http://[::1]:4",
            "http://localhost:4",
            "unix://socket:0",
        ] {
            accepted(&format!("{listen}={url}"), "");
        }
        for urls in ["http://0.0.0.0:4", "http://127.0.0.1:5,http://0.0.0.0:4"] {
            refused(
                &format!("{listen}={urls}"),
                "",
                &["would not protect http://0.0.0.0:4"],
            );
        }
    }
    for (words, flag) in [
        (&peer, "--peer-client-cert-auth=true"),
        (&peer, "--peer-crl-file=crl"),
        (&peer, "--peer-cert-allowed-cn=a"),
    ] {
        let name = flag.split_once('=').unwrap().0;
        refused(
            &format!("{words} {flag} --listen-peer-urls=http://127.0.0.1:4"),
            "",
            &[&format!("{name} would have no effect")],
        );
    }
}

#[test]
fn an_advertised_https_url_does_not_excuse_a_plaintext_listener() {
    let metrics = "--listen-metrics-urls=https://127.0.0.1:3";
    for tls in [
        format!("{CERT} --trusted-ca-file=ca"),
        CERT.to_owned(),
        "--auto-tls".to_owned(),
    ] {
        for urls in [
            "--advertise-client-urls=https://127.0.0.1:2379",
            "--advertise-client-urls=https://10.0.0.1:1 --listen-client-urls=http://127.0.0.1:1",
            metrics,
            &format!("{metrics} --advertise-client-urls=https://127.0.0.1:2379"),
            &format!("{metrics} --listen-client-http-urls=http://0.0.0.0:4"),
        ] {
            refused(
                &format!("{tls} {urls}"),
                "",
                &["--listen-client-urls has no https"],
            );
        }
        let tls = tls.replace("--", "--peer-");
        for (advertised, listen) in [
            ("https://10.0.0.1:2380", ""),
            (
                "https://127.0.0.1:2",
                "--listen-peer-urls=http://127.0.0.1:2",
            ),
            ("https://localhost:2", "--listen-peer-urls=http://[::1]:2"),
            (
                "https://127.0.0.1:2379",
                "--listen-peer-urls=http://127.0.0.1:2",
            ),
            ("unixs://socket:0", "--listen-peer-urls=unix://socket:0"),
            (
                "http://127.0.0.1:2",
                "--listen-peer-urls=http://127.0.0.1:2 --initial-cluster=b=https://b:2",
            ),
        ] {
            let words = format!("{tls} --initial-advertise-peer-urls={advertised} {listen}");
            refused(&words, "", &["--listen-peer-urls has no https"]);
        }
        for advertised in ["127.0.0.1:4", "127.0.0.2:2", "10.0.0.1:2"] {
            let urls = format!(
                "--listen-peer-urls=http://127.0.0.1:2 --initial-advertise-peer-urls=https://{advertised}"
            );
            accepted(&format!("{tls} {urls}"), "");
        }
    }
}

#[test]
fn the_grpc_proxy_refuses_a_variable_unless_its_flags_provide_the_protection() {
    let dir = scratch();
    let mtls = format!("{CERT} --trusted-ca-file=ca");
    for (variable, without, flag, with) in [
        ("ETCD_CERT_FILE=c", "", "--cert-file", CERT),
        ("ETCD_TLS_CERT_FILE=c", "", "--cert-file", CERT),
        ("ETCD_AUTO_TLS=true", "", "--cert-file", "--auto-tls"),
        (
            "ETCD_GRPC_PROXY_CERT_FILE=c --cacert=members",
            "",
            "--cert-file",
            CERT,
        ),
        (
            "ETCD_CLIENT_CA_FILE=ca --cacert=ca",
            CERT,
            "--trusted-ca-file",
            &mtls,
        ),
        ("ETCD_TRUSTED_CA_FILE=ca", CERT, "--trusted-ca-file", &mtls),
        (
            "ETCD_CLIENT_CERT_AUTH=true",
            CERT,
            "--trusted-ca-file",
            &mtls,
        ),
    ] {
        // A proxy that passes the check fails on this address instead of listening.
        let proxy = ["grpc-proxy", "start", "--metrics-addr=http://:x"];
        for (flags, text) in [
            (without, format!("pass {flag}")),
            (with, "listen address".to_owned()),
        ] {
            let settings = Settings::new(&format!("{variable} {flags}"), "");
            expect(&mut settings.command(dir.path(), &proxy), 1, &text);
        }
    }
}

#[test]
fn preflight_loads_the_files_that_a_start_loads() {
    let dir = scratch();
    std::fs::write(dir.path().join("junk"), "junk").unwrap();
    for (words, error) in [
        (
            "--archive=file:///a --archive-key-file=missing",
            "failed to read the key file missing",
        ),
        (
            "--archive=file:///a --archive-key-file=junk",
            "invalid key file junk",
        ),
        ("--proxy=on --peer-trusted-ca-file=missing-ca", "missing-ca"),
    ] {
        let mut preflight =
            Settings::new(words, "").command(dir.path(), &["preflight", "--offline"]);
        let report = expect(&mut preflight, 1, error);
        let is_error = |line: &str| line.starts_with("error") && line.contains(error);
        assert!(report.lines().any(is_error), "{report}");
    }
}
