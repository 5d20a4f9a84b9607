//! `varveutl certs`, the expiry metric, and `auth enable --root-password-file`.
use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, date_time_ymd};
use varve_testkit::{
    CLIENT_PORT, ClusterPermit, HttpRequest, PEER_PORT, Process, is_healthy, loopback_address,
    member_args, program, required_path, wait_for,
};

use crate::tool::{COMMAND_TIMEOUT, DIAL_TIMEOUT, Run, run_in, state_of};

mod certs_dir;

const METRICS_PORT: u16 = CLIENT_PORT + 10;
const DAY: u64 = 86_400;

struct Pki(tempfile::TempDir);

impl Pki {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap()
    }

    /// Returns the standard output of a success, or the standard error of a failure.
    fn run(&self, program: impl AsRef<Path>, line: &str) -> Result<String, String> {
        let output = Command::new(program.as_ref())
            .args(line.split(' '))
            .current_dir(&self.0)
            .output()
            .unwrap();
        if output.status.success() {
            Ok(String::from_utf8(output.stdout).unwrap())
        } else {
            Err(String::from_utf8(output.stderr).unwrap())
        }
    }

    fn certs(&self, line: &str) -> String {
        self.run(program("varveutl"), &format!("certs {line}"))
            .unwrap()
    }

    fn rejects(&self, line: &str, cause: &str) {
        let before = state_of(self.0.path());
        let error = self
            .run(program("varveutl"), &format!("certs {line}"))
            .unwrap_err();
        assert!(error.contains(cause), "{line}: {error}");
        assert_eq!(state_of(self.0.path()), before, "{line}");
    }

    fn expiry(&self, file: &str) -> u64 {
        let time = varve_tls::read_certificates(&self.path(file)).unwrap()[0].not_after();
        time.duration_since(UNIX_EPOCH).unwrap().as_secs()
    }

    fn days_left(&self, file: &str) -> u64 {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        (self.expiry(file) - now.as_secs()).div_ceil(DAY)
    }

    /// Starts a member that requires client certificates.
    fn serve(&self, server: &Path) -> (Process, Ipv4Addr) {
        let ip = loopback_address();
        self.certs(&format!("create . --member a={ip} --client alice --days 2"));
        let (client, peer) = (
            format!("https://{ip}:{CLIENT_PORT}"),
            format!("http://{ip}:{PEER_PORT}"),
        );
        let mut command = Command::new(server);
        command
            .current_dir(&self.0)
            .args(member_args("a", &self.path("data"), &client, &peer))
            .args(["--cert-file=a.crt", "--key-file=a.key", "--bcrypt-cost=4"])
            .args(["--trusted-ca-file=ca.crt", "--client-cert-auth"])
            .arg(format!("--listen-metrics-urls=http://{ip}:{METRICS_PORT}"));
        let process = Process::spawn(&mut command, self.path("log")).unwrap();
        wait_for("the member", || {
            is_healthy((ip, METRICS_PORT)).then_some(())
        });
        (process, ip)
    }

    fn ctl(&self, ip: Ipv4Addr, line: &str) -> Result<String, String> {
        let flags = format!(
            "--cacert=ca.crt --cert=alice.crt --key=alice.key {DIAL_TIMEOUT} {COMMAND_TIMEOUT}"
        );
        self.run(
            program("varvectl"),
            &format!("--endpoints=https://{ip}:{CLIENT_PORT} {flags} {line}"),
        )
    }
}

