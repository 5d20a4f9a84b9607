//! Protections that their source would drop or misread.
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use varve_testkit::{CLIENT_PORT, ClusterPermit, etcd35, loopback_address, required_path};

use super::{Settings, accepted, certs_dir, error, is_served, refused};
use crate::commands::Process;
use crate::harness::scratch;

const ARCHIVE: &str = "ETCD_ARCHIVE=file:///archive";
/// TLS without authentication on both sides. The peers' block is last.
const TLS: &str = "listen-client-urls: https://127.0.0.1:1\nlisten-peer-urls: https://127.0.0.1:2\n\
    client-transport-security: {cert-file: c, key-file: k}\npeer-transport-security:\n  cert-file: c\n  key-file: k\n";

/// The same, with authentication of clients.
fn client_mtls() -> String {
    TLS.replace("key-file: k}", "key-file: k, trusted-ca-file: ca}")
}

#[test]
fn a_key_that_has_no_effect_is_refused() {
    for (keys, parts) in [
        (
            "client-cert-auth: true",
            [
                "the key client-cert-auth in",
                "in the block client-transport-security",
            ],
        ),
        (
            "  ca-file: ca",
            [
                "peer-transport-security.ca-file",
                "set trusted-ca-file in the block peer-",
            ],
        ),
        (
            "  strict: true",
            ["peer-transport-security.strict", "no setting has that name"],
        ),
        (
            "  crl-file: crl",
            ["crl-file", "no key for --peer-crl-file"],
        ),
        (
            "per-transport-security: {trusted_ca_file: ca}",
            ["trusted_ca_file", "block peer-"],
        ),
        (
            "tls: {mode: strict}",
            ["tls.mode", "no setting has that name"],
        ),
        (
            "etcd: {certsDir: tls}",
            ["etcd.certsDir", "the top-level key certs-dir"],
        ),
        (
            "  trusted-ca-file: ca\n  trusted-ca-file:",
            ["trusted-ca-file", "only the last copy"],
        ),
        (
            "---\narchive: file:///archive",
            ["the key archive in", "first YAML document"],
        ),
        (
            "tls-min-verison: TLS1.3",
            ["tls-min-verison", "key tls-min-version"],
        ),
        (
            "archive: file:///archive\narchive-keyfile: key",
            ["archive-keyfile", "key archive-key-file"],
        ),
        (
            "archive-retention: 30d",
            ["archive-retention", "no setting has that name"],
        ),
    ] {
        refused("", &format!("{TLS}{keys}"), &parts);
    }
    // It may have been meant for the block above it.
    refused(
        "",
        &format!("{}trusted-ca-file: ca", client_mtls()),
        &["block peer-"],
    );
}

#[test]
fn a_flag_or_variable_that_has_no_effect_is_refused() {
    for (words, part) in [
        (
            "--peer-trusted-ca-file=ca",
            "the configuration file overrides it",
        ),
        ("ETCD_CLIENT_CRL_FILE=crl", "no key for --client-crl-file"),
        ("ETCD_AUTH_TOKEN_TTL=10", "key auth-token-ttl"),
        ("ETCD_HOST_WHITELIST=a", "key host-whitelist"),
    ] {
        refused(
            words,
            &client_mtls(),
            &[words.split_once('=').unwrap().0, part],
        );
    }
    refused(
        "--listen-client-urls=https://127.0.0.1:1",
        "name: a",
        &["--listen-client-urls would"],
    );
    for (words, part) in [
        ("ETCD_CERTS_DIR=tls", "ETCD_ADVERTISE_HOST is not set"),
        ("ETCD_CERT_DIR=tls", "set ETCD_CERT_FILE"),
        ("VARVE_CERTS_DIR=tls", "set ETCD_CERTS_DIR"),
        ("ECTD_CLIENT_CERT_AUTH=yes", "set ETCD_CLIENT_CERT_AUTH"),
        ("ETCD_PEER_CA_FILE=ca", "set ETCD_PEER_TRUSTED_CA_FILE"),
        ("ETCD_CLIENT_CERT_ALLOWED_CN=a", "use --config-file"),
        ("ETCD_CONFIGFILE=etcd.yml", "set ETCD_CONFIG_FILE"),
        ("ETCD_SERVE_AS_LERNER=true", "set ETCD_SERVE_AS_LEARNER"),
        ("ETCD_ARCHIVE_KEY_FILE=key", "ETCD_ARCHIVE is not set"),
        (
            "ETCD_ARCHIVE_KEY=key ETCD_ARCHIVE=file:///a",
            "set ETCD_ARCHIVE_KEY_FILE",
        ),
        (
            "ETCD_ARCHIVE_RETENTION=30d ETCD_ARCHIVE=file:///a",
            "no setting has that name",
        ),
        ("--config=etcd.yml", "use --config-file"),
        (
            "--trusted-ca-file=ca --name --client-cert-auth",
            "the value of --name",
        ),
    ] {
        let name = words
            .split_once('=')
            .unwrap()
            .0
            .replace("--trusted-ca-file", "--client-cert-auth");
        refused(words, "", &[&format!("{name} would"), part]);
    }
}

