//! Continuing a WAL from a snapshot of entries that it lacks.
use varve_proto::raftpb::{ConfState, Entry, HardState};
use varve_raftnode::{Bootstrapped, Error};
use varve_vfs::{CrashRule, Fault, Fs as _, SimFs};
use varve_wal::{Wal, WalOptions};

fn options() -> WalOptions {
    WalOptions {
        segment_size_bytes: 64 << 10,
        inline_pipeline: true,
        ..WalOptions::default()
    }
}

/// Has ten entries of term 2, of which three are committed.
fn disk() -> SimFs {
    let disk = SimFs::new();
    disk.create_dir_all("/snap".as_ref(), 0o700).unwrap();
    let mut wal = Wal::create(&disk.shared(), "/wal".as_ref(), &[], options()).unwrap();
    let entries: Vec<_> = (1..=10)
        .map(|index| Entry {
            index,
            term: 2,
            ..Entry::default()
        })
        .collect();
    let state = HardState {
        term: 2,
        vote: 0,
        commit: 3,
    };
    wal.save(Some(&state), &entries, true).unwrap();
    wal.close().unwrap();
    disk.sync_everything();
    disk
}

fn open(disk: &SimFs) -> Bootstrapped {
    varve_raftnode::open(&disk.shared(), "/wal".as_ref(), "/snap".as_ref(), options()).unwrap()
}

fn continue_at(mut boot: Bootstrapped, index: u64) -> Result<(), Error> {
    let conf_state = ConfState {
        voters: vec![1],
        ..ConfState::default()
    };
    boot.continue_behind(index, 3, conf_state, "state".into())
}

#[test]
fn an_uncommitted_entry_of_an_earlier_term_is_not_the_applied_one() {
    let boot = open(&disk());
    assert!(boot.lacks_entry(11, 2) && boot.lacks_entry(5, 3));
    assert!(!boot.lacks_entry(10, 2) && !boot.lacks_entry(5, 0));
}

#[test]
fn a_crash_leaves_the_old_log_or_one_that_ends_at_the_snapshot() {
    for index in [5, 20] {
        for operations in 0.. {
            let disk = disk();
            let boot = open(&disk);
            disk.fail_at(disk.op_count() + operations, Fault::Crash);
            let is_done = continue_at(boot, index).is_ok();
            for rule in CrashRule::ALL {
                let boot = open(&disk.crash_image(rule, operations));
                let found = (boot.snapshot_index, boot.commit_index(), boot.last_index());
                assert!(
                    found == (index, index, index) || !is_done && found == (0, 3, 10),
                    "{found:?} after {operations} operations, {rule:?}"
                );
            }
            if !disk.is_crashed() {
                assert!(is_done);
                break;
            }
        }
    }
}

#[test]
fn entries_that_a_lost_snapshot_replaced_are_not_replayed() {
    let disk = disk();
    continue_at(open(&disk), 5).unwrap();
    disk.create_dir_all("/empty".as_ref(), 0o700).unwrap();
    let opened = varve_raftnode::open(
        &disk.shared(),
        "/wal".as_ref(),
        "/empty".as_ref(),
        options(),
    );
    assert!(matches!(
        opened,
        Err(Error::SupersededEntries { index: 5, .. })
    ));
}
