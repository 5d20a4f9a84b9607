//! Isolation, visibility and misuse of transactions.

use std::thread;
use std::time::Duration;

use varve_mvcc::{Db, Durability, Error, Result};
use varve_vfs::{CrashRule, Fault};

use super::support::{ENGINES, Fixture, ready, texts};

#[test]
fn a_panic_in_another_thread_rolls_back_and_releases_the_lock() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        db.put("a", "100").unwrap();
        let clone = db.clone();
        let transfer = thread::spawn(move || {
            let mut tx = clone.begin().unwrap();
            tx.put("a", "60").unwrap();
            panic!("a bug in the caller");
        });
        assert!(transfer.join().is_err());
        db.put("b", "0").unwrap();
        drop(db);
        assert_eq!(texts(fixture.open().range(..).unwrap()), ["a=100", "b=0"]);
    }
}

#[test]
fn a_second_write_from_the_same_thread_fails_instead_of_deadlocking() {
    let db = Db::in_memory().unwrap();
    let mut tx = db.begin().unwrap();
    tx.put("a", "1").unwrap();
    let clone = db.clone();
    for result in [
        clone.begin().map(drop),
        clone.put("b", "2").map(drop),
        clone.delete("a").map(drop),
        clone.delete_prefix("").map(drop),
        clone.compare_and_swap("a", "1", "2").map(drop),
        clone.compact(1),
        clone.run_maintenance(),
    ] {
        assert!(matches!(result, Err(Error::TransactionOpen)), "{result:?}");
    }
    assert_eq!(db.get("a").unwrap(), None);
    db.flush().unwrap();
    tx.commit().unwrap();
    assert_eq!(texts(db.range(..).unwrap()), ["a=1"]);
}

#[test]
fn concurrent_increments_are_serializable() {
    let number = |value: &[u8]| u32::from_be_bytes(value.try_into().unwrap());
    let db = Db::in_memory().unwrap();
    db.put("n", 0_u32.to_be_bytes()).unwrap();
    let with_transaction = |durability| {
        let mut tx = db.begin()?;
        tx.set_durability(durability);
        let next = number(&tx.get("n")?.unwrap()) + 1;
        tx.put("n", next.to_be_bytes())?;
        tx.commit().map(drop)
    };
    let with_swap = || -> Result<()> {
        loop {
            let old = db.get("n")?.unwrap();
            if db.compare_and_swap("n", &old, (number(&old) + 1).to_be_bytes())? {
                break Ok(());
            }
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| (0..100).for_each(|_| with_transaction(Durability::Immediate).unwrap()));
        scope.spawn(|| (0..100).for_each(|_| with_transaction(Durability::Batch).unwrap()));
        scope.spawn(|| (0..100).for_each(|_| with_swap().unwrap()));
    });
    assert_eq!(number(&db.get("n").unwrap().unwrap()), 300);
}

#[test]
fn a_durable_commit_is_invisible_until_it_is_synced() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        fixture.open().put("old", "1").unwrap();
        // After reopening, no background work can be the operation that stalls.
        let db = fixture.open();
        let mut early = db.watch_prefix("").unwrap();
        let (began, resume) = fixture.stall_disk();
        thread::scope(|scope| {
            let writer = scope.spawn(|| {
                db.transaction(|tx| {
                    tx.delete("old")?;
                    tx.put("new", "2")
                })
            });
            began.recv().unwrap();
            assert_eq!(db.revision(), 2);
            assert_eq!(texts(db.range(..).unwrap()), ["old=1"]);
            assert_eq!(db.get("new").unwrap(), None);
            assert_eq!(db.history("old").unwrap().len(), 1);
            assert!(matches!(db.snapshot_at(3), Err(Error::FutureRevision)));
            assert_eq!(ready(&mut early), []);
            let mut late = db.watch("new").unwrap();
            let waiting = scope.spawn(|| early.next());

            drop(resume);
            writer.join().unwrap().unwrap();
            assert_eq!(waiting.join().unwrap().unwrap().unwrap().revision(), 3);
            assert_eq!(late.next().unwrap().unwrap().revision(), 3);
        });
    }
}

#[test]
fn a_failed_commit_stays_invisible_and_stops_further_writes() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        db.put("a", "1").unwrap();
        let watcher = db.watch_prefix("").unwrap();
        let waiting = thread::spawn(move || watcher.collect::<Vec<_>>());
        fixture.disk.fail_at(fixture.disk.op_count(), Fault::Eio);

        assert!(matches!(db.put("a", "2"), Err(Error::Backend(_))));
        assert!(matches!(
            waiting.join().unwrap()[..],
            [Err(Error::Backend(_))]
        ));
        assert!(matches!(db.put("b", "3"), Err(Error::Backend(_))));
        assert!(db.transaction(|tx| tx.get("a")).is_err());
        assert_eq!(texts(db.range(..).unwrap()), ["a=1"]);
        assert!(db.close().is_err());
        assert_eq!(texts(fixture.open().range(..).unwrap()), ["a=1"]);
    }
}

#[test]
fn flush_makes_batched_commits_durable() {
    for engine in ENGINES {
        let mut fixture = Fixture::new(engine);
        let options = fixture.options().durability(Durability::Batch);
        let db = options.open(super::support::PATH).unwrap();
        db.put("a", "1").unwrap();
        db.flush().unwrap();
        fixture.disk = fixture.disk.crash_image(CrashRule::LoseUnsynced, 0);
        assert_eq!(texts(fixture.open().range(..).unwrap()), ["a=1"]);
    }
}

#[test]
fn invalid_input_changes_nothing() {
    let db = Db::in_memory().unwrap();
    assert!(matches!(db.put("", "v"), Err(Error::EmptyKey)));
    assert!(matches!(db.put_if_absent("", "v"), Err(Error::EmptyKey)));
    assert!(matches!(
        db.put_with_ttl("k", "v", Duration::ZERO),
        Err(Error::ZeroTtl)
    ));
    let too_long = db.put_with_ttl("k", "v", Duration::MAX);
    assert!(matches!(too_long, Err(Error::LeaseTtlTooLarge)));
    assert!(matches!(db.compact(2), Err(Error::FutureRevision)));
    assert!(matches!(db.snapshot_at(0), Err(Error::Compacted)));
    assert!(!db.delete("").unwrap());
    assert_eq!(db.get("").unwrap(), None);
    assert_eq!(db.revision(), 1);
}