#[test]
fn the_defaults_of_certs_dir_do_not_satisfy_a_request_for_other_values() {
    let dir = scratch();
    let tls = certs_dir(dir.path(), "a");
    let file = format!("certs-dir: {tls}\nadvertise-host: 127.0.0.1");
    refused(
        "--trusted-ca-file=other",
        &file,
        &["--trusted-ca-file would"],
    );
    accepted(
        &format!("--trusted-ca-file={tls}/ca.crt --client-cert-auth"),
        &file,
    );
}

#[test]
fn redundant_and_unrelated_settings_need_no_change() {
    let redundant = format!(
        "client-cert-auth: true\nca-file: ca\nother: 1\n{}",
        client_mtls().replace("ca}", "ca, client-cert-auth: true}")
    );
    accepted(
        "--cert-file=old ETCD_CLIENT_CERT_AUTH=true ETCD_AUTO_TLS=true ETCD_AUTH_TOKEN=simple --name=a",
        &redundant,
    );
    accepted(
        "--client-cert-auth=false ETCD_TRUSTED_CA_FILE= --tls-min-version=TLS1.3",
        "client-cert-auth: no",
    );
    accepted(
        "--serve-as-learner=false --archive=file:///b",
        "serve-as-learner: true\narchive: file:///a",
    );
    accepted(
        "ETCD_CERTS_DIR=/pki --cert-file=c --key-file=k --trusted-ca-file=ca --listen-client-urls=https://127.0.0.1:1 \
         --advertise-client-urls=https://127.0.0.1:1",
        "",
    );
    let scripts = "ETCD_ARCHIVE=/tmp/etcd-v3.6.0.tar.gz ETCD_ARCHIVE_URL=https://example.invalid/etcd.tgz \
        ETCD_ARCHIVE_ROOT=/tmp ETCD_JOIN=true ETCD_CLIENT_URL=https://a:1 ETCD_ADVERTISE_HOST=a ETCD_SNAPSHOT_COUNTS=1 \
        ETCD_CLIENT_PORT=tcp://10.0.0.1:2379 ETCDCTL_CERT_FILE=c ETCD_ROOT_PASSWORD=x";
    assert!(accepted(scripts, "").archive.is_none());
    accepted(
        &format!("{ARCHIVE} ETCD_ARCHIVE_SERVICE_HOST=10.0.0.1 ETCD_ARCHIVE_PORT=tcp://10.0.0.1:1"),
        "",
    );
}

#[test]
fn an_empty_protection_is_refused_only_if_it_is_varves_own() {
    for name in [
        "archive",
        "archive-key-file",
        "audit-log",
        "certs-dir",
        "join",
        "limits-file",
    ] {
        let variable = format!("ETCD_{}", name.to_uppercase().replace('-', "_"));
        for file in ["", "name: a"] {
            refused(
                &format!("{variable}="),
                file,
                &[&format!("{variable} is empty")],
            );
            refused(
                &format!("--{name}= {variable}=other"),
                file,
                &[&format!("--{name} is empty")],
            );
        }
        for value in ["", "''"] {
            refused(
                "",
                &format!("{name}: {value}"),
                &[&format!("the key {name} in"), "is empty"],
            );
        }
    }
    accepted("ETCD_ARCHIVE= --archive=file:///a", "");
    accepted(
        "ETCD_CERT_FILE= ETCD_TRUSTED_CA_FILE= ETCD_CERT_DIR= --peer-cert-allowed-cn= --config-file=",
        "",
    );
    accepted(
        "",
        "client-transport-security: {cert-file: , trusted-ca-file: ''}\ncipher-suites: []",
    );
}

