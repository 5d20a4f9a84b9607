//! A member on redb, through `ServerBuilder::custom_engine`.
use std::collections::BTreeSet;
use std::process::Command;

use varve_client::proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, HashKvRequest, MoveLeaderRequest, StatusRequest,
};
use varve_server::{EngineKind, Server, ServerBuilder};

use super::{TIMEOUT, builder, get, put, ready, ready_cluster, restart, start_error};
use crate::harness::{Member, scratch};

#[path = "../../../../backend/examples/redb_engine/engine.rs"]
mod engine;

fn on_redb(builder: ServerBuilder) -> ServerBuilder {
    builder.custom_engine("redb", |dir| {
        engine::RedbEngine::open(dir.join("data.redb"))
    })
}

/// Whether the member's metrics show a snapshot from `sender`.
fn has_snapshot_from(receiver: &Server, sender: &Server) -> bool {
    let request = varve_testkit::HttpRequest::get("/metrics");
    let metrics = request
        .send(receiver.client_addr().unwrap())
        .unwrap()
        .text();
    metrics.contains(&format!(
        "etcd_network_snapshot_receive_success{{From=\"{:x}\"}}",
        sender.member_id()
    ))
}

async fn elect(cluster: &[Server], leader: usize) {
    let target_id = cluster[leader].member_id();
    while cluster[leader]
        .client()
        .status(StatusRequest {})
        .await
        .unwrap()
        .leader
        != target_id
    {
        for member in cluster {
            drop(
                member
                    .client()
                    .move_leader(MoveLeaderRequest { target_id })
                    .await,
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_travel_between_redb_and_both_engines() {
    let member = |name| {
        builder()
            .name(name)
            .flag("snapshot-count", 10)
            .flag("snapshot-catchup-entries", 1)
            .flag("election-timeout", 2000)
    };
    let members = [
        on_redb(member("redb")),
        member("btree"),
        member("lsm").engine(EngineKind::Lsm),
    ];
    let mut cluster = ready_cluster(Server::start_cluster(members).unwrap());
    for (sender, receiver) in [(1, 0), (0, 1), (2, 0), (0, 2)] {
        // An election on a busy machine can change the sender, and the leader may not have truncated its log yet.
        let transfer = async {
            while !has_snapshot_from(&cluster[receiver], &cluster[sender]) {
                elect(&cluster, sender).await;
                let stopped = cluster[receiver].to_builder();
                cluster.remove(receiver).shutdown().unwrap();
                for n in 0..100 {
                    put(
                        &cluster[0],
                        &format!("key{n}"),
                        &format!("{sender}{receiver}"),
                    )
                    .await;
                }
                cluster.insert(receiver, ready(stopped));
            }
        };
        tokio::time::timeout(TIMEOUT, transfer).await.unwrap();
        assert_eq!(
            get(&cluster[receiver].client(), "key99").await,
            format!("{sender}{receiver}")
        );
    }
    let compaction = CompactionRequest {
        revision: 250,
        physical: true,
    };
    cluster[0].client().compact(compaction).await.unwrap();
    cluster[0]
        .client()
        .defragment(DefragmentRequest {})
        .await
        .unwrap();
    let redb = restart(cluster.remove(0));
    cluster.push(redb);
    let mut hashes = BTreeSet::new();
    for member in &cluster {
        get(&member.client(), "key0").await;
        let response = member
            .client()
            .hash_kv(HashKvRequest::default())
            .await
            .unwrap();
        hashes.insert((response.hash, response.compact_revision));
    }
    assert_eq!(hashes.len(), 1, "{hashes:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_same_engine_opens_the_directory_until_it_is_converted() {
    let dir = scratch();
    let binary = Member::new(dir.path()).in_etcds_file();
    let plain = builder()
        .data_dir(&binary.data_dir)
        .flag("compat-version", "3.5");
    let redb = on_redb(plain.clone());
    let server = ready(redb.clone());
    put(&server, "key", "value").await;
    redb.convert(EngineKind::Btree).unwrap_err();
    server.shutdown().unwrap();

    let renamed = plain
        .clone()
        .custom_engine("other", |dir| engine::RedbEngine::open(dir.join("db")));
    let convert = Command::new(env!("CARGO_BIN_EXE_varve"))
        .args(["convert", "--to", "lsm"])
        .arg(&binary.data_dir)
        .output()
        .unwrap();
    let dump = Command::new(varve_testkit::program("etcd-dump-db"))
        .arg("info")
        .arg(&binary.data_dir)
        .output()
        .unwrap();
    for error in [
        String::from_utf8(dump.stderr).unwrap(),
        start_error(plain.clone()),
        start_error(plain.clone().engine(EngineKind::Lsm)),
        start_error(renamed),
        binary.start_refused().output,
        String::from_utf8(convert.stderr).unwrap(),
    ] {
        assert!(error.contains("uses the redb engine"), "{error}");
    }
    let error = start_error(redb.clone().engine(EngineKind::Lsm));
    assert!(error.contains("conflicts with custom_engine"), "{error}");

    for _twice in 0..2 {
        redb.convert(EngineKind::Btree).unwrap();
    }
    let error = start_error(redb.clone());
    assert!(error.contains("uses the btree engine"), "{error}");
    assert_eq!(get(&ready(plain).client(), "key").await, "value");

    redb.convert(EngineKind::Custom).unwrap();
    assert_eq!(get(&ready(redb).client(), "key").await, "value");
}

#[test]
fn the_example_ends_with_equal_hashes() {
    let output = Command::new(varve_testkit::example("redb_cluster"))
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let stdout = String::from_utf8(output.stdout).unwrap();
    let hashes: Vec<_> = stdout
        .lines()
        .filter_map(|line| line.split_once(": hash "))
        .map(|(_, hash)| hash)
        .collect();
    assert_eq!(hashes, [hashes[0]; 3], "{stdout}");
}
