use varve_proto::raftpb::{ConfState, HardState};
use varve_vfs::SimFs;
use varve_wal::{Appender, WalOptions};

use super::*;

fn entries(indexes: std::ops::Range<u64>, term: u64) -> Vec<Entry> {
    indexes
        .map(|index| Entry {
            r#type: 0,
            term,
            index,
            data: Some("x".into()),
        })
        .collect()
}

fn state(term: u64, commit: u64) -> HardState {
    HardState {
        term,
        vote: 1,
        commit,
    }
}

/// Reads a WAL that starts with entries 1 to 7 of term 1, of which 4 are committed.
fn read_after(append: impl FnOnce(&mut Appender), applied_term: u64) -> Vec<Entry> {
    let (fs, dir) = (SimFs::new().shared(), Path::new("/wal"));
    let options = WalOptions {
        inline_pipeline: true,
        segment_size_bytes: 1 << 16,
        ..WalOptions::default()
    };
    let mut wal = Wal::create(&fs, dir, b"", options).unwrap();
    wal.save(Some(&state(1, 4)), &entries(1..8, 1), true)
        .unwrap();
    append(&mut wal);
    let mut found = Vec::new();
    let mut emit = |entry| {
        found.push(entry);
        ControlFlow::Continue(())
    };
    read(&fs, dir, 3, &entries(9..10, applied_term)[0], &mut emit).unwrap();
    found
}

fn overwrite(wal: &mut Appender) {
    wal.save(Some(&state(2, 4)), &entries(5..10, 2), true)
        .unwrap();
}

#[test]
fn entries_before_an_applied_one_are_final() {
    assert_eq!(
        read_after(overwrite, 2),
        [entries(1..5, 1), entries(5..9, 2)].concat()
    );
}

#[test]
fn uncommitted_entries_are_left_out() {
    assert_eq!(read_after(overwrite, 3), entries(1..5, 1));
}

#[test]
fn entries_replaced_by_a_snapshot_are_left_out() {
    let install = |wal: &mut Appender| {
        wal.save_snapshot(&Snapshot {
            index: 7,
            term: 2,
            conf_state: Some(ConfState::default()),
        })
        .unwrap();
        wal.save(Some(&state(2, 7)), &entries(8..10, 2), true)
            .unwrap();
    };
    assert_eq!(
        read_after(install, 2),
        [entries(1..5, 1), entries(8..9, 2)].concat()
    );
}