#[test]
fn differing_values_of_a_protection_conflict() {
    let mtls = format!("{}  trusted-ca-file: ca\n", client_mtls());
    let archive = "archive: file:///a\n";
    for (same, other, keys) in [
        (
            "--peer-cert-allowed-cn=root,b,a",
            "--peer-cert-allowed-cn=a",
            "  allowed-cn: [a, root]",
        ),
        (
            "--peer-trusted-ca-file=ca",
            "--peer-trusted-ca-file=peers",
            "",
        ),
        (
            "ETCD_AUTH_TOKEN=simple",
            "ETCD_AUTH_TOKEN=jwt,priv-key=k,sign-method=RS256",
            "auth-token: simple",
        ),
        (
            "ETCD_AUTH_TOKEN_TTL=90",
            "ETCD_AUTH_TOKEN_TTL=30",
            "auth-token-ttl: 60",
        ),
        (
            "ETCD_BCRYPT_COST=11",
            "ETCD_BCRYPT_COST=14",
            "bcrypt-cost: 12",
        ),
        (
            "ETCD_HOST_WHITELIST=b,a",
            "ETCD_HOST_WHITELIST=a",
            "host-whitelist: a,b",
        ),
        ("ETCD_ARCHIVE=file:///a/", "ETCD_ARCHIVE=file:///b", ""),
        (
            "ETCD_ARCHIVE_KEEP=24h",
            "ETCD_ARCHIVE_KEEP=7d",
            "archive-keep: 1d",
        ),
        (
            "ETCD_PREFIX_QUOTA=/a=1024",
            "ETCD_PREFIX_QUOTA=/b=1024",
            "prefix-quota: /a=1KiB",
        ),
    ] {
        let file = format!("{archive}{mtls}{keys}");
        accepted(same, &file);
        refused(
            other,
            &file,
            &[other.split_once('=').unwrap().0, "with another value"],
        );
    }
    for first in ["30d", "7d"] {
        let file = format!("{archive}archive-keep: {first}\narchive-keep: 1h");
        refused(
            "",
            &file,
            &["the key archive-keep in", "only the last copy"],
        );
    }
}

#[test]
fn a_protection_is_recognized_by_its_words() {
    for (name, key) in [
        (
            "TRUSTED_CA_CERT_FILE",
            "trusted-ca-file in the block client",
        ),
        ("TRUSTED_CA_PATH", "trusted-ca-file in the block client"),
        ("CLIENT_CA_CERT_FILE", "trusted-ca-file in the block client"),
        ("PEER_CA_CERT_FILE", "trusted-ca-file in the block peer"),
        ("CLIENT_CERT_AUTH", "client-cert-auth in the block client"),
        (
            "CLIENT_CERT_AUTHENTICATION",
            "trusted-ca-file in the block client",
        ),
        (
            "PEER_CLIENT_CERT_ALLOWED_CN",
            "allowed-cn in the block peer",
        ),
        ("CLIENT_ALLOWED_HOSTNAME", "allowed-cn in the block client"),
        ("PEER_CRL", "--peer-crl-file"),
        ("ENCRYPTION_KEY_FILE", "archive-key-file"),
        ("LEARNER", "serve-as-learner"),
    ] {
        for name in [format!("ETCD_{name}"), format!("VARVE_{name}")] {
            refused(&format!("{ARCHIVE} {name}=true"), TLS, &[&name, key]);
            refused(ARCHIVE, &format!("{name}: true\n{TLS}"), &[&name, key]);
        }
    }
    accepted(
        "ETCD_CLIENT_SERVICE_HOST=a ETCD_CLIENT_PORT_2379_TCP=tcp://a:1 ETCD_CA_PORT=1 ETCD_LEARNER_SERVICE_PORT=1 \
         ETCD_CLIENT_AUTH_PORT_1_TCP_ADDR=10.0.0.1 ETCD_CA_KEY=k ETCD_ENABLE_AUTH=yes ETCD_ROOT_PASSWORD=x \
         ETCD_ENCRYPTION_KEY=k ETCD_DAEMON_USER=etcd ETCD_CONF_FILE=f ETCD_ON_K8S=yes ETCDCTL_CACERT=ca",
        TLS,
    );
    accepted("ETCD_CA_CERT_FILE=copy", &client_mtls());
}

#[test]
fn a_ca_does_not_replace_a_dropped_client_cert_auth() {
    for words in ["ETCD_CLIENT_CERT_AUTH=true", "--client-cert-auth"] {
        refused(
            words,
            &client_mtls(),
            &["set client-cert-auth in the block client"],
        );
    }
}

