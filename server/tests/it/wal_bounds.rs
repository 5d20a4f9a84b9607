//! The byte limits on a member's WAL and on the memory of a restart. `raftnode` tests the limits with small values.
use bytes::Bytes;
use varve_proto::etcdserverpb::{InternalRaftRequest, RangeRequest};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{Entry, HardState};
use varve_proto::walpb::Snapshot;
use varve_vfs::RealFs;
use varve_wal::{Wal, WalOptions};

use crate::client::{Client, block_on, get, put};
use crate::harness::{Member, require_varve, scratch};

const ENTRY_BYTES: usize = 1 << 20;
/// A little more than triggers a snapshot.
const ENTRIES: u64 = 125;

/// Appends large requests that store nothing, and then a put of the key `last`.
fn lengthen_wal(member: &Member) {
    let (fs, dir) = (RealFs::shared(), member.data_dir.join("member/wal"));
    let options = WalOptions {
        prefill: false,
        unsafe_no_fsync: true,
        ..WalOptions::default()
    };
    let reader = Wal::open(&fs, &dir, &Snapshot::default(), options).unwrap();
    let (replay, mut wal) = reader.read_all().unwrap();
    let encode = |request: InternalRaftRequest| Bytes::from(request.encode_to_vec());
    let large = encode(InternalRaftRequest {
        range: Some(RangeRequest {
            key: vec![b'k'; ENTRY_BYTES].into(),
            ..RangeRequest::default()
        }),
        ..InternalRaftRequest::default()
    });
    let last = encode(InternalRaftRequest {
        put: Some(put("last", "value")),
        ..InternalRaftRequest::default()
    });
    for data in (0..ENTRIES).map(|_| large.clone()).chain([last]) {
        let state = HardState {
            commit: wal.last_index() + 1,
            ..replay.hard_state.unwrap()
        };
        let entry = Entry {
            term: state.term,
            index: state.commit,
            data: Some(data),
            ..Entry::default()
        };
        wal.save(Some(&state), [&entry], false).unwrap();
    }
    wal.close().unwrap();
}

#[test]
fn a_long_wal_is_replayed_in_little_memory_and_triggers_a_snapshot() {
    require_varve();
    let dir = scratch();
    let mut member = Member::new(dir.path());
    let server = member.start();
    block_on(async { Client::connect(&server).await.put("first", "value").await });
    let running = server.peak_bytes();
    server.stop();
    lengthen_wal(&member);

    let server = member.start();
    let found = block_on(async { Client::connect(&server).await.kv.range(get("last")).await });
    assert_eq!(found.unwrap().into_inner().count, 1);
    let (restarted, wal_bytes) = (server.peak_bytes(), ENTRIES * ENTRY_BYTES as u64);
    assert!(
        restarted < running + wal_bytes / 2,
        "{running} bytes to run, and {restarted} to restart"
    );
    let wal = member.data_dir.join("member/wal");
    varve_testkit::wait_for("a Raft snapshot", || {
        let snapshots = Wal::valid_snapshot_entries(&RealFs::shared(), &wal).ok()?;
        snapshots.into_iter().find(|snapshot| snapshot.index > 100)
    });
    server.stop();

    // A start removes surplus segments without waiting for the next snapshot.
    let oldest = wal.join("0000000000000000-0000000000000000.wal");
    assert!(oldest.exists());
    member.flags.push("--max-wals=1".to_owned());
    let server = member.start();
    varve_testkit::wait_for("the purge", || (!oldest.exists()).then_some(()));
    server.stop();
}
