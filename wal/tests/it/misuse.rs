//! Caller mistakes neither delete data nor leave an unreadable WAL.
use varve_proto::raftpb::Entry;
use varve_vfs::{Fs, SimFs, durable};
use varve_wal::{Error, SegmentName, purge, purge_at_most};

use crate::support::{create, dir, entry, open, snapshot, state, zero};

#[test]
fn unreadable_batches_are_rejected_atomically() {
    let sim = SimFs::new();
    let mut log = create(&sim);
    log.save(None, &[entry(1, 1, 8)], true).unwrap();
    let typed = |r#type| Entry {
        r#type,
        data: None,
        ..entry(1, 3, 0)
    };
    for invalid in [
        entry(1, 4, 8),
        entry(0, 3, 8),
        entry(1, 0, 8),
        typed(1),
        typed(7),
    ] {
        let error = log
            .save(None, &[entry(1, 2, 8), invalid], true)
            .unwrap_err();
        assert!(
            matches!(error, Error::InvalidEntry { previous: 2, .. }),
            "{error}"
        );
    }
    let error = log.save(Some(&state(0, 1)), &[], true).unwrap_err();
    assert!(matches!(error, Error::VoteWithoutTerm), "{error}");
    log.close().unwrap();

    let (replay, mut log) = open(&sim, &zero()).unwrap();
    assert_eq!(replay.entries, [entry(1, 1, 8)]);
    log.save_snapshot(&snapshot(1, 9)).unwrap();
    log.save(None, &[entry(1, 10, 8)], true).unwrap();
}

#[test]
fn create_keeps_unrelated_files() {
    let sim = SimFs::new();
    let moved_aside = dir().with_extension("tmp").join(
        SegmentName {
            sequence: 0,
            index: 0,
        }
        .to_string(),
    );
    let files = [dir().join("backup/db"), moved_aside];
    for path in &files {
        sim.create_dir_all(path.parent().unwrap(), 0o700).unwrap();
        durable::write_file(&sim, path, b"data", 0o600).unwrap();
    }
    create(&sim).close().unwrap();
    for path in &files {
        assert_eq!(sim.read(path).unwrap(), b"data");
    }
    open(&sim, &zero()).unwrap();
}

#[test]
fn purge_keeps_the_newest_segment_of_a_closed_wal() {
    let sim = SimFs::new();
    create(&sim).close().unwrap();
    assert!(purge(&sim.shared(), dir(), 0).unwrap().is_empty());
}

#[test]
fn a_purged_closed_wal_still_replays_from_its_newest_snapshot() {
    for start in 0..=20 {
        let sim = SimFs::new();
        let mut log = create(&sim);
        let mut newest = zero();
        for index in 1..=20 {
            log.save(Some(&state(1, index)), &[entry(1, index, 1000)], true)
                .unwrap();
            if index == start {
                newest = snapshot(1, index);
                log.save_snapshot(&newest).unwrap();
            }
        }
        log.close().unwrap();
        let mut removed = purge_at_most(&sim.shared(), dir(), 1, 1).unwrap();
        assert!(removed.len() <= 1);
        removed.extend(purge(&sim.shared(), dir(), 1).unwrap());
        assert!(start < 15 || !removed.is_empty(), "snapshot at {start}");
        let (replay, _) = open(&sim, &newest).unwrap();
        assert_eq!(replay.entries.len() as u64, 20 - start);
    }
}
