//! The offline tools report what a member or an embedded database would know: page checksums, and newer writes in a log.
use std::fs;
use std::path::Path;

use serde_json::json;
use varve_mvcc::Db;
use varve_server::Server;

use crate::member_fixture::{KINDS, Member, flip, salvage};
use crate::tool::run_in;
use crate::undo::Operator;

const READERS: [&str; 9] = [
    "etcd-dump-db get data key",
    "etcd-dump-db history data key",
    "etcd-dump-db size data",
    "etcd-dump-db diff data data",
    "etcd-dump-db iterate-bucket data key",
    "etcd-dump-db scan-keys data 0",
    "etcd-dump-db hash-kv data",
    "varveutl hashkv data",
    "varveutl snapshot status data",
];
const RESTORE: &str = "varveutl snapshot restore data --skip-hash-check --data-dir restored";

/// Requires the exit code, and a message on stderr; none if it is empty. Returns stdout.
#[track_caller]
fn check(dir: &Path, command: &str, code: i32, message: &str) -> String {
    let words: Vec<_> = command.split(' ').collect();
    let run = run_in(dir, words[0], &words[1..]);
    let is_reported = run.err.contains(message) && run.err.is_empty() == message.is_empty();
    assert!(run.code == Some(code) && is_reported, "{command}: {run:?}");
    run.out
}

fn flip_file(path: &Path, find: impl Fn(&[u8]) -> Option<usize>) {
    let mut bytes = fs::read(path).unwrap();
    let at = find(&bytes).unwrap();
    bytes[at] ^= 1;
    fs::write(path, bytes).unwrap();
}

fn value_offset(bytes: &[u8]) -> Option<usize> {
    bytes.windows(7).position(|window| window == b"1000EUR")
}

#[test]
fn a_flipped_bit_in_an_inline_bucket_a_leaf_or_an_overflow_page_is_reported() {
    for (others, padding) in [(0, 0), (40, 0), (40, 9000)] {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path();
        let server = Server::builder()
            .data_dir(dir.join("data"))
            .flag("backend", "btree")
            .start()
            .unwrap();
        let operator = Operator::of(&server);
        operator.put(varve_client::put("key", "x".repeat(padding) + "1000EUR"));
        for number in 0..others {
            operator.put(varve_client::put(format!("other{number}"), "x".repeat(500)));
        }
        drop(server);
        check(dir, READERS[0], 0, "");
        assert_eq!(salvage(dir, "data", &[]).1["result"], "complete");
        fs::remove_file(dir.join("out.db")).unwrap();

        flip(&dir.join("data"), b"1000EUR", 0);
        for reader in READERS {
            check(dir, reader, 1, "page checksum");
        }
        let (code, report) = salvage(dir, "data", &[]);
        assert_eq!(
            (code, &report["suspect_keys"][0], &report["keys"]),
            (2, &json!("key"), &json!(others + 1))
        );
        assert!(!report.to_string().contains("other39"), "{report}");
    }
}

#[test]
fn readers_warn_if_the_wal_is_ahead() {
    for kind in KINDS {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path();
        let mut member = Member::create(&dir.join("data"), kind);
        member.fill();
        member.put("key", "old");
        member.log();
        member.close();
        for reader in READERS
            .into_iter()
            .chain([RESTORE, "etcd-dump-db info data"])
        {
            check(dir, reader, 0, "the WAL is 1 request ahead");
        }
        fs::rename(dir.join("data/member/wal"), dir.join("wal")).unwrap();
        check(dir, READERS[0], 0, "--wal-dir DIR");
        check(
            dir,
            "etcd-dump-db get data key --wal-dir wal",
            0,
            "1 request ahead",
        );
    }
}

fn closed_db() -> tempfile::TempDir {
    let scratch = tempfile::tempdir().unwrap();
    let db = Db::open(scratch.path().join("data")).unwrap();
    db.put("key", "x".repeat(5000) + "1000EUR").unwrap();
    db.close().unwrap();
    scratch
}

#[test]
fn the_checksums_of_an_embedded_database_are_used_or_reported_as_unusable() {
    let scratch = closed_db();
    let dir = scratch.path();
    std::os::unix::fs::symlink("data/db", dir.join("link")).unwrap();
    flip_file(&dir.join("data/db"), value_offset);
    for reader in READERS
        .into_iter()
        .chain([RESTORE, "etcd-dump-db get link key"])
    {
        check(dir, reader, 1, "page checksum");
    }
    assert_eq!(salvage(dir, "data", &[]).0, 2);

    flip_file(&dir.join("data/db.sums"), |_| Some(20));
    check(dir, "etcd-dump-db check data", 1, "checksum log");
    for reader in READERS {
        check(dir, reader, 0, "not verified");
    }
}