#[test]
fn a_name_for_a_certificate_or_a_directory_is_refused_unless_that_protection_is_on() {
    let mtls = format!("{}  trusted-ca-file: ca\n", client_mtls());
    for (name, variable) in [
        ("TLS_CERT_FILE", "ETCD_CERT_FILE"),
        ("SERVER_CERT_FILE", "ETCD_CERT_FILE"),
        ("CERT", "ETCD_CERT_FILE"),
        ("PEER_TLS_CERT", "ETCD_PEER_CERT_FILE"),
        ("CERTS_PATH", "ETCD_CERT_FILE"),
        ("TLS_DIR", "ETCD_CERT_FILE"),
        ("TRUSTED_CA_DIR", "ETCD_TRUSTED_CA_FILE"),
        ("TRUSTED_CERTS", "ETCD_TRUSTED_CA_FILE"),
    ] {
        let words = format!("ETCD_{name}=path");
        refused(
            &words,
            "",
            &[&format!("ETCD_{name} would"), &format!("set {variable}")],
        );
        refused(
            "",
            &format!("{name}: path"),
            &[&format!("the key {name} in")],
        );
        accepted(&words, &mtls);
    }
    refused("ETCD_TRUSTED_CA_DIR=path", TLS, &["set trusted-ca-file"]);
    accepted(
        "ETCD_ENABLE_TLS=false ETCD_CONF_DIR=/a ETCD_ROOT_DIR=/a ETCD_TLS_PORT=1",
        "",
    );
}

#[test]
fn a_pasted_secret_key_is_not_printed() {
    let key = "AGE-SECRET-KEY-PQ-1CANARY";
    let pem = "-----BEGIN PRIVATE KEY-----\\nCANARY";
    for (words, file) in [
        (
            format!("{ARCHIVE} ETCD_ARCHIVE_KEY_FILE={key}"),
            String::new(),
        ),
        (format!("{ARCHIVE} --archive-key-file {key}"), String::new()),
        (format!("{ARCHIVE} --archive-key={key}"), String::new()),
        (
            format!("{ARCHIVE} --archive-key-file=k {key}"),
            String::new(),
        ),
        (format!("ETCD_ARCHIVE={key}"), String::new()),
        (ARCHIVE.to_owned(), format!("archive-key-file: {key}")),
        (
            String::new(),
            TLS.replace("key-file: k}", &format!("key-file: \"{pem}\"}}")),
        ),
    ] {
        let dir = scratch();
        let output = Settings::new(&words, &file)
            .command(dir.path(), &[])
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            !output.status.success() && !text.contains("CANARY"),
            "{words}: {text}"
        );
    }
    let error = varve_archive::Keys::load(key.as_ref())
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("contains a secret key") && !error.contains("CANARY"),
        "{error}"
    );
}

#[test]
fn an_invalid_variable_of_varves_own_is_fatal() {
    for (name, value) in [
        ("ETCD_ARCHIVE", "/var/backups/varve"),
        ("ETCD_ARCHIVE_KEEP", "12w"),
        ("ETCD_ARCHIVE_LAG", "5"),
        ("ETCD_AUDIT_LOG", "true"),
        ("ETCD_BACKEND", "lms"),
        ("ETCD_CONSOLE", "off"),
        ("ETCD_SERVE_AS_LEARNER", "yes"),
    ] {
        for file in ["", "name: a"] {
            let error = error(&format!("{ARCHIVE} {name}={value}"), file);
            assert!(
                error.contains(&format!("for {name}: ")) && error.ends_with("or unset it"),
                "{error}"
            );
        }
    }
}

