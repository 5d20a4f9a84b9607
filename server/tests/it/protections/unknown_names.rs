//! Variables and keys that name no setting.
use std::path::Path;

use super::{accepted, refused};
use crate::harness::scratch;

const TLS: &str = "--listen-client-urls=https://127.0.0.1:1 --advertise-client-urls=https://127.0.0.1:1 \
    --listen-peer-urls=https://127.0.0.1:2 --cert-file=c --key-file=k --peer-cert-file=c --peer-key-file=k";
const CLIENT_CA: &str = "--trusted-ca-file=ca";
const PEER_CA: &str = "--peer-trusted-ca-file=ca";
const ARCHIVE: &str = "--archive=file:///a";

/// Asserts that `variable` stops a member with the flags `base`, unless it has the flags `cure` too.
#[track_caller]
fn needs(variable: &str, base: &str, cure: &str) {
    let (name, _) = variable.split_once('=').unwrap();
    refused(
        &format!("{variable} {base}"),
        "",
        &[&format!("{name} would")],
    );
    accepted(&format!("{variable} {base} {cure}"), "");
}

fn write(dir: &Path, name: &str, text: &str) -> String {
    let path = dir.join(name);
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

fn certificate(is_ca: bool) -> String {
    let mut params = rcgen::CertificateParams::new(["a".to_owned()]).unwrap();
    if is_ca {
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    }
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    params.self_signed(&key).unwrap().pem()
}

#[test]
fn one_telling_word_is_enough_among_any_others() {
    let mtls = format!("{TLS} {CLIENT_CA} {PEER_CA}");
    let client_mtls = format!("{TLS} {CLIENT_CA}");
    let peer_mtls = format!("{TLS} {PEER_CA}");
    for (words, base, cure) in [
        ("TLS SSL HTTPS CERT TLSCERT CERTPATH X509 SECURE", "", TLS),
        (
            "CA ROOTCA CACERT TRUSTSTORE MTLS CLIENT_AUTH VERIFY_CLIENT REQUIRE_CERT",
            &peer_mtls,
            CLIENT_CA,
        ),
        ("PEER_CA PEER_VERIFY RAFT_MTLS", &client_mtls, PEER_CA),
        ("CRL REVOKED", &mtls, "--client-crl-file=crl"),
        (
            "PEER_CN PEER_ALLOWED_SUBJECTS",
            &mtls,
            "--peer-cert-allowed-cn=a",
        ),
        ("CIPHERS", TLS, "--tls-min-version=TLS1.3"),
        ("ENCRYPT BACKUP_KEY", ARCHIVE, "--archive-key-file=k"),
        ("AUDIT", "", "--audit-log=log"),
        ("LEARNER", "", "--serve-as-learner"),
        ("RATE_LIMIT", "", "--user-rate-limit=a=1"),
    ] {
        for word in words.split(' ') {
            for name in [
                "ETCD_{}",
                "ETCD_MY_{}_LOCATION",
                "varve_{}_v2",
                "ECTD_CFG_{}",
                "VAVRE_{}",
            ] {
                let name = name.replace("{}", word);
                needs(&format!("{name}=/x"), base, cure);
                accepted(&format!("{name}=off {name}_2= {base}"), "");
            }
        }
    }
}

#[test]
fn a_negated_name_asks_for_a_protection_when_it_is_off() {
    needs("ETCD_DISABLE_TLS=false", "", TLS);
    accepted(
        "ETCD_DISABLE_TLS=true ETCD_INSECURE_TLS=false ETCD_TLS_SKIP_VERIFY=false ETCD_TLS_NO_VERIFY=no",
        "",
    );
}

#[test]
fn a_file_shows_its_purpose_whatever_its_variable_or_key_is_called() {
    let dir = scratch();
    let dir = dir.path();
    let ca = write(dir, "ca.crt", &certificate(true));
    let crl = "-----BEGIN X509 CRL-----\nAA==\n-----END X509 CRL-----\n";
    let peer_ca = write(dir, "peers.pem", &certificate(true));
    let mtls = format!("{TLS} {CLIENT_CA}");
    for (path, base, cure) in [
        (write(dir, "1", &certificate(false)), "", TLS),
        (dir.display().to_string(), "", TLS),
        (ca.clone(), TLS, CLIENT_CA),
        (peer_ca, &mtls, PEER_CA),
        (write(dir, "2", crl), &mtls, "--client-crl-file=crl"),
        (
            write(dir, "3", "# created today\nAGE-SECRET-KEY-1X\n"),
            ARCHIVE,
            "--archive-key-file=k",
        ),
    ] {
        needs(&format!("ETCD_THING={path}"), base, cure);
    }
    // This is one letter from the name of the CRL.
    accepted(&format!("ETCD_PEER_CRT_FILE={}/1 {TLS}", dir.display()), "");
    refused("", &format!("thing: {ca}"), &["the key thing in"]);
    // A script may pass its own variable to a flag.
    accepted(&format!("ETCD_THING={ca} --discovery-cacert={ca}"), "");
    let notes = write(dir, "4", "notes");
    accepted(&format!("ETCD_THING={notes} ETCD_OTHER=/dev/zero"), "");
}

#[test]
fn a_configuration_file_with_a_protection_is_not_skipped() {
    let dir = scratch();
    let secure = "client-transport-security: {auto-tls: true}";
    let secure = write(dir.path(), "1", secure);
    refused(
        &format!("ETCD_SETTINGS={secure}"),
        "",
        &["set ETCD_CONFIG_FILE"],
    );
    let open = "name: a\nlisten-client-urls: http://a:1\nclient-transport-security: {auto-tls: false, cert-file: }";
    let open = write(dir.path(), "2", open);
    accepted(&format!("ETCD_SETTINGS={open}"), "");
}

#[test]
fn an_unknown_name_for_the_archive_is_refused_unless_it_is_an_installers() {
    refused("ETCD_ARCHIVE_DIR=/backups", "", &["ETCD_ARCHIVE_DIR would"]);
    refused("ETCD_S3_ARCHIVE=s3://b", "", &["ETCD_S3_ARCHIVE would"]);
    accepted("ETCD_ARCHIVE_DIR=/tmp ETCD_ARCHIVE_NAME=etcd.tar.gz", "");
}

#[test]
fn the_certificate_for_dialing_does_not_pass_for_the_servers() {
    let dialing = "--client-cert-file=c --client-key-file=k";
    refused(
        dialing,
        "",
        &["--client-cert-file would", "set --cert-file"],
    );
    accepted(&format!("{dialing} {TLS}"), "");
}

#[test]
fn the_variables_of_images_and_kubernetes_need_no_change() {
    accepted(
        "ETCD_BASE_DIR=/opt/etcd ETCD_CONF_DIR=/opt/etcd/conf ETCD_CONF_FILE=/opt/etcd/conf/etcd.yaml ETCD_ON_K8S=yes \
         ETCD_DAEMON_USER=etcd ETCD_ROOT_PASSWORD=x ETCD_DISABLE_PRESTOP=no ETCD_ALLOW_NONE_AUTHENTICATION=yes \
         ETCD_CLUSTER_DOMAIN=a.local ETCD_IMAGE_TAG=v3.6.0 ETCD_REPLICA=2 ETCD_MAX_LEARNER=2 ETCD_PROCESS_LIMIT=5 \
         ETCD_TLS_SERVICE_HOST=10.0.0.1 ETCD_TLS_SERVICE_PORT_CLIENT=2379 ETCD_CA_PORT=tcp://10.0.0.1:1 \
         ETCD_AUDIT_PORT_1_TCP_PROTO=tcp ETCD_LEARNER_PORT_1_TCP_ADDR=fd00::1",
        "",
    );
}

#[test]
fn an_endpoint_of_the_archive_does_not_pass_for_an_installers_download() {
    let words = "ETCD_ARCHIVE_URL=s3://b ETCD_ARCHIVE_ENDPOINT=https://127.0.0.1:1";
    refused(words, "", &["ETCD_ARCHIVE_URL would"]);
}

#[test]
fn the_peers_files_do_not_satisfy_a_name_for_clients() {
    let dir = scratch();
    let ca = write(dir.path(), "ca.crt", &certificate(true));
    let peers = format!("{TLS} --peer-trusted-ca-file={ca}");
    for name in ["ETCD_CLIENT_ISSUER", "ETCD_ROOT_CERT_FILE"] {
        needs(&format!("{name}={ca}"), &peers, CLIENT_CA);
    }
    needs("ETCD_CLIENT_CA_FILE=ca", &peers, CLIENT_CA);
    // A script's directory can serve the peers alone.
    let dir = dir.path().display();
    accepted(
        &format!(
            "ETCD_HOME={dir} ETCD_CERT_DIR={dir} ETCD_SSL_DIR=/etc/ssl/certs --listen-peer-urls=https://127.0.0.1:2 \
             --peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file={ca}"
        ),
        "",
    );
}

#[test]
fn a_value_can_ask_for_a_protection() {
    for variable in [
        "ETCD_OPTS=--trusted-ca-file=ca",
        "ETCD_OPTS=-ca-file=ca",
        "ETCD_OPTS='--ca-file=ca'",
        "ETCD_CLIENT_CA=-----BEGIN",
        "ETCD_CLIENT_CA_DIR=/etc/ssl/certs",
        "ETCD_TLS_MODE=mutual",
        "VARVE_CERTS_DIR=tls",
    ] {
        needs(variable, &format!("{TLS} {PEER_CA}"), CLIENT_CA);
    }
    needs("ETCD_MIN_TLS_VERSION=1.3", TLS, "--tls-min-version=TLS1.3");
    accepted(
        &format!("ETCD_MEMBER_JOIN_RETRIES=5 ETCD_MAX_TLS_VERSION=TLS1.3 {TLS}"),
        "",
    );
    needs("ETCD_JOIN_URL=http://a:1", "", "--join=http://a:1");
}

#[test]
fn another_name_for_a_limit_needs_a_value_that_is_as_strict() {
    needs("ETCD_TOKEN_TTL=60", "", "ETCD_AUTH_TOKEN_TTL=30");
    needs("ETCD_JWT_EXPIRY=1m", "", "--auth-token=jwt,ttl=1m");
    needs("ETCD_BCRYPT_ROUNDS=12", "", "ETCD_BCRYPT_COST=12");
    accepted("ETCD_TOKEN_TTL=10m ETCD_LEASE_TTL=5 ETCD_TOKEN=abc", "");
}

#[test]
fn an_anchor_counts_where_its_aliases_are() {
    let tls = "&tls {cert-file: c, key-file: k, trusted-ca-file: ca, client-cert-auth: true}\n";
    let peers = "listen-peer-urls: https://127.0.0.1:2\npeer-transport-security: *tls\n";
    for key in ["x-tls:", "templates:\n  tls:"] {
        accepted("", &format!("{key} {tls}{peers}"));
    }
    refused("", &format!("x-tls: {tls}"), &["the key x-tls."]);
    refused("", &format!("x-tls: {tls}ssl: *tls"), &["the key ssl."]);
    for key in ["client-tls", "clent-transport-security"] {
        refused("", &format!("{key}: {tls}{peers}"), &[key]);
    }
}