#[test]
fn scan_keys_reports_the_checksums_that_it_cannot_compare() {
    const PAGE_BYTES: usize = 4096;
    let scratch = closed_db();
    let (dir, scan) = (scratch.path(), "etcd-dump-db scan-keys data 0");
    let path = dir.join("data/db");
    flip_file(&path, value_offset);
    let flipped = fs::read(&path).unwrap();
    let scan_without = |is_lost: &dyn Fn(usize, &[u8]) -> bool, code, message| {
        let mut bytes = flipped.clone();
        for (id, page) in bytes.chunks_mut(PAGE_BYTES).enumerate() {
            if is_lost(id, page) {
                page.fill(0);
            }
        }
        fs::write(&path, bytes).unwrap();
        assert!(check(dir, scan, code, message).contains("0000EUR"));
    };
    scan_without(&|id, _| id < 2, 0, "not verified: no meta page");
    let is_root = |page: &[u8]| page.windows(4).any(|it| it == b"meta");
    scan_without(&|_, page| is_root(page), 1, "root bucket");
}

#[test]
fn an_embedded_database_with_a_lost_meta_page_is_not_restored() {
    let scratch = closed_db();
    let dir = scratch.path();
    flip_file(&dir.join("data/db"), |_| Some(40));
    check(dir, "varveutl hashkv data", 0, "a meta page");
    check(dir, "varveutl snapshot status data", 0, "a meta page");
    check(dir, RESTORE, 1, "open and close it");
    fs::remove_file(dir.join("data/db.sums")).unwrap();
    check(dir, RESTORE, 0, "a meta page");
}

/// A server that was restored from an embedded database keeps its session ID, and so do its snapshots.
#[test]
fn a_hard_linked_snapshot_with_a_session_id_is_restored() {
    use varve_backend::Engine as _;
    use varve_backend_btree::{BtreeEngine, BtreeOptions};

    let scratch = closed_db();
    let dir = scratch.path();
    let (real, options) = (varve_vfs::RealFs::shared(), BtreeOptions::default());
    let engine = BtreeEngine::open_with_checksums(real, dir.join("data/db"), options).unwrap();
    let (mut export, mut image, mut buffer) = (engine.export().unwrap(), Vec::new(), [0; 4096]);
    while let len @ 1.. = export.read(&mut buffer).unwrap() {
        image.extend(&buffer[..len]);
    }
    fs::write(dir.join("snapshot"), image).unwrap();
    fs::hard_link(dir.join("snapshot"), dir.join("hard")).unwrap();
    let restore = "varveutl snapshot restore hard --skip-hash-check --data-dir restored";
    check(dir, restore, 0, "note: restored hard");
}

#[test]
fn the_log_of_an_embedded_database_is_never_dropped_silently() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    let db = Db::open(dir.join("open")).unwrap();
    let segment = "db.wal/0000000000000000-0000000000000000.wal";
    let copy = |name| fs::copy(dir.join("open").join(name), dir.join("data").join(name)).unwrap();
    fs::create_dir_all(dir.join("data/db.wal")).unwrap();
    copy("db");
    copy("db.sums");
    db.put("key", "1000EUR").unwrap();
    db.put("later", "x".repeat(5000)).unwrap();
    copy(segment);
    db.close().unwrap();

    std::os::unix::fs::symlink("data/db", dir.join("link")).unwrap();
    assert_eq!(
        check(dir, "etcd-dump-db get --raw link key", 0, ""),
        "1000EUR"
    );
    check(dir, RESTORE, 1, "open and close it");
    assert_eq!(salvage(dir, "data", &[]).0, 2);
    fs::hard_link(dir.join("data/db"), dir.join("hard")).unwrap();
    check(dir, "etcd-dump-db hash-kv hard", 0, "other hard links");
    let restore = "varveutl snapshot restore hard --skip-hash-check --data-dir restored";
    check(dir, restore, 1, "other hard links");
    flip_file(&dir.join("data").join(segment), value_offset);
    for reader in [READERS[0], "etcd-dump-db hash-kv data"] {
        check(dir, reader, 1, "failed to apply");
    }
}
