//! Expiry, overwrites and reopening of keys with a TTL.

use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures_util::Stream as _;
use varve_backend::MemoryEngine;
use varve_mvcc::store::Store;
use varve_mvcc::{Db, Durability, ManualClock};
use varve_vfs::CrashRule;

use super::support::{ENGINES, Fixture, batch_of, ready, texts};

const MINUTE: Duration = Duration::from_mins(1);

#[test]
fn the_background_thread_expires_keys_in_deadline_order() {
    let db = Db::in_memory().unwrap();
    let watcher = db.watch_prefix("").unwrap();
    db.put_with_ttl("long", "", 1000 * MINUTE).unwrap();
    db.transaction(|tx| {
        tx.put_with_ttl("a", "", Duration::from_millis(30))?;
        tx.put_with_ttl("b", "", Duration::from_nanos(1))
    })
    .unwrap();
    let events = watcher.map(Result::unwrap).filter(|e| e.value().is_none());
    let expired: Vec<_> = events.take(2).map(|e| e.key().clone()).collect();
    assert_eq!(expired, ["b", "a"]);
    assert_eq!(texts(db.range(..).unwrap()), ["long="]);
}

#[test]
fn deadlines_survive_closing_and_crashing() {
    for engine in ENGINES {
        for crash in [false, true] {
            let mut fixture = Fixture::new(engine);
            let db = fixture.open();
            db.put_with_ttl("short", "", MINUTE).unwrap();
            db.put_with_ttl("long", "", 3 * MINUTE).unwrap();
            if crash {
                fixture.disk = fixture.disk.crash_image(CrashRule::LoseUnsynced, 0);
            }
            drop(db);
            fixture.clock.advance_ms(120_000);

            let db = fixture.open();
            assert_eq!(texts(db.range(..).unwrap()), ["long="]);
            assert_eq!(db.ttl("long").unwrap(), Some(MINUTE));
            fixture.clock.advance_ms(59_999);
            db.run_maintenance().unwrap();
            assert!(db.get("long").unwrap().is_some());
            fixture.clock.advance_ms(1);
            db.run_maintenance().unwrap();
            assert_eq!(db.get("long").unwrap(), None);
        }
    }
}

#[test]
fn a_later_write_replaces_the_ttl_of_only_that_key() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        for key in [
            "extended",
            "kept",
            "recreated",
            "rolled-back",
            "swapped",
            "untouched",
        ] {
            db.put_with_ttl(key, "1", MINUTE).unwrap();
        }
        db.put_with_ttl("extended", "2", 2 * MINUTE).unwrap();
        db.put("kept", "2").unwrap();
        db.delete("recreated").unwrap();
        db.put("recreated", "2").unwrap();
        db.begin().unwrap().put("rolled-back", "2").unwrap();
        db.compare_and_swap("swapped", "1", "2").unwrap();
        drop(db);

        fixture.clock.advance_ms(60_000);
        let left = ["extended=2", "kept=2", "recreated=2", "swapped=2"];
        assert_eq!(texts(fixture.open().range(..).unwrap()), left);
    }
}

#[test]
fn refreshing_a_key_does_not_accumulate_leases() {
    let (engine, clock) = (Arc::new(MemoryEngine::new()), Arc::new(ManualClock::new()));
    let db = Db::options().clock(clock.clone());
    let db = db.open_engine(engine.clone()).unwrap();
    for _ in 0..50 {
        clock.advance_ms(1);
        db.put_with_ttl("heartbeat", "", MINUTE).unwrap();
    }
    drop(db);
    let store = Store::open_engine(engine).unwrap();
    let [lease] = store.lessor().leases()[..] else {
        panic!("expected one lease: {:?}", store.lessor().leases());
    };
    let lease = store.lessor().time_to_live(lease).unwrap();
    assert_eq!(
        (lease.granted_ttl, lease.keys),
        (60, vec!["heartbeat".into()])
    );
}

#[test]
fn a_lease_granted_through_the_store_restarts_on_opening() {
    let (engine, clock) = (Arc::new(MemoryEngine::new()), Arc::new(ManualClock::new()));
    let store = Store::open_engine(engine.clone()).unwrap();
    let mut txn = store.write();
    txn.lease_grant(7, 60).unwrap();
    txn.put("session".into(), "".into(), 7).unwrap();
    txn.end();
    drop(store);

    clock.advance_ms(1_000_000);
    let db = Db::options()
        .clock(clock.clone())
        .open_engine(engine)
        .unwrap();
    assert_eq!(db.ttl("session").unwrap(), Some(MINUTE));
    clock.advance_ms(60_000);
    db.run_maintenance().unwrap();
    assert_eq!(db.get("session").unwrap(), None);
}

#[test]
fn opening_expires_more_leases_than_fit_in_one_commit() {
    let fixture = Fixture::new(ENGINES[0]);
    let options = fixture.options().durability(Durability::Batch);
    let db = options.open(super::support::PATH).unwrap();
    for n in 1..=2500_u64 {
        db.put_with_ttl(n.to_be_bytes(), "", Duration::from_millis(n))
            .unwrap();
    }
    drop(db);
    fixture.clock.advance_ms(2499);
    assert_eq!(fixture.open().range(..).unwrap().count(), 1);
}