#[test]
fn a_misspelled_token_option_is_fatal() {
    let error = error("--auth-token=jwt,sign-method=HS256,priv-key=k,tll=10s", "");
    assert!(error.contains(r#"unknown option "tll""#), "{error}");
}

#[test]
fn varves_own_durations_need_a_unit() {
    for key in [
        "archive-keep",
        "archive-lag",
        "nospace-auto-compact",
        "scrub-interval",
    ] {
        let error = error(ARCHIVE, &format!("{key}: 3000000000"));
        assert!(
            error.contains(&format!("{key}: 3000000000 has no unit")),
            "{error}"
        );
    }
    let keep = |text| {
        accepted(ARCHIVE, &format!("archive-keep: {text}"))
            .archive
            .unwrap()
            .keep
    };
    assert_eq!(
        [keep("30d"), keep("0")],
        [Duration::from_hours(720), Duration::ZERO]
    );
}

#[test]
fn kubernetes_sizes_and_lists_of_urls_are_accepted() {
    assert_eq!(
        accepted("--quota-backend-bytes=8Gi", "").quota_backend_bytes,
        Some(8 << 30)
    );
    let join = |value| format!("{:?}", accepted("", &format!("join: {value}")));
    assert_eq!(
        join("[http://a:1, http://b:1]"),
        join("http://a:1,http://b:1")
    );
    assert!(join("\n  - http://other:1").contains("other:1"));
}

/// The configuration file that preflight prints for a member that admits only the client `app`.
fn rollback_file(dir: &Path, host: &str) -> String {
    let file = format!(
        "certs-dir: {}\nadvertise-host: {host}\nquota-backend-bytes: 1Gi\nbackend-batch-interval: 5000000\n\
         client-transport-security: {{allowed-cn: [app]}}",
        certs_dir(dir, host.split_once(':').unwrap().0)
    );
    let mut preflight =
        Settings::new("--raft-read-timeout=9s", &file).command(dir, &["preflight", "--offline"]);
    let report = String::from_utf8(preflight.output().unwrap().stdout).unwrap();
    assert!(!report.contains("equivalent etcd flags"), "{report}");
    assert!(
        report.contains("pass --raft-read-timeout=9s beside the file"),
        "{report}"
    );
    let (_, printed) = report
        .split_once("equivalent etcd configuration file: ")
        .expect(&report);
    printed.lines().next().unwrap().to_owned()
}

#[test]
fn a_rollback_keeps_a_restriction_that_has_no_flag() {
    let dir = scratch();
    let file = rollback_file(dir.path(), "127.0.0.1:1");
    assert!(
        !file.contains("certs-dir") && file.contains(":1073741824"),
        "{file}"
    );
    let config = accepted("", &file);
    assert_eq!(config.backend_batch_interval, Duration::from_millis(5));
    let (client, peer) = (config.client_tls.unwrap(), config.peer_tls.unwrap());
    assert!(client.client_cert_auth && client.allowed_cns == ["app"]);
    assert_eq!(peer.allowed_hostnames, [varve_tls::directory::MEMBER_HOST]);
}

/// Starts `etcd` with the rollback file, after replacing the allowed name.
fn roll_back(etcd: &Path, dir: &Path, address: Ipv4Addr, allowed: &str) -> Process {
    let file = rollback_file(dir, &format!("{address}:{CLIENT_PORT}"));
    let file = file.replace(r#"["app"]"#, &format!("[{allowed:?}]"));
    let args = Settings::new("--raft-read-timeout=9s", &file).write(dir);
    Process::run(dir, Command::new(etcd).args(args).current_dir(dir))
}

#[test]
#[ignore = "needs etcd 3.6 and 3.7 (VARVE_ETCD36, VARVE_ETCD37)"]
fn etcd_enforces_the_restriction_in_the_rollback_file() {
    let (_permit, address) = (ClusterPermit::acquire(), loopback_address());
    for etcd in ["VARVE_ETCD36", "VARVE_ETCD37"].map(required_path) {
        for allowed in ["app", "a"] {
            let dir = scratch();
            let mut server = roll_back(&etcd, dir.path(), address, allowed);
            server.wait_for("serving client traffic securely");
            let served = is_served(address, CLIENT_PORT, Some(&dir.path().join("tls")));
            assert_eq!(served, allowed == "a", "{}", etcd.display());
        }
    }
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn an_etcd_that_would_ignore_the_restriction_rejects_the_rollback_file() {
    let dir = scratch();
    let mut server = roll_back(&etcd35("etcd"), dir.path(), loopback_address(), "app");
    server.wait_for("enable-v2 of type bool");
}

#[test]
fn common_templates_with_redundant_names_start() {
    accepted(
        "",
        &format!("{TLS}  trusted-ca-file: ca\n  peer-client-cert-auth: true\n"),
    );
    refused(
        "",
        &format!("{TLS}  peer-client-cert-auth: true\n"),
        &["peer-client-cert-auth"],
    );
    accepted("ETCD_SSL_DIR=/etc/ssl ETCD_CERT_DIR=certs", TLS);
    accepted(
        "ETCD_TLS_ENABLED=yes --auto-tls --listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://127.0.0.1:1",
        "",
    );
    accepted("ETCD_TLS_MODE=disabled", "");
}

#[test]
fn a_variable_about_tls_is_refused_without_tls() {
    for name in [
        "TLS_CERTFILE",
        "TLS_KEY_FILE",
        "TLS_AUTO",
        "HTTPS",
        "TLS_MODE",
    ] {
        let words = format!("ETCD_{name}=true");
        refused(&words, "", &[&format!("ETCD_{name} would")]);
        accepted(&words, TLS);
    }
}
