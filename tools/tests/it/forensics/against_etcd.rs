//! Outcomes and rolled-forward snapshots, compared with what a server told its clients.
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use serde_json::Value as Json;
use varve_client::proto::etcdserverpb::HashKvRequest;
use varve_testkit::{
    CLIENT_PORT, ClusterPermit, PEER_PORT, Process, TIMEOUT, etcd35, is_healthy, loopback_address,
    member_args, program, required_path, wait_for,
};

use super::workload::{EXPIRING_KEY, EXPIRING_LEASE, Exchange, PASSWORD, Workload};
use super::{entries_of, purge};
use crate::tool::{run_in, state_of};

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn outcomes_equal_varves_responses() {
    check_server(&program("varve"), 1);
}

#[test]
#[ignore = "needs etcd 3.4 (VARVE_ETCD34)"]
fn outcomes_equal_etcd_34s_responses() {
    check_server(&required_path("VARVE_ETCD34"), 34);
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn outcomes_equal_etcd_35s_responses() {
    check_server(&etcd35("etcd"), 35);
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36)"]
fn outcomes_equal_etcd_36s_responses() {
    check_server(&required_path("VARVE_ETCD36"), 36);
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn outcomes_equal_etcd_37s_responses() {
    check_server(&required_path("VARVE_ETCD37"), 37);
}

/// `VARVE_TEST_SEED` selects other workloads.
fn check_server(binary: &Path, seed: u64) {
    let offset = std::env::var("VARVE_TEST_SEED").map_or(0, |seed| seed.parse::<u64>().unwrap());
    let scratch = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let dir = scratch.path();
    let (exchanges, has_expired_key, hash) = run_workload(binary, dir, seed + offset * 100);
    let total = exchanges.len();
    let before = state_of(&dir.join("data"));

    let all = entries_of(dir, &["--outcomes", "data"]);
    assert!(compare(&exchanges, &all) > total * 9 / 10);
    let expiry = entries_of(dir, &["--outcomes", "--key-prefix", EXPIRING_KEY, "data"]);
    let deletes = |entry: &Json| entry["outcome"]["changes"][0]["type"] == "delete";
    assert_eq!(expiry.values().any(deletes), has_expired_key, "{expiry:?}");
    let text = run_in(dir, "etcd-dump-wal", &["--outcomes", "data"]).out;
    assert!(
        text.contains("\tapplied revision=2 ") && !text.contains(PASSWORD),
        "{text}"
    );
    assert!(!format!("{all:?}").contains(PASSWORD));
    // Without the database, the replay may stop early, but is never wrong.
    let unchecked = ["--outcomes", "--ignore-database", "data"];
    compare(&exchanges, &entries_of(dir, &unchecked));
    check_restore(dir, "from-creation", hash);
    assert_eq!(state_of(&dir.join("data")), before);

    purge(&dir.join("data"), *exchanges[20].indexes.start());
    let matched = compare(&exchanges[20..], &entries_of(dir, &["--outcomes", "data"]));
    assert!(matched > total / 4, "{matched}");
    let based = entries_of(dir, &["--outcomes", "--base", "backup.db", "data"]);
    compare(&exchanges[20..], &based);
    assert!(compare(&exchanges[total / 2..], &based) > total * 4 / 10);
    check_restore(dir, "from-purged", hash);
}

/// Leaves a stopped member in `data`, and `backup.db` from halfway. Returns the member's hash last.
fn run_workload(binary: &Path, dir: &Path, seed: u64) -> (Vec<Exchange>, bool, u32) {
    let (_permit, ip) = (ClusterPermit::acquire(), loopback_address());
    let address = SocketAddr::from((ip, CLIENT_PORT));
    let (client, peer) = (
        format!("http://{address}"),
        format!("http://{ip}:{PEER_PORT}"),
    );
    let mut command = Command::new(binary);
    command
        .args(member_args("default", &dir.join("data"), &client, &peer))
        .arg(format!("--initial-cluster=default={peer}"))
        .args([
            "--heartbeat-interval=20",
            "--election-timeout=200",
            "--bcrypt-cost=4",
        ]);
    let mut process = Process::spawn(&mut command, dir.join("log")).unwrap();
    process
        .wait_until(TIMEOUT, |_| is_healthy(address))
        .unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.unwrap();
    let (workload, is_put) = runtime.block_on(async {
        let mut workload = Workload::new(address, seed).await;
        let is_put = workload.put_expiring_key().await;
        workload.run(100).await;
        workload.save(&dir.join("backup.db")).await;
        workload.run(100).await;
        (workload, is_put)
    });
    wait_for("the lease to expire", || {
        let found = runtime.block_on(workload.root.get(EXPIRING_KEY)).unwrap();
        found.kvs.is_empty().then_some(())
    });
    let hash = runtime.block_on(workload.root.hash_kv(HashKvRequest::default()));
    let Workload { exchanges, .. } = workload;
    drop(runtime);
    process.stop(TIMEOUT).unwrap();
    (exchanges, is_put, hash.unwrap().hash)
}

/// Checks everything that the outcomes claim. Returns how many exchanges they explain.
fn compare(exchanges: &[Exchange], entries: &BTreeMap<u64, Json>) -> usize {
    let expiry = format!("{EXPIRING_LEASE:x}");
    let mut known = 0;
    for exchange in exchanges {
        let mut logged = exchange.indexes.clone().filter_map(|it| entries.get(&it));
        let Some(entry) = logged.find(|entry| {
            entry["type"] == exchange.kind && entry["request"]["lease_revoke"]["ID_hex"] != *expiry
        }) else {
            // The server rejected it, or answered it as a read.
            assert!(exchange.changes.is_empty(), "{exchange:?}");
            known += 1;
            continue;
        };
        let (outcome, what) = (&entry["outcome"], format!("{exchange:?}\n{entry}"));
        if let Some(changes) = outcome["changes"].as_array() {
            let change = |it: &Json| {
                (
                    it["key"].as_str().unwrap().to_owned(),
                    it["type"] == "delete",
                )
            };
            assert_eq!(
                exchange.changes,
                changes.iter().map(change).collect(),
                "{what}"
            );
        }
        if let (Ok(success), Some(revision)) = (&exchange.result, outcome["revision"].as_i64()) {
            assert!(success.revision.is_none_or(|it| it == revision), "{what}");
        }
        match (outcome["status"].as_str().unwrap(), &exchange.result) {
            ("unknown", _) => continue,
            ("applied", Ok(success)) => {
                let nested = outcome["nested_branches"].as_array().into_iter().flatten();
                let branches = outcome.get("branch").into_iter().chain(nested);
                let mut branches: Vec<_> = branches.map(|it| it == "success").collect();
                // Varve logs the check of a range's revision as a nested transaction, which its client does not see.
                if entry["request"].to_string().contains("count_only") {
                    branches.truncate(success.branches.len());
                }
                assert_eq!(branches, success.branches, "{what}");
            }
            ("rejected", Err(error)) => {
                // Of several errors in one transaction, the release decides which one is reported.
                let is_check = |text: &str| exchange.kind == "txn" && !text.contains("permission");
                let printed = outcome["error"].as_str().unwrap_or(error);
                assert!(
                    printed == error || is_check(printed) && is_check(error),
                    "{what}"
                );
            }
            _ => panic!("{what}"),
        }
        known += 1;
    }
    known
}

fn check_restore(dir: &Path, to: &str, hash: u32) {
    let restore = [
        "restore",
        "--snapshot",
        "backup.db",
        "--bump-revision=0",
        "--data-dir",
        to,
        "data",
    ];
    let restored = run_in(dir, "varveutl", &restore);
    assert_eq!(restored.code, Some(0), "{}", restored.err);
    let found = run_in(dir, "varveutl", &["hashkv", to]).out;
    assert!(found.starts_with(&format!("{hash}, ")), "{found} {hash}");
}