#[test]
fn renewal_keeps_keys_hosts_and_file_modes() {
    let pki = Pki::new();
    pki.certs("create tls --member a=10.0.0.1,[::1],*.example.com --days 2");
    pki.certs("create tls --client alice");
    let mode = |file| pki.path(file).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(
        ["tls", "tls/ca.key", "tls/a.key"].map(mode),
        [0o700, 0o600, 0o600]
    );
    let days = || ["tls/a.crt", "tls/alice.crt", "tls/ca.crt"].map(|file| pki.days_left(file));
    assert_eq!(days(), [2, 365, 3650]);

    fs::set_permissions(pki.path("tls/a.crt"), fs::Permissions::from_mode(0o640)).unwrap();
    fs::remove_file(pki.path("tls/alice.key")).unwrap();
    let key = pki.read("tls/a.key");
    let renewed = pki.certs("renew tls a --days 30");
    assert!(
        renewed.ends_with(", 10.0.0.1 ::1 *.example.com\n"),
        "{renewed}"
    );
    assert_eq!(days(), [30, 365, 3650]);
    assert_eq!((pki.read("tls/a.key"), mode("tls/a.crt")), (key, 0o640));

    let capped = run_in(
        pki.0.path(),
        "varveutl",
        &["certs", "renew", "tls", "--days=9000"],
    );
    assert!(capped.err.contains("expires with the CA"), "{capped:?}");
    assert_eq!(days(), [3650; 3]);
    let listed: serde_json::Value = serde_json::from_str(&pki.certs("list tls -w json")).unwrap();
    for (index, kind) in ["member", "client", "CA"].into_iter().enumerate() {
        assert_eq!(listed["certificates"][index]["kind"], kind);
    }
}

#[test]
fn a_listed_path_keeps_its_combining_marks() {
    let pki = Pki::new();
    let hindi = "\u{939}\u{93f}\u{902}\u{926}\u{940}";
    pki.certs(&format!("create tls --client {hindi}"));
    let listed = pki.certs("list tls");
    assert!(listed.contains(&format!("tls/{hindi}.crt")), "{listed}");
}

#[test]
fn renewal_keeps_each_validity_period() {
    let pki = Pki::new();
    pki.certs("create . --client long --days 1825 --ca-days 7300");
    pki.certs("create . --client short --days 2");
    for (line, expected) in [
        ("renew .", [1825, 2, 7300]),
        ("renew . ca long short", [1825, 2, 7300]),
        ("renew . ca long --days 30", [30, 2, 7300]),
        ("renew . ca long --ca-days 40", [30, 2, 40]),
    ] {
        pki.certs(line);
        let days = ["long.crt", "short.crt", "ca.crt"].map(|file| pki.days_left(file));
        assert_eq!(days, expected, "{line}");
    }
}

#[test]
fn bad_input_changes_nothing() {
    let pki = Pki::new();
    pki.certs("create . --client alice");
    for host in [
        "",
        "a,,b",
        "https://a",
        "a:2379",
        "10.0.0.256",
        "*",
        "a.*.b",
        "\u{e9}",
    ] {
        pki.rejects(&format!("create . --member a={host}"), "not an IP address");
    }
    pki.rejects("create . --member a=0.0.0.0", "listen address");
    pki.rejects("create . --member a", "expected NAME=HOST");
    pki.rejects("create . --client a/../b", "a name starts with");
    pki.rejects("create . --client ca", "reserved");
    pki.rejects("create . --client b --member b=host", "given twice");
    pki.rejects("create . --client b --client alice", "already exists");
    pki.rejects("create . --client b --days 0", "--days");
    pki.rejects("renew . ca --days 9", "use --ca-days");
    pki.rejects("renew . --ca-days 9", "needs the name ca");
    pki.rejects("create . --client b --ca-days 9", "only to a new CA");
    fs::write(pki.path("half.key"), "").unwrap();
    pki.rejects("create . --client half", "without a certificate");
    pki.rejects("create .", "pass --member or --client");
    pki.rejects("renew . alice bob", "failed to read ./bob.crt");
    pki.rejects("list missing", "failed to open missing");

    pki.certs("create other --client bob");
    for (content, cause) in [
        (pki.read("other/bob.crt"), "another CA"),
        (
            pki.read("alice.crt") + &pki.read("alice.key"),
            "nothing else",
        ),
        (
            pki.read("alice.crt")[..200].to_owned(),
            "failed to parse ./bob.crt",
        ),
    ] {
        fs::write(pki.path("bob.crt"), content).unwrap();
        pki.rejects("renew .", cause);
    }
    fs::rename(pki.path("other/ca.key"), pki.path("ca.key")).unwrap();
    pki.rejects("renew . alice", "ca.key does not match");
    pki.rejects("create other --client c", "failed to read other/ca.key");
    fs::remove_file(pki.path("other/ca.crt")).unwrap();
    pki.rejects("create other --client c", "no CA");
}

