//! Automatic compaction.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use varve_mvcc::backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::{Clock, Db, Durability, EngineKind, ManualClock};
use varve_vfs::Fs;

use super::support::{ENGINES, Fixture, PATH};

#[test]
fn the_background_thread_keeps_the_requested_revisions() {
    let db = Db::options().retain_revisions(3).in_memory().unwrap();
    for n in 0..10_u8 {
        db.put("k", [n]).unwrap();
    }
    varve_testkit::try_wait_for(varve_testkit::TIMEOUT, || {
        (db.oldest_revision().unwrap() == 8).then_some(())
    });
    assert_eq!((db.oldest_revision().unwrap(), db.revision()), (8, 11));
    assert_eq!(db.history("k").unwrap().len(), 4);
}

/// The oldest revision after each of six writes, one minute apart.
fn oldest_by_minute(options: varve_mvcc::DbOptions) -> Vec<i64> {
    let clock = Arc::new(ManualClock::new());
    let db = options.clock(clock.clone()).in_memory().unwrap();
    let round = |_| {
        clock.advance_ms(60_000);
        db.put("k", "").unwrap();
        db.run_maintenance().unwrap();
        db.oldest_revision().unwrap()
    };
    (0..6).map(round).collect()
}

#[test]
fn a_revision_is_kept_while_any_setting_covers_it() {
    let by_age = || Db::options().retain_for(Duration::from_mins(2));
    assert_eq!(oldest_by_minute(Db::options()), [1; 6]);
    assert_eq!(oldest_by_minute(by_age()), [1, 1, 2, 3, 4, 5]);
    assert_eq!(
        oldest_by_minute(by_age().retain_revisions(0)),
        [1, 1, 2, 3, 4, 5]
    );
    assert_eq!(
        oldest_by_minute(by_age().retain_revisions(4)),
        [1, 1, 1, 1, 2, 3]
    );
    assert_eq!(
        oldest_by_minute(Db::options().retain_revisions(u64::MAX)),
        [1; 6]
    );
    assert_eq!(
        oldest_by_minute(Db::options().retain_for(Duration::MAX)),
        [1; 6]
    );
}

#[test]
fn retention_follows_the_write_volume() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let options = fixture.options().durability(Durability::Batch);
        let db = options.retain_revisions(0).open(PATH).unwrap();
        let value = Bytes::from(vec![7; 1 << 20]);
        for _ in 0..80 {
            let revision = db.put("k", value.clone()).unwrap();
            assert!(revision - db.oldest_revision().unwrap() <= 33);
        }
    }
}

#[test]
fn closing_completes_retention_and_saves_the_index() {
    let fixture = Fixture::new(EngineKind::Btree);
    let open = || fixture.options().retain_revisions(1).open(PATH).unwrap();
    let db = open();
    for _ in 0..3 {
        db.transaction(|tx| (0..5000_u32).try_for_each(|n| tx.put(n.to_be_bytes(), "v")))
            .unwrap();
    }
    db.close().unwrap();

    let options = BtreeOptions {
        sidecars: true,
        ..BtreeOptions::default()
    };
    let engine = BtreeEngine::open_standalone(fixture.disk.shared(), "/data/app/db", options);
    let engine = engine.unwrap();
    assert!((10_000..10_010).contains(&engine.check().keys));
    drop(engine);

    // Neither opening nor closing has anything to compact, so the index file stays as it is.
    let index = || fixture.disk.read("/data/app/db.index".as_ref()).unwrap();
    let before = index();
    open().close().unwrap();
    assert_eq!(index(), before);
}

/// Otherwise its deletions could not be committed in parts on a full disk.
#[test]
fn retention_compacts_only_revisions_that_the_engine_has() {
    let fixture = Fixture::new(EngineKind::Btree);
    let options = fixture.options().durability(Durability::Batch);
    let db = options.retain_revisions(0).open(PATH).unwrap();
    let value = vec![7; 1 << 20];
    while db.oldest_revision().unwrap() == 1 {
        db.put("k", &value).unwrap();
    }
    let oldest = db.oldest_revision().unwrap();
    let recovered = fixture.crashed().options().read_only(true).open(PATH);
    assert!(recovered.unwrap().revision() >= oldest);
}

