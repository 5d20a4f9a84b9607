//! The settings that `varve-switch to-etcd` gets for each release of etcd. `packaging/installed` starts etcd with them.
use std::fs;

use varve_testkit::required_path;

use super::{command, expect};
use crate::harness::scratch;

const TLS: &str = "listen-client-urls: https://127.0.0.1:1\n\
    client-transport-security: {cert-file: c, key-file: k, trusted-ca-file: ca, ";

/// Returns the files that preflight writes for a configuration file with these keys, or else its error.
fn translate(etcd: &str, keys: &str) -> Result<String, String> {
    let dir = scratch();
    fs::write(dir.path().join("file"), keys).unwrap();
    let mut command = command();
    command
        .arg(format!("--translate-for={}", required_path(etcd).display()))
        .args(["--translate-to=.", "--offline", "--config-file=file"])
        .current_dir(dir.path());
    // The member has no data.
    let report = expect(&mut command, 1, "parsed the settings");
    if let Some((_, error)) = report.split_once("error    rollback") {
        return Err(error.to_owned());
    }
    let files = ["etcd", "etcd.json"].map(|name| fs::read_to_string(dir.path().join(name)));
    Ok(files.into_iter().flatten().collect())
}

#[test]
#[ignore = "needs etcd 3.4 and 3.7 (VARVE_ETCD34, VARVE_ETCD37)"]
fn settings_are_translated_only_for_an_etcd_that_would_misread_them() {
    let (old, new) = ("VARVE_ETCD34", "VARVE_ETCD37");
    let hostname = format!("{TLS}allowed-hostname: [app]}}");
    let common_name = format!("{TLS}allowed-cn: [app]}}");
    for (etcd, keys) in [
        (old, "snapshot-count: 7\nmax-learners: 1"),
        (new, &hostname),
        (new, &common_name),
    ] {
        assert_eq!(translate(etcd, keys).as_deref(), Ok(""), "{keys}");
    }
    for (etcd, keys, expected) in [
        (
            new,
            "quota-backend-bytes: 1GiB",
            "ETCD_QUOTA_BACKEND_BYTES=\"1073741824\"",
        ),
        (
            new,
            "experimental-memory-mlock: true",
            "ETCD_MEMORY_MLOCK=\"true\"",
        ),
        (
            old,
            "compaction-batch-limit: 7",
            "ETCD_EXPERIMENTAL_COMPACTION_BATCH_LIMIT=\"7\"",
        ),
        (old, &hostname, "ETCD_CLIENT_CERT_ALLOWED_HOSTNAME=\"app\""),
        (
            new,
            "auto-rejoin: true\ninitial-cluster-token: ''",
            "DAEMON_ARGS=\"--initial-cluster-token=\"",
        ),
        (
            new,
            &format!("{common_name}\nauto-rejoin: true"),
            "\"allowed-cn\": [",
        ),
    ] {
        let files = translate(etcd, keys).unwrap();
        assert!(files.contains(expected), "{keys}: {files}");
    }
    let never = translate(new, "auto-rejoin: true\nauto-compaction-retention: -1h").unwrap();
    assert!(
        never.contains("ETCD_DATA_DIR") && !never.contains("RETENTION"),
        "{never}"
    );
    for (etcd, keys, expected) in [
        (old, &*hostname.replace("app", "a, b"), "cannot enforce"),
        (
            old,
            "tls-min-version: TLS1.2",
            "does not accept --tls-min-version",
        ),
        (
            new,
            "archive: file:///archive",
            "does not support --archive",
        ),
    ] {
        let error = translate(etcd, keys).unwrap_err();
        assert!(error.contains(expected), "{keys}: {error}");
    }
}
