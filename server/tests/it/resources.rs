//! What a member does with memory and disk at its start, where flags ask for it.

use varve_proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest, StatusRequest};

use crate::client::{Client, block_on, everything};
use crate::harness::{Member, Server, scratch};

const MEBIBYTE: usize = 1 << 20;

/// Bytes of the database that nothing uses.
fn unused(server: &Server) -> i64 {
    block_on(async {
        let mut client = Client::connect(server).await;
        let status = client.maintenance.status(StatusRequest {}).await.unwrap();
        let status = status.into_inner();
        status.db_size - status.db_size_in_use
    })
}

#[test]
#[ignore = "needs root, to lock memory"]
fn a_database_can_be_kept_in_memory() {
    let dir = scratch();
    let mut member = Member::new(dir.path()).in_etcds_file();
    member.flags.push("--experimental-memory-mlock".to_owned());
    let server = member.start();
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.id())).unwrap();
    let locked = status.lines().find_map(|line| line.strip_prefix("VmLck:"));
    assert_ne!(locked.unwrap().trim(), "0 kB");
}

/// The allocator must not disable them for the whole process, because WAL replay uses them.
#[test]
fn the_setting_for_transparent_huge_pages_is_inherited() {
    let setting = |pid: u32| {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let line = status.lines().find(|line| line.starts_with("THP_enabled:"));
        line.map(str::to_owned)
    };
    let dir = scratch();
    let server = Member::new(dir.path()).start();
    assert_eq!(setting(server.id()), setting(std::process::id()));
}

#[test]
fn unused_space_is_given_back_at_start_if_it_is_worth_it() {
    let dir = scratch();
    let mut member = Member::new(dir.path()).in_etcds_file();
    let server = member.start();
    block_on(async {
        let mut client = Client::connect(&server).await;
        let value = "v".repeat(MEBIBYTE);
        for n in 0..4 {
            client.put(&format!("k{n}"), &value).await;
        }
        let all = everything();
        let all = DeleteRangeRequest {
            key: all.key,
            range_end: all.range_end,
            prev_kv: false,
        };
        let deleted = client.kv.delete_range(all).await.unwrap();
        let compaction = CompactionRequest {
            revision: deleted.into_inner().header.unwrap().revision,
            physical: true,
        };
        client.kv.compact(compaction).await.unwrap();
    });
    server.stop();
    member
        .flags
        .push("--experimental-bootstrap-defrag-threshold-megabytes=1".to_owned());
    let server = member.start();
    assert!(
        server.output().contains("defragment"),
        "{}",
        server.output()
    );
    assert!(unused(&server) < i64::try_from(MEBIBYTE).unwrap());
}
