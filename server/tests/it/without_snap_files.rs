//! Data directories as etcd 3.8 leaves them: snapshots are recorded only in the WAL, and old segments are purged.
use std::path::{Path, PathBuf};

use varve_proto::etcdserverpb::cluster_client::ClusterClient;
use varve_proto::etcdserverpb::{MemberAddRequest, MemberRemoveRequest};
use varve_proto::raftpb::{ConfState, HardState};
use varve_proto::walpb::Snapshot;
use varve_vfs::RealFs;
use varve_wal::{Wal, WalOptions};

use crate::client::{Client, State, block_on};
use crate::harness::{Member, Server, scratch};

fn wal_dir(member: &Member) -> PathBuf {
    member.data_dir.join("member/wal")
}

/// Rewrites the WAL with a snapshot record at `index`, and purges the segments before it.
fn snapshot_and_purge(dir: &Path, index: u64, conf_state: ConfState) {
    let fs = RealFs::shared();
    let old = Wal::open_read_only(&fs, dir, &Snapshot::default())
        .unwrap()
        .read_all()
        .unwrap();
    std::fs::remove_dir_all(dir).unwrap();
    let options = WalOptions {
        segment_size_bytes: 512,
        ..WalOptions::default()
    };
    let mut wal = Wal::create(&fs, dir, &old.metadata, options).unwrap();
    for entry in &old.entries {
        let state = HardState {
            commit: entry.index,
            ..old.hard_state.unwrap()
        };
        wal.save(Some(&state), [entry], false).unwrap();
        if entry.index == index {
            wal.save_snapshot(&Snapshot {
                index,
                term: entry.term,
                conf_state: Some(conf_state.clone()),
            })
            .unwrap();
        }
    }
    wal.release_to(index).unwrap();
    assert!(!varve_wal::purge(&fs, dir, 1).unwrap().is_empty());
    wal.close().unwrap();
}

/// Adds a learner and returns the resulting configuration.
async fn add_learner(
    server: &Server,
    member: &Member,
    port: u16,
) -> Result<ConfState, tonic::Status> {
    let mut cluster = ClusterClient::connect(server.url()).await.unwrap();
    let request = MemberAddRequest {
        peer_urls: vec![format!("http://{}:{port}", member.address)],
        is_learner: true,
    };
    let response = cluster.member_add(request).await?.into_inner();
    Ok(ConfState {
        voters: vec![response.header.unwrap().member_id],
        learners: vec![response.member.unwrap().id],
        ..ConfState::default()
    })
}

/// A stopped member whose membership changed after its snapshot, with its final state and configuration.
fn prepare(dir: &Path, version: &str) -> (Member, State, ConfState) {
    let mut member = Member::new(dir).in_etcds_file();
    member.flags.push(format!("--compat-version={version}"));
    member
        .flags
        .push("--strict-reconfig-check=false".to_owned());
    let server = member.start();
    let (first, last, state) = block_on(async {
        let first = add_learner(&server, &member, 24_001).await.unwrap();
        let mut client = Client::connect(&server).await;
        for n in 0..40 {
            client.put(&format!("k{n}"), "v").await;
        }
        // Rejected because of the learner limit. Replay must not accept it.
        add_learner(&server, &member, 24_002).await.unwrap_err();
        let mut cluster = ClusterClient::connect(server.url()).await.unwrap();
        cluster
            .member_remove(MemberRemoveRequest {
                id: first.learners[0],
            })
            .await
            .unwrap();
        let last = add_learner(&server, &member, 24_003).await.unwrap();
        (first, last, State::of(&mut client).await)
    });
    server.stop();
    snapshot_and_purge(&wal_dir(&member), SNAPSHOT_INDEX, first);
    (member, state, last)
}

/// An index among the puts of [`prepare`].
const SNAPSHOT_INDEX: u64 = 30;

fn assert_serves(member: &Member, expected: &State) {
    let server = member.start();
    let found = block_on(async { State::of(&mut Client::connect(&server).await).await });
    assert_eq!(found, *expected);
    server.stop();
}

#[test]
fn keys_and_membership_are_recovered_from_the_database() {
    for version in ["3.6", "3.7"] {
        let dir = scratch();
        let (mut member, state, conf_state) = prepare(dir.path(), version);
        assert_serves(&member, &state);

        // A new snapshot record exposes the configuration that Raft uses.
        member.flags.push("--snapshot-count=1".to_owned());
        assert_serves(&member, &state);
        assert_serves(&member, &state);
        let mut records =
            Wal::valid_snapshot_entries(&RealFs::shared(), &wal_dir(&member)).unwrap();
        assert_eq!(records.pop().unwrap().conf_state, Some(conf_state));
    }
}

#[test]
fn received_database_is_installed_and_a_missing_one_is_an_error() {
    let dir = scratch();
    let (member, state, _) = prepare(dir.path(), "3.7");
    let (snap, aside) = (member.data_dir.join("member/snap"), dir.path().join("db"));
    std::fs::rename(snap.join("db"), &aside).unwrap();
    let output = member.start_refused().output;
    assert!(output.contains("the database is missing"), "{output}");

    std::fs::rename(aside, snap.join(format!("{SNAPSHOT_INDEX:016x}.snap.db"))).unwrap();
    assert_serves(&member, &state);
}

/// Before 3.6, the `.snap` file holds the only copy of the v2 keys.
#[test]
fn etcd_3_5_directory_still_requires_its_snap_file() {
    let dir = scratch();
    let output = prepare(dir.path(), "3.5").0.start_refused().output;
    assert!(output.contains("missing WAL segments"), "{output}");
}
