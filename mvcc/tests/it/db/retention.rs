//! Automatic compaction.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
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

const HOUR_MS: u64 = 3_600_000;

/// A clock that can be set without time passing.
#[derive(Debug, Default)]
struct Settable {
    steady: ManualClock,
    offset_ms: AtomicU64,
}

impl Clock for Settable {
    fn now_ms(&self) -> u64 {
        self.steady.now_ms() + self.offset_ms.load(Ordering::SeqCst)
    }

    fn steady_ms(&self) -> u64 {
        self.steady.now_ms()
    }
}

#[test]
fn history_ages_by_the_time_that_passes_however_the_clock_is_set() {
    let rng = &mut fastrand::Rng::with_seed(1);
    let (fixture, clock) = (
        Fixture::new(EngineKind::Btree),
        Arc::new(Settable::default()),
    );
    let options = fixture.options().clock(clock.clone());
    let options = options.retain_for(Duration::from_hours(3));
    let mut db = options.clone().open(PATH).unwrap();
    for hour in 0..60 {
        let revision = db.put("key", "").unwrap();
        db.run_maintenance().unwrap();
        let date_ms = [0, 1, 1000, 100_000][rng.usize(..4)] * HOUR_MS;
        clock.offset_ms.store(date_ms, Ordering::SeqCst);
        clock.steady.advance_ms(HOUR_MS);
        db.run_maintenance().unwrap();
        let kept = revision - db.oldest_revision().unwrap();
        assert_eq!(kept, 2.min(hour + 1), "hour {hour}");
        if hour % 10 == 9 {
            db.close().unwrap();
            db = options.clone().open(PATH).unwrap();
        }
    }
}

#[test]
fn open_time_counts_on_a_device_that_boots_without_the_date() {
    for learns_date in [false, true] {
        let (fixture, mut kept) = (Fixture::new(EngineKind::Btree), 0);
        for boot in 1..=8 {
            let clock = Arc::new(Settable::default());
            let options = fixture.options().retain_for(Duration::from_hours(3));
            let db = options.clock(clock.clone()).open(PATH).unwrap();
            let revision = db.put("key", "").unwrap();
            db.run_maintenance().unwrap();
            let date_ms = if learns_date || boot == 1 {
                boot * 1000 * HOUR_MS
            } else {
                0
            };
            clock.offset_ms.store(date_ms, Ordering::SeqCst);
            clock.steady.advance_ms(HOUR_MS);
            db.run_maintenance().unwrap();
            kept = revision - db.oldest_revision().unwrap();
        }
        assert_eq!(kept, 2, "{learns_date}");
    }
}