#[test]
fn retention_deletes_rows_once_a_fifth_of_them_is_obsolete_over_any_number_of_sessions() {
    let fixture = Fixture::new(EngineKind::Btree);
    // Returns the rows that the previous session has left.
    let session = |mut keys: std::ops::Range<u32>, finish: fn(&Db)| {
        let db = fixture.options().retain_revisions(0).open(PATH).unwrap();
        assert_eq!(db.oldest_revision().unwrap(), db.revision());
        let rows = super::support::row_count(&db, varve_mvcc::schema::KEY);
        db.transaction(|tx| keys.try_for_each(|n| tx.put(n.to_be_bytes(), [1; 100])))
            .unwrap();
        finish(&db);
        rows
    };
    let rows = [0..2000, 0..200, 0..200, 0..200, 0..1, 0..9].map(|keys| session(keys, |_| ()));
    assert_eq!(rows, [0, 2000, 2200, 2400, 2000, 2000]);
    // A request needs no share.
    assert_eq!(session(0..0, |db| _ = db.reclaim().unwrap()), 2009);
    assert_eq!(session(0..9, |db| db.compact(db.revision()).unwrap()), 2000);
    assert_eq!(session(0..0, |_| ()), 2000);
}

#[test]
fn small_obsolete_rows_do_not_pile_up_beside_large_values() {
    let fixture = Fixture::new(EngineKind::Btree);
    let open = || fixture.options().retain_revisions(0).open(PATH).unwrap();
    open().put("large", vec![0; 2 << 20]).unwrap();
    for count in [2000_u32, 600] {
        open()
            .transaction(|tx| (0..count).try_for_each(|n| tx.put(n.to_be_bytes(), "")))
            .unwrap();
    }
    assert_eq!(
        super::support::row_count(&open(), varve_mvcc::schema::KEY),
        2001
    );
}

#[test]
fn a_boot_with_the_clock_behind_compacts_no_new_history() {
    const HOUR_MS: u64 = 3_600_000;
    for idle_ms in [0, 2 * HOUR_MS] {
        let fixture = Fixture::new(EngineKind::Btree);
        let boot = || {
            let clock = Arc::new(ManualClock::new());
            let options = fixture.options().retain_for(Duration::from_millis(HOUR_MS));
            (options.clock(clock.clone()).open(PATH).unwrap(), clock)
        };
        let pass = |(db, clock): &(Db, Arc<ManualClock>), ms| {
            clock.advance_ms(ms);
            db.run_maintenance().unwrap();
        };
        let session = boot();
        pass(&session, 1000 * HOUR_MS);
        session.0.put("key", "old").unwrap();
        pass(&session, 0);
        pass(&session, idle_ms);
        drop(session);

        let session = boot();
        let revision = session.0.put("key", "new").unwrap();
        session.0.put("key", "newer").unwrap();
        pass(&session, 0);
        pass(&session, 1005 * HOUR_MS);
        assert!(session.0.snapshot_at(revision).is_ok(), "{idle_ms}");
        pass(&session, HOUR_MS);
        assert!(session.0.snapshot_at(revision).is_err(), "{idle_ms}");
    }
}

/// A clock that can be set without time passing.
#[derive(Debug, Default)]
struct Settable {
    steady: ManualClock,
    steps: ManualClock,
}

impl Clock for Settable {
    fn now_ms(&self) -> u64 {
        self.steady.now_ms() + self.steps.now_ms()
    }

    fn steady_ms(&self) -> u64 {
        self.steady.now_ms()
    }
}

#[test]
fn setting_the_clock_forward_does_not_age_this_sessions_history() {
    let clock = Arc::new(Settable::default());
    let options = Db::options().retain_for(Duration::from_hours(1));
    let db = options.clock(clock.clone()).in_memory().unwrap();
    let revision = db.put("key", "old").unwrap();
    db.put("key", "new").unwrap();
    db.run_maintenance().unwrap();
    for (clock, is_kept) in [(&clock.steps, true), (&clock.steady, false)] {
        clock.advance_ms(1 << 40);
        db.run_maintenance().unwrap();
        assert_eq!(db.snapshot_at(revision).is_ok(), is_kept);
    }
}
