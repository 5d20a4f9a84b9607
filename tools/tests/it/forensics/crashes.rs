//! What a crash can leave at the end of a WAL is not called corruption, and hides none.
use std::path::PathBuf;

use varve_proto::raftpb::ConfState;
use varve_proto::walpb::Snapshot;
use varve_wal::Appender;

use super::*;

const SECTOR_BYTES: usize = 512;

fn save(wal: &mut Appender, indexes: std::ops::Range<u64>, commit: u64) {
    let entries: Vec<_> = indexes.map(|index| put_entry(2, index, 1500)).collect();
    let state = HardState {
        term: 2,
        vote: 1,
        commit,
    };
    wal.save(Some(&state), &entries, true).unwrap();
}

/// The path of the segment that has an entry, and the offset of its record.
fn record_of(dir: &Path, index: u64) -> (PathBuf, usize) {
    let entry = &entries_of(dir, &[&format!("--start-index={index}"), "wal"])[&index];
    let offset = usize::try_from(entry["offset"].as_u64().unwrap()).unwrap();
    let segment = dir.join("wal").join(entry["segment"].as_str().unwrap());
    (segment, offset)
}

/// Writes entries 1 and 2, calls `write`, and zeroes entry `lost` up to the end of its first sector.
fn with_lost_sector(lost: u64, write: impl FnOnce(&mut Appender)) -> tempfile::TempDir {
    let scratch = tempfile::tempdir().unwrap();
    let (fs, path) = (RealFs::shared(), scratch.path().join("wal"));
    let mut wal = Wal::create(&fs, &path, &[8, 1, 16, 2], options()).unwrap();
    save(&mut wal, 1..3, 2);
    write(&mut wal);
    wal.close().unwrap();
    let (segment, offset) = record_of(scratch.path(), lost);
    let mut bytes = std::fs::read(&segment).unwrap();
    bytes[offset..(offset + 1).next_multiple_of(SECTOR_BYTES)].fill(0);
    std::fs::write(&segment, bytes).unwrap();
    scratch
}

fn check(dir: &Path, expected: i32, message: &str) {
    let Run { code, err, .. } = run_in(dir, "etcd-dump-wal", &["wal"]);
    assert!(code == Some(expected) && err.contains(message), "{err}");
    let Run { code, err, .. } = run_in(dir, "etcd-dump-db", &["diff", "wal", "wal"]);
    assert_eq!(code, Some(expected), "{err}");
}

#[test]
fn only_a_later_write_proves_that_a_lost_sector_is_corruption() {
    // A follower that catches up writes entries together with their commit index.
    let torn = with_lost_sector(3, |wal| save(wal, 3..7, 6));
    check(torn.path(), 0, "which a crash can cause");
    for (commit, later) in [(6, 7..8), (2, 7..7)] {
        let synced = with_lost_sector(3, |wal| {
            save(wal, 3..7, commit);
            save(wal, later, 6);
        });
        check(synced.path(), 1, "the WAL is corrupt");
    }
}

#[test]
fn the_write_that_commits_the_lost_entries_can_be_the_later_one() {
    let synced = with_lost_sector(3, |wal| {
        save(wal, 3..7, 2);
        save(wal, 7..8, 6);
    });
    check(synced.path(), 1, "the WAL is corrupt");
}

#[test]
fn a_lost_sector_does_not_hide_entries_that_overwrite_readable_ones() {
    let synced = with_lost_sector(3, |wal| {
        save(wal, 3..20, 2);
        for index in 3..8 {
            append(wal, put_entry(3, index, 1500));
        }
    });
    check(synced.path(), 1, "committed entries follow");
}

#[test]
fn the_commit_index_of_a_leaders_snapshot_hides_no_entries() {
    let torn = with_lost_sector(51, |wal| {
        let snapshot = Snapshot {
            index: 50,
            term: 2,
            conf_state: Some(ConfState::default()),
        };
        wal.save_snapshot(&snapshot).unwrap();
        save(wal, 51..51, 50);
        save(wal, 51..55, 50);
    });
    let Run { code, err, .. } = run_in(torn.path(), "etcd-dump-wal", &["--verify", "wal"]);
    assert_eq!(code, Some(0), "{err}");
}

#[test]
fn a_truncated_segment_does_not_hide_that_the_next_is_missing() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();
    let mut wal = create_wal(dir);
    for index in 1..=12 {
        append(&mut wal, put_entry(2, index, 1500));
    }
    wal.close().unwrap();
    let member = dir.join("member");
    let [(first, offset), (second, _)] = [2, 4].map(|index| record_of(&member, index));
    assert_ne!(first, second);
    std::fs::remove_file(second).unwrap();
    let bytes = std::fs::read(&first).unwrap();
    std::fs::write(&first, &bytes[..offset + 100]).unwrap();
    let Run { code, err, .. } = run_in(&member, "etcd-dump-wal", &["--key-prefix=k12", "wal"]);
    assert!(code == Some(1) && err.contains("are missing"), "{err}");
}

#[test]
fn diff_reports_a_missing_or_zeroed_segment() {
    for (index, is_removed, message) in [(4, true, "are missing"), (11, false, "is missing its")] {
        let scratch = tempfile::tempdir().unwrap();
        let mut wal = create_wal(scratch.path());
        for index in 1..=11 {
            append(&mut wal, put_entry(2, index, 1500));
        }
        wal.close().unwrap();
        let member = scratch.path().join("member");
        let (segment, _) = record_of(&member, index);
        if is_removed {
            std::fs::remove_file(segment).unwrap();
        } else {
            std::fs::write(segment, [0; 4096]).unwrap();
        }
        check(&member, 1, message);
    }
}

#[test]
fn a_purged_wal_may_overwrite_entries_from_before_it() {
    let scratch = tempfile::tempdir().unwrap();
    let mut wal = create_wal(scratch.path());
    // The first write fills a segment.
    save(&mut wal, 1..7, 3);
    save(&mut wal, 7..8, 3);
    for index in 4..=9 {
        append(&mut wal, put_entry(3, index, 10));
    }
    let snapshot = Snapshot {
        index: 9,
        term: 3,
        conf_state: Some(ConfState::default()),
    };
    wal.save_snapshot(&snapshot).unwrap();
    wal.close().unwrap();
    let member = scratch.path().join("member");
    std::fs::remove_file(record_of(&member, 1).0).unwrap();
    for mode in ["--verify", "--stat"] {
        let Run { code, err, .. } = run_in(&member, "etcd-dump-wal", &[mode, "wal"]);
        assert_eq!(code, Some(0), "{mode}: {err}");
    }
    // The start index is purged too.
    let entries = entries_of(&member, &["--start-index=2", "wal"]);
    assert!(entries.into_keys().eq(4..=9));
}
