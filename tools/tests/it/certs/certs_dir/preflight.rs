//! The etcd flags that `varve preflight` prints for a rollback.
use super::*;

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn etcd_takes_over_with_the_flags_that_preflight_prints() {
    let (_permit, pki) = (ClusterPermit::acquire(), Pki::new());
    let ([mut varve, _b, _c], [a, b, _], cluster) = cluster(&pki);
    let report = run_preflight(
        &pki,
        &(flags("a", a, &cluster)
            + " --auto-repair --quota-backend-bytes=8GiB --cipher-suites= --peer-cert-allowed-cn="),
    );
    assert!(report.contains("Preflight passed"), "{report}");
    let (_, printed) = report.split_once("equivalent etcd flags: ").unwrap();
    varve.stop(TIMEOUT).unwrap();
    let etcd = required_path("VARVE_ETCD37");
    let _etcd = pki.spawn(&etcd, "etcd", printed.lines().next().unwrap());
    wait_for("a write", || pki.dir_ctl(a, "put other 1").ok());
    assert_eq!(pki.dir_ctl(a, "get key").unwrap(), "key\nvalue\n");
    assert_eq!(pki.dir_ctl(b, "get other").unwrap(), "other\n1\n");
    pki.assert_mtls(a);
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn etcd_takes_over_from_a_configuration_file() {
    let (_permit, pki) = (ClusterPermit::acquire(), Pki::new());
    let ([mut varve, _b, _c], [a, b, _], cluster) = cluster(&pki);
    let file = format!(
        r#"{{"name": "a", "data-dir": "a.data", "certs-dir": "tls", "advertise-host": "{a}:{CLIENT_PORT}",
            "initial-cluster": "{cluster}", "client-transport-security": {{"trusted-ca-file": "tls/ca.crt"}},
            "discovery-fallback": "proxy", "experimental-memory-mlock": true, "memory-mlock": false}}"#
    );
    fs::write(pki.path("file"), file).unwrap();
    let report = run_preflight(&pki, "--offline --config-file=file");
    let (_, printed) = report.split_once("equivalent etcd flags: ").unwrap();
    let flags = printed.lines().next().unwrap().replace('\'', "");
    varve.stop(TIMEOUT).unwrap();
    let _etcd = pki.spawn(&required_path("VARVE_ETCD37"), "etcd", &flags);
    wait_for("a write", || pki.dir_ctl(a, "put other 1").ok());
    assert_eq!(pki.dir_ctl(b, "get other").unwrap(), "other\n1\n");
    pki.assert_mtls(a);
}

#[test]
fn preflight_prints_quoted_flags_also_for_a_file() {
    let pki = Pki::new();
    pki.certs("create tls --member a=127.0.0.1");
    let own = "--offline --certs-dir tls -advertise-host 127.0.0.1:7";
    let report = run_preflight(&pki, &format!("{own} --console --cors * --scrub-rate=1"));
    let expected = "flags: --cors='*' --listen-client-urls=https://127.0.0.1:7 --listen-peer-urls=https://127.0.0.1:8 ";
    assert!(report.contains(expected), "{report}");
    fs::write(
        pki.path("file"),
        "certs-dir: tls\nadvertise-host: 127.0.0.1\nsnapshot-count: 7\nfuture: 1\n\
         cors: ''\ncipher-suites: []\nproxy: 'off'\nenable-pprof: false",
    )
    .unwrap();
    let report = run_preflight(&pki, "--offline --config-file=file");
    for part in [
        "flags: --snapshot-count=7 --listen-client-urls=",
        " --name=a --cert-file=tls/a.crt ",
        "unknown configuration file key future",
    ] {
        assert!(report.contains(part), "{report}");
    }
}

#[test]
fn preflight_completes_the_flags_and_names_those_that_etcd_may_reject() {
    let pki = Pki::new();
    let join = "join: http://127.0.0.1:1\nlisten-client-urls: http://127.0.0.1:7\n";
    let cases = [
        ("", "--name=default --data-dir=default.etcd"),
        ("", "--advertise-client-urls=http://localhost:2379"),
        ("discovery-fallback: proxy", "flags: --listen-client-urls"),
        (
            "quota-backend-bytes: 1GiB",
            "--quota-backend-bytes=1073741824 ",
        ),
        (
            "cors: 'http://a:1, http://b:1,'",
            " --cors=http://a:1,http://b:1 ",
        ),
        ("host-whitelist: 'a, b'", " --host-whitelist=a,b "),
        ("max-learners: -1", " --max-learners=0 "),
        ("corrupt-check-time: -1", " --corrupt-check-time=0 "),
        ("auto-compaction-retention: '9'", "-retention=9 "),
        (
            "audit-log: a.log\nauto-rejoin: false\nbackend: lsm",
            "no equivalent of --backend, --audit-log\n",
        ),
        ("name: ''", " --data-dir=.etcd"),
        ("cors: https://example.com", "--cors: etcd accepts only"),
        (
            "experimental-memory-mlock: true",
            "--experimental-memory-mlock: etcd 3.7 rejects",
        ),
        (
            "experimental-memory-mlock: true\nmemory-mlock: true",
            "flags: --listen-client-urls=http://127.0.0.1:7 --memory-mlock=true ",
        ),
        (
            "listen-peer-urls: https://127.0.0.1:8\n\
             peer-transport-security: {cert-file: c, key-file: k, trusted-ca-file: ca, allowed-cn: [a, b]}",
            "--peer-cert-allowed-cn: early releases",
        ),
    ];
    for (keys, expected) in cases {
        fs::write(pki.path("file"), format!("{join}{keys}")).unwrap();
        let report = run_preflight(&pki, "--offline --config-file=file");
        assert!(report.contains(expected), "{keys}: {report}");
    }
    let beside = "--offline --config-file=file --raft-read-timeout 30s --snapshot-count 7";
    let report = run_preflight(&pki, beside);
    assert!(report.contains(" --raft-read-timeout=30s "), "{report}");
    assert!(!report.contains("--snapshot-count=7"), "{report}");

    let output = Command::new(program("varve"))
        .args([
            "preflight",
            "--offline",
            "--default-listen-all",
            "--cors",
            "example.com",
        ])
        .env("ETCD_LISTEN_CLIENT_URLS", "")
        .env("ETCD_MAX_REQUEST_BYTES", "2MiB")
        .env("ETCD_VERSION", "3.5.1")
        .current_dir(&pki.0)
        .output();
    let report = String::from_utf8(output.unwrap().stdout).unwrap();
    for expected in [
        "--listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://localhost:2379",
        "flags: --max-request-bytes=2097152 --cors=example.com --listen-client-urls",
        "without ETCD_* variables",
        "--cors: etcd accepts only",
    ] {
        assert!(report.contains(expected), "{report}");
    }
}