#[test]
fn an_overdue_key_expires_before_a_write_replaces_it() {
    type Write = fn(&Db, &dyn Fn());
    let writes: [Write; 5] = [
        |db, pass_deadline| {
            pass_deadline();
            db.put("lock", "bob").unwrap();
        },
        |db, pass_deadline| {
            pass_deadline();
            drop(db.write_async(batch_of("lock", "bob")));
            db.flush().unwrap();
        },
        |db, pass_deadline| {
            pass_deadline();
            assert!(db.put_if_absent("lock", "bob").unwrap());
        },
        |db, pass_deadline| {
            let mut tx = db.begin().unwrap();
            tx.put("lock", "bob").unwrap();
            pass_deadline();
            tx.commit().unwrap();
        },
        |db, pass_deadline| {
            let mut tx = db.begin().unwrap();
            assert!(tx.contains_key("lock").unwrap());
            pass_deadline();
            tx.put("lock", "bob").unwrap();
            tx.commit().unwrap();
        },
    ];
    for (engine, write) in ENGINES.into_iter().flat_map(|e| writes.map(|w| (e, w))) {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        db.put_with_ttl("lock", "ada", MINUTE).unwrap();
        let mut watcher = db.watch("lock").unwrap();
        write(&db, &|| fixture.clock.advance_ms(60_000));
        assert_eq!(
            ready(&mut watcher),
            [
                (3, "lock".into(), None),
                (4, "lock".into(), Some("bob".into()))
            ]
        );
        for db in [db, fixture.crashed().open()] {
            let pair = db.get_pair("lock").unwrap().unwrap();
            assert_eq!((pair.create_revision, pair.version), (4, 1));
        }
    }
}

#[test]
fn a_transaction_is_ordered_with_an_expiry_as_it_has_seen_the_key() {
    for sees_lock in [true, false] {
        let fixture = Fixture::new(ENGINES[0]);
        let db = fixture.open();
        db.put_with_ttl("lock", "", MINUTE).unwrap();
        let mut tx = db.begin().unwrap();
        fixture.clock.advance_ms(if sees_lock { 0 } else { 60_000 });
        assert_eq!(tx.contains_key("lock").unwrap(), sees_lock);
        fixture.clock.advance_ms(60_000);
        tx.put("guarded", "").unwrap();
        let committed = db.snapshot_at(tx.commit().unwrap()).unwrap();
        assert_eq!(committed.get("lock").unwrap().is_some(), sees_lock);
    }
}

/// Reads on another thread while the expiry that wakes it is still in its store transaction.
struct ReadOnWake(Db, std::sync::mpsc::Sender<bool>);

impl Wake for ReadOnWake {
    fn wake(self: Arc<Self>) {
        let (db, (sender, read)) = (self.0.clone(), std::sync::mpsc::channel());
        std::thread::spawn(move || sender.send(db.get("other").is_ok()));
        let has_read = read.recv_timeout(varve_testkit::TIMEOUT) == Ok(true);
        self.1.send(has_read).unwrap();
    }
}

#[test]
fn a_read_does_not_wait_for_a_large_expiry() {
    let clock = Arc::new(ManualClock::new());
    let db = Db::options().clock(clock.clone()).in_memory().unwrap();
    db.transaction(|tx| {
        (0..5000_u32).try_for_each(|n| tx.put_with_ttl(n.to_be_bytes(), "", MINUTE))
    })
    .unwrap();
    let (sender, has_read) = std::sync::mpsc::channel();
    let waker = Waker::from(Arc::new(ReadOnWake(db.clone(), sender)));
    let events = std::pin::pin!(db.watch([0; 4]).unwrap().into_stream());
    assert!(
        events
            .poll_next(&mut Context::from_waker(&waker))
            .is_pending()
    );
    // Without recent reads, the store does not prepare a view for the next one.
    for _ in 0..100 {
        db.put("other", "").unwrap();
    }
    clock.advance_ms(60_000);
    db.run_maintenance().unwrap();
    assert!(has_read.recv().unwrap());
}

/// The checkpoint has the first TTLs, and the rows after it do not name them.
#[test]
fn a_ttl_that_was_replaced_before_a_crash_expires_nothing() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let put = |db: &Db, count: u16, seconds| {
            let ttl = Duration::from_secs(seconds);
            db.transaction(|tx| {
                (0..count).try_for_each(|n| tx.put_with_ttl(n.to_be_bytes(), "", ttl))
            })
            .unwrap();
        };
        put(&fixture.open(), 2000, 1);
        let db = fixture.open();
        put(&db, 30, 2);
        db.put([0, 0], "").unwrap();
        db.flush().unwrap();
        let fixture = fixture.crashed().paging(true);
        let db = fixture.open();
        for (keys, leases) in [(30, 1), (1, 0)] {
            let blocks_expiry = db.begin().unwrap();
            fixture.clock.advance_ms(1000);
            assert_eq!(db.len().unwrap(), keys);
            drop(blocks_expiry);
            db.run_maintenance().unwrap();
            assert_eq!(
                db.snapshot_at(db.revision()).unwrap().range(..).count(),
                keys
            );
            assert_eq!(
                super::support::row_count(&db, varve_mvcc::schema::LEASE),
                leases
            );
        }
    }
}