#[test]
fn an_expired_ca_must_be_renewed_first() {
    let (pki, key) = (
        Pki::new(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = date_time_ymd(2001, 1, 1);
    fs::write(pki.path("ca.crt"), params.self_signed(&key).unwrap().pem()).unwrap();
    fs::write(pki.path("ca.key"), key.serialize_pem()).unwrap();
    pki.rejects("create . --client alice", "the CA expired at 2001-01-01");
    pki.certs("renew . ca");
    pki.certs("create . --client alice");
    assert_eq!(pki.days_left("alice.crt"), 365);
}

#[test]
#[ignore = "needs openssl"]
fn openssl_accepts_the_certificates_and_can_provide_the_ca() {
    for key in [
        None,
        Some("rsa:2048"),
        Some("ed25519"),
        Some("ec -pkeyopt ec_paramgen_curve:P-384"),
    ] {
        let pki = Pki::new();
        let openssl = |line: &str| pki.run("openssl", line);
        if let Some(key) = key {
            let ca = "-subj /C=DE/O=Example/CN=ca -addext keyUsage=keyCertSign -keyout ca.key -out ca.crt";
            openssl(&format!("req -x509 -nodes -newkey {key} {ca}")).unwrap();
        }
        pki.certs("create . --member a=localhost --client alice");
        fs::copy(pki.path("ca.crt"), pki.path("old.pem")).unwrap();
        let serial = openssl("x509 -in a.crt -noout -serial").unwrap();
        pki.certs("renew . a ca");
        assert_eq!(openssl("x509 -in a.crt -noout -serial").unwrap(), serial);
        for ca in ["old.pem", "ca.crt"] {
            let verify =
                |rest| openssl(&format!("verify -x509_strict -CAfile {ca} -purpose {rest}"));
            verify("sslserver -verify_hostname localhost a.crt").unwrap();
            verify("sslclient a.crt alice.crt").unwrap();
            verify("sslserver alice.crt").unwrap_err();
        }
    }
}

#[test]
#[ignore = "needs openssl"]
fn a_certificate_that_names_the_cas_serial_survives_its_renewal() {
    let pki = Pki::new();
    pki.certs("create .");
    let issue = "req -config /dev/null -x509 -newkey ed25519 -nodes -subj /CN=a -keyout a.key -out a.crt \
                 -CA ca.crt -CAkey ca.key -addext authorityKeyIdentifier=keyid,issuer:always";
    pki.run("openssl", issue).unwrap();
    pki.certs("renew . ca");
    let verified = pki.run("openssl", "verify -CAfile ca.crt a.crt");
    assert_eq!(verified.unwrap(), "a.crt: OK\n");
}

#[test]
#[ignore = "needs openssl"]
fn a_ca_is_not_renewed_if_its_serial_would_change() {
    let pki = Pki::new();
    let create = "req -config /dev/null -x509 -newkey ed25519 -nodes -subj /CN=ca -keyout ca.key -out ca.crt \
                  -addext basicConstraints=CA:true -set_serial";
    pki.run("openssl", &format!("{create} -5")).unwrap();
    pki.rejects("renew . ca", "serial number");
    for serial in [0, 128] {
        pki.run("openssl", &format!("{create} {serial}")).unwrap();
        pki.certs("renew . ca");
    }
}

#[test]
#[ignore = "needs openssl"]
fn clients_need_only_the_root_of_a_company_ca() {
    let pki = Pki::new();
    let openssl = |line: &str| pki.run("openssl", line).unwrap();
    let mut signer = String::new();
    for (name, subject) in [
        ("root", "/DC=com/DC=example/CN=Root"),
        ("policy", "/O=Example+OU=IT/CN=Policy"),
        ("ca", "/DC=com/DC=example/OU=a/OU=b/CN=Issuing"),
    ] {
        let files = format!("-keyout {name}.key -out {name}.pem -subj {subject}{signer}");
        openssl(&format!(
            "req -x509 -nodes -newkey ed25519 -days 900 {files}"
        ));
        signer = format!(" -CA {name}.pem -CAkey {name}.key");
    }
    let bundle = ["root.pem", "ca.pem", "policy.pem"].map(|file| pki.read(file));
    fs::write(pki.path("ca.crt"), bundle.concat()).unwrap();
    let verify = || {
        for file in ["a.crt", "alice.crt"] {
            openssl(&format!("verify -CAfile root.pem -untrusted {file} {file}"));
            assert_eq!(pki.read(file).matches("BEGIN").count(), 3);
        }
    };
    pki.certs("create . --member a=localhost --client alice");
    verify();
    pki.certs("renew .");
    verify();
    fs::write(pki.path("ca.crt"), &bundle[1]).unwrap();
    pki.certs("renew .");
    verify();
    pki.rejects("renew . ca", "cannot renew itself");
}

#[test]
fn name_constraints_are_respected() {
    let (pki, key) = (
        Pki::new(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.name_constraints = Some(rcgen::NameConstraints {
        permitted_subtrees: vec![rcgen::GeneralSubtree::DnsName("example.com".to_owned())],
        excluded_subtrees: Vec::new(),
    });
    fs::write(pki.path("ca.crt"), params.self_signed(&key).unwrap().pem()).unwrap();
    fs::write(pki.path("ca.key"), key.serialize_pem()).unwrap();
    pki.rejects(
        "create . --member a=a.example.com --member b=b.example.org",
        "b.example.org",
    );
    let create = ["certs", "create", ".", "--member=a=a.example.com"];
    let run = run_in(pki.0.path(), "varveutl", &create);
    assert_eq!(run.code, Some(0), "{run:?}");
    assert!(run.err.contains("--peer-cert-allowed-hostname"), "{run:?}");
    assert!(!varve_tls::directory::is_member(&pki.path("a.crt")).unwrap());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn the_expiry_metric_follows_the_files() {
    let (_permit, pki) = (ClusterPermit::acquire(), Pki::new());
    let (_member, ip) = pki.serve(&program("varve"));
    let metric = |file: &str| -> u64 {
        let text = HttpRequest::get("/metrics")
            .send((ip, METRICS_PORT))
            .unwrap()
            .text();
        let series = format!("varve_certificate_expiry_timestamp_seconds{{file=\"{file}\"}} ");
        text.lines()
            .find_map(|line| line.strip_prefix(&series))
            .unwrap()
            .parse()
            .unwrap()
    };
    assert_eq!(metric("a.crt"), pki.expiry("a.crt"));
    let old_ca = pki.read("ca.crt");
    pki.certs("renew . a ca --days 9 --ca-days 5000");
    assert_eq!(metric("a.crt"), pki.expiry("a.crt"));

    pki.certs("create other --ca-days 4000");
    let bundle = old_ca + &pki.read("other/ca.crt") + &pki.read("ca.crt");
    fs::write(pki.path("ca.crt"), bundle).unwrap();
    assert_eq!(metric("ca.crt"), pki.expiry("other/ca.crt"));
    fs::remove_file(pki.path("a.crt")).unwrap();
    assert_eq!(metric("a.crt"), 0);
}

#[test]
fn doctor_reports_expiry_instead_of_quorum_loss() {
    let (_permit, pki) = (ClusterPermit::acquire(), Pki::new());
    let (_member, ip) = pki.serve(&program("varve"));
    let endpoints = format!("--endpoints=https://{ip}:{CLIENT_PORT}");
    let doctor = |timeout: &str| {
        let output = Command::new(program("varvectl"))
            .args(["doctor", "--certs-dir=.", &endpoints])
            .args(["dial", "command"].map(|kind| format!("--{kind}-timeout={timeout}")))
            .current_dir(&pki.0)
            .output()
            .unwrap();
        Run {
            code: output.status.code(),
            out: String::from_utf8(output.stdout).unwrap(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    };
    let patient: &str = &format!("{}s", varve_testkit::TIMEOUT.as_secs());
    let text = doctor(patient).out;
    for expected in [
        "note  This client: a certificate in ./alice.crt expires in",
        "-> varveutl certs renew . alice\n",
        "note  Member a: a certificate in a.crt expires in",
        "ok    This client: ./ca.crt is valid",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }

    pki.certs("renew . a alice --days 90");
    let key = |name: &str| KeyPair::from_pem(&pki.read(&format!("{name}.key"))).unwrap();
    let mut ca = CertificateParams::default();
    let subject = varve_tls::read_certificates(&pki.path("ca.crt"))
        .unwrap()
        .remove(0);
    ca.distinguished_name = rcgen::DistinguishedName::new();
    ca.distinguished_name
        .push(DnType::CommonName, subject.common_name().unwrap());
    let issuer = rcgen::Issuer::new(ca, key("ca"));
    for (name, hosts) in [("alice", Vec::new()), ("a", vec![ip.to_string()])] {
        let (file, mut params) = (
            format!("{name}.crt"),
            CertificateParams::new(hosts).unwrap(),
        );
        params.not_after = date_time_ymd(2001, 1, 1);
        let expired = params.signed_by(&key(name), &issuer).unwrap();
        let valid = pki.read(&file);
        fs::write(pki.path(&file), expired.pem()).unwrap();
        let run = doctor("5s");
        assert_eq!(run.code, Some(1), "{run:?}");
        assert!(
            run.out.starts_with("BAD   A certificate has expired"),
            "{run:?}"
        );
        assert_eq!(
            run.out.contains("alice.crt expired"),
            name == "alice",
            "{run:?}"
        );
        assert!(!run.out.contains("quorum"), "{run:?}");

        params.not_after = date_time_ymd(2999, 1, 1);
        let untrusted = params.self_signed(&key(name)).unwrap();
        fs::write(pki.path(&file), untrusted.pem()).unwrap();
        let run = doctor("5s");
        assert!(
            run.out.starts_with("BAD   A TLS handshake was rejected"),
            "{run:?}"
        );
        for wrong in ["quorum", "serves only gRPC", "process is running"] {
            assert!(!run.out.contains(wrong), "{run:?}");
        }
        fs::write(pki.path(&file), valid).unwrap();
    }
    let run = doctor(patient);
    // The advice on the handshakes that have just failed mentions expiry as a possible cause.
    let mut findings = run.out.lines().filter(|line| !line.contains("-> "));
    assert!(
        run.out.contains("alice.crt is valid") && !findings.any(|line| line.contains("expire")),
        "{run:?}"
    );
}

fn secure(server: &Path, interrupted_setup: &[&str]) {
    let (_permit, pki) = (ClusterPermit::acquire(), Pki::new());
    let (_member, ip) = pki.serve(server);
    pki.ctl(ip, "put key value").unwrap();
    pki.certs("renew . ca a alice");
    for line in interrupted_setup {
        pki.ctl(ip, line).unwrap();
    }
    let enable = |password: &str| {
        fs::write(pki.path("password"), password).unwrap();
        pki.ctl(ip, "auth enable --root-password-file password")
    };
    assert!(enable("\n").unwrap_err().contains("is empty"));
    for password in ["se:cret\n", "se:cret"] {
        assert_eq!(enable(password).unwrap(), "Authentication Enabled\n");
    }
    assert!(
        enable("other")
            .unwrap_err()
            .contains("another root password")
    );
    assert!(
        pki.ctl(ip, "get key")
            .unwrap_err()
            .contains("permission denied")
    );
    assert_eq!(
        pki.ctl(ip, "--user root:se:cret get key").unwrap(),
        "key\nvalue\n"
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn certificates_and_a_password_file_secure_varve() {
    secure(&program("varve"), &[]);
    secure(&program("varve"), &["user add root:old", "role add root"]);
    secure(&program("varve"), &["user add root --no-password"]);
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn certificates_and_a_password_file_secure_etcd() {
    secure(
        &required_path("VARVE_ETCD37"),
        &["user add root:old", "role add root"],
    );
}

#[test]
fn new_keys_use_the_curve_that_every_etcd_handles_quickly() {
    let pki = Pki::new();
    pki.certs("create . --member a=127.0.0.1 --client root");
    for file in ["ca.key", "a.key", "root.key"] {
        let key = KeyPair::from_pem(&pki.read(file)).unwrap();
        assert_eq!(key.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256, "{file}");
    }
}

#[test]
fn a_renewal_keeps_the_serial_number_that_a_crl_lists() {
    let pki = Pki::new();
    pki.certs("create . --client alice");
    let serial = || {
        let blocks = varve_tls::PemBlock::decode_all(pki.read("alice.crt").as_bytes());
        // The serial number follows two headers of 4 bytes and the version, which has 5.
        let field = &blocks[0].der()[13..];
        assert_eq!(field[0], 2, "not an INTEGER");
        field[2..][..usize::from(field[1])].to_vec()
    };
    let before = serial();
    pki.certs("renew . --days 500");
    assert_eq!((serial(), pki.days_left("alice.crt")), (before, 500));
}