/// Keys that outlive the etcd release that they were written for, and the flags that they must become.
const LEFTOVER_KEYS: [(&str, &str); 16] = [
    ("debug: false\nv2-deprecation: not-yet", ""),
    ("logger: capnslog", ""),
    ("auto-compaction-retention: '5000000'", ""),
    ("auto-compaction-retention: -1h", ""),
    ("initial-cluster: default=http://localhost:2380", ""),
    ("backend-batch-interval: -1", "--backend-batch-interval=0 "),
    ("auth-token: ''", "--auth-token='' "),
    ("log-level: warning", "--log-level=warn "),
    ("log-level: Debug", "--log-level=debug --enable-pprof=true "),
    ("log-level: debug", "--log-level=debug --enable-pprof=true "),
    (
        "log-level: warn\ndebug: true",
        "--log-level=debug --enable-pprof=true ",
    ),
    (
        "log-output: ['stderr, a.txt ,']",
        "--log-outputs=stderr,a.txt --logger=zap ",
    ),
    (
        "log-outputs: [etcd.txt]\nlogger: capnslog",
        "--log-outputs=etcd.txt --logger=zap ",
    ),
    ("enable-v2: true\ncompat-version: '3.7'", ""),
    (
        "auto-compaction-mode: ''\nauto-compaction-retention: '1'",
        "",
    ),
    ("discovery: https://example.invalid/token", ""),
];

/// The flags for a new single member whose file also has `keys`.
fn flags_for_keys(pki: &Pki, ip: Ipv4Addr, keys: &str) -> String {
    let own = format!("certs-dir: tls\nadvertise-host: {ip}:{CLIENT_PORT}");
    fs::write(pki.path("file"), format!("{own}\n{keys}")).unwrap();
    let report = run_preflight(pki, "--offline --config-file=file");
    let (_, printed) = report.split_once("equivalent etcd flags: ").expect(&report);
    printed.lines().next().unwrap().to_owned()
}

#[test]
fn preflight_omits_or_replaces_leftover_keys() {
    let pki = Pki::new();
    let ip = pki.member("a");
    let plain = flags_for_keys(&pki, ip, "");
    for (keys, expected) in LEFTOVER_KEYS {
        let flags = flags_for_keys(&pki, ip, keys);
        assert!(flags.contains(expected), "{keys}: {flags}");
        assert_eq!(flags.replacen(expected, "", 1), plain, "{keys}");
    }
    let gate = "feature-gates: InitialCorruptCheck=false\nexperimental-initial-corrupt-check: true";
    assert!(!flags_for_keys(&pki, ip, gate).contains("experimental"));
}

#[test]
#[ignore = "needs etcd 3.4 to 3.7 (VARVE_ETCD34, VARVE_ETCD_DIR, VARVE_ETCD36, VARVE_ETCD37)"]
fn every_etcd_starts_with_the_flags_for_leftover_keys() {
    let (_permit, pki) = (ClusterPermit::acquire(), Pki::new());
    let ip = pki.member("a");
    let etcds = [
        required_path("VARVE_ETCD34"),
        required_path("VARVE_ETCD_DIR").join("etcd"),
        required_path("VARVE_ETCD36"),
        required_path("VARVE_ETCD37"),
    ];
    for (keys, _) in LEFTOVER_KEYS {
        // A new member starts its first election sooner with these.
        let flags = flags_for_keys(&pki, ip, keys).replace('\'', "")
            + " --heartbeat-interval=10 --election-timeout=100";
        for etcd in &etcds {
            let process = pki.spawn(etcd, "etcd", &flags);
            let what = format!("a write to {} {flags}", etcd.display());
            wait_for(&what, || pki.dir_ctl(ip, "put key value").ok());
            drop(process);
            fs::remove_dir_all(pki.path("a.etcd")).unwrap();
        }
    }
}

#[test]
fn a_secrets_file_name_is_no_member_name() {
    let pki = Pki::new();
    pki.certs("create tls --member tls=127.0.0.1");
    let asks = || {
        run_preflight(
            &pki,
            "--offline --certs-dir tls --advertise-host 127.0.0.1:7",
        )
        .contains("set --name")
    };
    assert!(asks());
    fs::create_dir_all(pki.path("tls.etcd/member")).unwrap();
    assert!(!asks());
}
