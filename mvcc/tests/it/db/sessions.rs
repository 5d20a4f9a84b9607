//! Programs that run briefly and often, and may never close the database.

use std::sync::Arc;
use std::time::Duration;

use varve_backend::{Batch, Engine as _, MemoryEngine};
use varve_mvcc::{Clock as _, Db, ManualClock, schema};

use super::metered::{Metered, cost_of};
use super::support::{ENGINES, Fixture, PATH};

const MINUTE_MS: u64 = 60_000;

#[test]
fn a_long_replay_happens_once() {
    for engine in ENGINES {
        let mut fixture = Fixture::new(engine);
        let db = fixture.open();
        db.transaction(|tx| (0..30_000_u32).try_for_each(|n| tx.put(n.to_be_bytes(), [7; 50])))
            .unwrap();
        let costs = [0, 1, 2].map(|run| {
            fixture = fixture.crashed();
            let (options, mut db) = (
                fixture.options().file_system(Metered::fs(&fixture.disk)),
                None,
            );
            let cost = cost_of(|| db = Some(options.open(PATH).unwrap()));
            let db = db.unwrap();
            assert_eq!(db.len().unwrap(), 30_000 + run);
            db.put(format!("run/{run}"), "").unwrap();
            fixture = fixture.crashed();
            cost.bytes
        });
        assert!(
            costs[1].max(costs[2]) < costs[0] / 10,
            "{engine}: {costs:?}"
        );
    }
}

/// The oldest revision at each of eight runs, which are a minute apart and write once.
fn oldest_by_run(mut fixture: Fixture, closes: bool) -> [i64; 8] {
    [(); 8].map(|()| {
        let options = fixture.options().retain_for(Duration::from_mins(3));
        let db = options.open(PATH).unwrap();
        let oldest = db.oldest_revision().unwrap();
        db.put("key", "").unwrap();
        if closes {
            db.close().unwrap();
        }
        let next = fixture.crashed();
        next.clock.advance_ms(fixture.clock.now_ms() + MINUTE_MS);
        // Closing must not change the copy.
        drop(db);
        fixture = next;
        oldest
    })
}

#[test]
fn retention_survives_restarts() {
    for engine in ENGINES {
        assert_eq!(
            oldest_by_run(Fixture::new(engine), true),
            [1, 1, 1, 2, 3, 4, 5, 6]
        );
        // Without a close, a write counts from the next open, unless the background thread has sampled it.
        let unclosed = oldest_by_run(Fixture::new(engine), false);
        assert_eq!(unclosed[..3], [1; 3]);
        assert!((5..=6).contains(&unclosed[7]), "{unclosed:?}");
    }
}

/// Opens the database at a time in minutes, and writes once. Returns the database and its oldest revision.
fn run_at(engine: &Arc<MemoryEngine>, minutes: u64) -> (Db, i64) {
    let clock = Arc::new(ManualClock::new());
    clock.advance_ms(minutes * MINUTE_MS);
    let options = Db::options()
        .clock(clock)
        .retain_for(Duration::from_mins(1000));
    let db = options.open_engine(engine.clone()).unwrap();
    db.put("key", "").unwrap();
    let oldest = db.oldest_revision().unwrap();
    (db, oldest)
}

#[test]
fn a_wrong_clock_does_not_make_new_history_look_old() {
    let engine = Arc::default();
    let oldest = [5000, 0, 5999, 6000].map(|minutes| run_at(&engine, minutes).1);
    assert_eq!(oldest, [1, 1, 1, 3]);

    drop(run_at(&engine, 1 << 20));
    let (db, _) = run_at(&engine, 7000);
    db.compact(db.revision()).unwrap();
    let compacted = db.revision();
    drop(db);
    let oldest = [7000, 8000].map(|minutes| run_at(&engine, minutes).1);
    assert_eq!(oldest, [compacted, compacted + 1]);
}

#[test]
fn a_compaction_without_a_write_ends_the_effect_of_a_clock_that_was_ahead() {
    let engine = Arc::new(MemoryEngine::new());
    drop(run_at(&engine, 1 << 20));
    let db = Db::options().open_engine(engine.clone()).unwrap();
    db.compact(db.revision()).unwrap();
    drop(db);
    let oldest = [1, 1001].map(|minutes| run_at(&engine, minutes).1);
    assert_eq!(oldest, [2, 3]);
}

#[test]
fn frequent_runs_store_few_samples_and_unusable_ones_are_ignored() {
    let engine = Arc::new(MemoryEngine::new());
    let stored = || {
        engine
            .snapshot()
            .unwrap()
            .get(schema::META, b"varveRetention")
            .unwrap()
            .unwrap()
    };
    for minutes in 0..1200 {
        let (db, oldest) = run_at(&engine, minutes);
        let kept = db.revision() - oldest;
        assert!(minutes < 1020 || (1000..=1011).contains(&kept), "{kept}");
    }
    assert!(stored().len() < 16 * 210);

    let oldest = run_at(&engine, 1200).1;
    let sample = |revision: i64| [[0; 8], revision.to_be_bytes()].concat();
    for value in [
        sample(9999),
        sample(900)[1..].into(),
        [sample(900), sample(800)].concat(),
    ] {
        let mut batch = Batch::new();
        batch.put(schema::META, "varveRetention".into(), value.into());
        engine.commit(&batch).unwrap();
        assert_eq!(run_at(&engine, 1200).1, oldest);
    }
}
