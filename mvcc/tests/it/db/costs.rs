//! A call's cost depends on its own keys, and not on what else the database holds.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use varve_mvcc::{Db, Durability, EngineKind, Result, WatchOptions};

use super::metered::{Cost, Metered, cost_of};
use super::support::{Fixture, PATH, batch_of, texts};

const BUDGET: usize = 128 << 10;
const HOUR: Duration = Duration::from_hours(1);

#[derive(Clone, Copy, Debug)]
struct Size {
    keys: u32,
    versions: u32,
    ttls: u32,
    snapshots: u32,
}

fn key(n: u32) -> String {
    format!("key/{:08x}", n.wrapping_mul(0x9e37_79b9))
}

fn open(fixture: &Fixture, budget: usize) -> Db {
    let options = fixture.options().file_system(Metered::fs(&fixture.disk));
    let options = options.index_memory(budget).durability(Durability::Batch);
    options.open(PATH).unwrap()
}

fn open_read_only(fixture: &Fixture) -> Db {
    let options = fixture.options().file_system(Metered::fs(&fixture.disk));
    options
        .index_memory(BUDGET)
        .read_only(true)
        .open(PATH)
        .unwrap()
}

fn put_all(db: &Db, mut numbers: impl Iterator<Item = u32>) {
    db.transaction(|tx| numbers.try_for_each(|n| tx.put(key(n), [1; 20])))
        .unwrap();
}

fn filled(engine: EngineKind, size: Size) -> Fixture {
    let fixture = Fixture::new(engine);
    let db = open(&fixture, usize::MAX);
    put_all(&db, 0..size.keys);
    (0..size.versions).for_each(|_| _ = db.put("hot", [1; 20]).unwrap());
    let ttl = |n: u32| HOUR + Duration::from_secs(n.into());
    db.transaction(|tx| {
        (0..size.ttls).try_for_each(|n| tx.put_with_ttl(format!("ttl/{n}"), "", ttl(n)))
    })
    .unwrap();
    fixture
}

type Operation = fn(&Db, &Fixture) -> Result<()>;

const OPERATIONS: &[(&str, Operation)] = &[
    ("get", |db, _| db.get("hot").and(db.get(key(1))).map(drop)),
    ("get_with", |db, _| db.get_with("hot", |_| ()).map(drop)),
    ("get_pair", |db, _| db.get_pair("hot").map(drop)),
    ("contains_key", |db, _| db.contains_key("hot").map(drop)),
    ("ttl", |db, _| db.ttl("ttl/7").map(drop)),
    ("len", |db, _| db.is_empty().and(db.len()).map(drop)),
    ("first and last", |db, _| {
        db.first().and(db.last()).map(drop)
    }),
    ("range", |db, _| db.range(..)?.visit(10, |_, _| Ok(()))),
    ("prefix", |db, _| {
        db.prefix("key/")?.keys().try_count().map(drop)
    }),
    ("keyspaces", |db, _| db.keyspaces().map(drop)),
    ("history", |db, _| {
        db.history("hot")?.nth_back(100).unwrap().map(drop)
    }),
    ("snapshot", |db, _| db.snapshot()?.get("hot").map(drop)),
    ("snapshot_at", |db, _| {
        db.snapshot_at(50)?.get("hot").map(drop)
    }),
    ("range of snapshot_at", |db, _| {
        db.snapshot_at(50)?.range(..).visit(10, |_, _| Ok(()))
    }),
    ("range and count in a transaction", |db, _| {
        db.transaction(|tx| {
            tx.put("key/new", "")?;
            assert_eq!(tx.prefix("key/")?.count() % 1000, 1);
            tx.range(..)?.take(10).try_for_each(|pair| pair.map(drop))
        })
    }),
    ("compact", |db, _| db.compact(50).map(drop)),
    ("run_maintenance", |db, _| db.run_maintenance()),
    ("watch", |db, _| {
        db.watch_with(WatchOptions::prefix("")).map(drop)
    }),
    ("watch from the past", |db, _| {
        let mut watcher = db.watch_with(WatchOptions::key("hot").since(50))?;
        watcher.next().unwrap().map(drop)
    }),
    ("put with its event", |db, _| {
        let mut watcher = db.watch_prefix("h")?;
        db.put("hot", "")?;
        watcher.next().unwrap().map(drop)
    }),
    // Its thread commits the batch as `write` does.
    ("write_async", |db, _| {
        drop(db.write_async(batch_of("hot", "")));
        Ok(())
    }),
    ("revisions and size", |db, _| {
        assert!(db.oldest_revision()? < db.revision());
        db.size_on_disk().map(drop)
    }),
    ("keyspace", |db, _| {
        let keyspace = db.keyspace("a");
        keyspace.put("1", "")?;
        assert_eq!((keyspace.len()?, keyspace.range(..)?.count()), (1, 1));
        keyspace.retain(|_, _| true).and(keyspace.clear()).map(drop)
    }),
    ("put", |db, _| {
        db.put("hot", "").and(db.put(key(1), "")).map(drop)
    }),
    ("put_with_ttl", |db, _| {
        db.put_with_ttl("ttl/7", "", HOUR).map(drop)
    }),
    ("put_if_absent", |db, _| {
        db.put_if_absent("new", "").map(drop)
    }),
    ("compare_and_swap", |db, _| {
        db.compare_and_swap("hot", [1; 20], "").map(drop)
    }),
    ("compare_and_delete", |db, _| {
        db.compare_and_delete("hot", [1; 20]).map(drop)
    }),
    ("write and flush", |db, _| {
        db.write(batch_of("hot", "")).and(db.flush())
    }),
    ("delete", |db, _| db.delete("ttl/7").map(drop)),
    ("delete_range", |db, _| db.delete_range("h".."i").map(drop)),
    ("delete_prefix", |db, _| db.delete_prefix(key(1)).map(drop)),
    ("pop_first", |db, _| db.pop_first().map(drop)),
    ("typed put and drop_keyspace", |db, _| {
        db.keyspace("a").typed::<u8, u8>().put(1, &1)?;
        db.drop_keyspace("a").map(drop)
    }),
    ("len with an overdue key", |db, fixture| {
        let (before, _blocks_expiry) = (db.len()?, db.begin()?);
        fixture.clock.advance_ms(3_600_000);
        db.len().map(|len| assert_eq!(len, before - 1))
    }),
    ("expiry", |db, fixture| {
        // The commit expires the key, and not the maintenance thread.
        let tx = db.begin()?;
        fixture.clock.advance_ms(3_600_000);
        tx.commit().map(drop)
    }),
    ("close", |db, _| {
        db.transaction(|tx| (0..100).try_for_each(|n| tx.put([b'h', n], "")))?;
        db.close()
    }),
];

/// Their job grows with the database.
const LINEAR: &[(&str, Operation)] = &[
    ("retain", |db, _| db.retain(|_, _| true).map(drop)),
    ("verify", |db, _| db.verify().map(drop)),
    ("reclaim", |db, _| db.reclaim().map(drop)),
    ("backup", |db, _| db.backup("/copy").map(drop)),
];

/// The cost of each operation in a database that was just opened.
fn costs(engine: EngineKind, size: Size) -> Vec<(&'static str, Cost)> {
    let original = filled(engine, size);
    let mut costs = vec![("open", cost_of(|| drop(open(&original, BUDGET))))];
    costs.push((
        "read-only open",
        cost_of(|| drop(open_read_only(&original))),
    ));
    for (name, operation) in OPERATIONS.iter().chain(LINEAR) {
        let fixture = original.crashed();
        let db = open(&fixture, BUDGET);
        let snapshot = |_| db.put("other", "").and(db.snapshot()).unwrap();
        let _snapshots: Vec<_> = (0..size.snapshots).map(snapshot).collect();
        db.flush().unwrap();
        costs.push((name, cost_of(|| operation(&db, &fixture).unwrap())));
    }
    costs
}

#[test]
fn no_operation_on_btree_costs_much_more_with_ten_times_the_data() {
    check_growth(EngineKind::Btree);
}

#[test]
fn no_operation_on_lsm_costs_much_more_with_ten_times_the_data() {
    check_growth(EngineKind::Lsm);
}

/// Compares each operation's cost at one and ten times the keys, versions, TTLs and open snapshots.
fn check_growth(engine: EngineKind) {
    let small = Size {
        keys: 3000,
        versions: 2000,
        ttls: 2000,
        snapshots: 5,
    };
    let (base, mut failures) = (costs(engine, small), Vec::new());
    for large in [
        Size {
            keys: 30_000,
            ..small
        },
        Size {
            versions: 20_000,
            ..small
        },
        Size {
            ttls: 20_000,
            ..small
        },
        Size {
            snapshots: 50,
            ..small
        },
    ] {
        for ((name, before), (_, after)) in base.iter().zip(costs(engine, large)) {
            // Each tree may have another level.
            let factor = if LINEAR.iter().any(|(linear, _)| linear == name) {
                25
            } else {
                2
            };
            if after.bytes > factor * before.bytes + (16 << 10)
                || after.pages > factor * before.pages + 8
                || after.allocations > factor * before.allocations + 100
            {
                failures.push(format!(
                    "{name} with {large:?}: {before:?} became {after:?}"
                ));
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

fn with_keys(keys: u32) -> Fixture {
    filled(
        EngineKind::Btree,
        Size {
            keys,
            versions: 0,
            ttls: 0,
            snapshots: 0,
        },
    )
}

#[test]
fn no_call_writes_much_of_the_index() {
    let db = open(&with_keys(60_000), 2 << 20);
    let call = |n: u32| cost_of(|| _ = db.put(key(n), "").and(db.get(key(n + 30_000))).unwrap());
    let most = (0..5000).map(|n| call(n).bytes).max().unwrap();
    assert!(most < 100 << 10, "{most}");
}

#[test]
fn a_transaction_does_not_keep_the_leaves_that_it_changes() {
    let db = open(&with_keys(100_000), BUDGET);
    let _shares_the_root = db.snapshot().unwrap();
    let cost = cost_of(|| put_all(&db, 0..3000));
    assert!(cost.peak_bytes < 3 << 20, "{cost:?}");
}

#[test]
fn counting_in_a_transaction_does_not_scan_its_writes() {
    let db = open(&with_keys(3000), 0);
    let number_rows = |rows| {
        let tx = db.begin().unwrap();
        let view = db.keyspace("rows").in_transaction_ref(&tx);
        let put = |_| view.put(view.len()?.to_be_bytes(), "");
        cost_of(|| (0..rows).try_for_each(put).unwrap()).allocations
    };
    assert!(number_rows(200) < 20 * number_rows(20));
}

#[test]
fn an_old_snapshot_caches_the_nodes_that_it_reads_often() {
    let db = open(&with_keys(60_000), 1 << 20);
    let snapshot = db.snapshot().unwrap();
    (0..10).for_each(|round| put_all(&db, (round..10_000).step_by(10)));
    db.close().unwrap();
    let read =
        || (0..1000).for_each(|n| assert!(snapshot.contains_key(key(20_000 + n % 5)).unwrap()));
    read();
    assert_eq!(cost_of(read).pages, 0);

    // These leaves take more than half of the budget, which the writer's own nodes have filled.
    let read =
        || (0..20_000).for_each(|n| assert!(snapshot.contains_key(key(20_000 + n % 100)).unwrap()));
    (0..2).for_each(|_| read());
    let pages = cost_of(read).pages;
    assert!(pages < 100, "{pages}");

    // Only about half of these fit, and a leaf spans one or two pages.
    let read =
        || (0..20_000).for_each(|n| assert!(snapshot.contains_key(key(20_000 + n % 200)).unwrap()));
    read();
    let pages = cost_of(read).pages;
    assert!(pages < 20_000, "{pages}");
}

#[test]
fn an_old_snapshot_caches_its_working_set_after_a_scan() {
    let fixture = with_keys(0);
    let db = open(&fixture, usize::MAX);
    db.transaction(|tx| (0..200_000_u64).try_for_each(|n| tx.put(n.to_be_bytes(), [1; 20])))
        .unwrap();
    drop(db);
    let db = open(&fixture, 2 << 20);
    let snapshot = db.snapshot().unwrap();
    for round in 0..10 {
        db.transaction(|tx| (0..2500).try_for_each(|n| tx.put(format!("log/{round}/{n}"), "")))
            .unwrap();
    }
    db.close().unwrap();
    snapshot.range(..).keys().for_each(drop);
    let read = || {
        for n in 0..20_000_u64 {
            let key = 50_000 + (n.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20) % 5000;
            assert!(snapshot.contains_key(key.to_be_bytes()).unwrap());
        }
    };
    (0..2).for_each(|_| read());
    let pages = cost_of(read).pages;
    assert!(pages < 2000, "{pages}");
}

#[test]
fn unawaited_batches_do_not_pile_up() {
    let (db, value) = (Db::in_memory().unwrap(), vec![1; 1 << 20]);
    let (began, has_begun) = std::sync::mpsc::channel();
    let submitted = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // No batch can commit until the queue is full.
            let _tx = db.begin().unwrap();
            began.send(()).unwrap();
            while submitted.load(Ordering::SeqCst) < 64 {
                std::thread::yield_now();
            }
        });
        has_begun.recv().unwrap();
        for count in 1..=200 {
            drop(db.write_async(batch_of("key", &value)));
            submitted.store(count, Ordering::SeqCst);
            // The queue, and as much that the writer thread has taken from it.
            let committed = usize::try_from(db.revision() - 1).unwrap();
            assert!(count - committed <= 128, "{committed} of {count}");
        }
    });
    db.flush().unwrap();
    assert_eq!(db.revision(), 201);
}

#[test]
fn a_backup_opens_without_reading_its_rows() {
    for engine in super::support::ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        put_all(&db, 0..20_000);
        db.backup("/copy").unwrap();
        let copy = fixture
            .crashed()
            .options()
            .read_only(true)
            .open("/copy")
            .unwrap();
        assert_eq!(copy.len().unwrap(), 20_000);
        assert!(copy.index_memory_bytes().unwrap() < 32 << 10, "{engine}");
    }
}

#[test]
fn a_transaction_with_many_ttls_writes_each_node_about_once() {
    let db = open(&with_keys(0), BUDGET);
    let mut tx = db.begin().unwrap();
    (0..20_000).for_each(|n| tx.put_with_ttl(key(n), "", HOUR * (1 + n % 500)).unwrap());
    let cost = cost_of(|| _ = tx.commit().unwrap());
    assert!(cost.bytes < 20_000 * 150, "{cost:?}");
}

#[test]
fn a_long_backlog_of_overdue_keys_is_left_to_the_background() {
    let fixture = filled(
        EngineKind::Btree,
        Size {
            keys: 0,
            versions: 0,
            ttls: 12_000,
            snapshots: 0,
        },
    );
    let db = open(&fixture, BUDGET);
    let mut tx = db.begin().unwrap();
    fixture.clock.advance_ms(100_000_000);
    let copy = fixture.crashed();
    copy.clock.advance_ms(100_000_000);
    tx.put("ttl/11999", "new").unwrap();
    let (write, mut reopened) = (cost_of(|| _ = tx.commit().unwrap()), None);
    let opening = cost_of(|| reopened = Some(open(&copy, BUDGET)));
    assert!(
        write.allocations.max(opening.allocations) < 5000,
        "{write:?} {opening:?}"
    );
    assert_eq!(db.get_pair("ttl/11999").unwrap().unwrap().version, 1);
    assert_eq!(db.len().unwrap(), 1);

    // A deletion must not leave its keys to the background, or they would outlast the compaction that erases them.
    let db = reopened.unwrap();
    let stored = || db.snapshot_at(db.revision()).unwrap();
    assert!(!db.delete("ttl/11999").unwrap());
    assert!(!stored().contains_key("ttl/11999").unwrap());
    assert_eq!(db.delete_prefix("ttl/").unwrap(), 0);
    assert_eq!(stored().range(..).count(), 0);
}

#[test]
fn a_range_deletion_expires_only_its_own_part_of_a_backlog() {
    let size = Size {
        keys: 0,
        versions: 0,
        ttls: 12_000,
        snapshots: 0,
    };
    let fixture = filled(EngineKind::Btree, size);
    let db = open(&fixture, BUDGET);
    let mut tx = db.begin().unwrap();
    fixture.clock.advance_ms(100_000_000);
    // The ranges overlap each other and a write.
    assert_eq!(tx.delete_prefix("ttl/1199").unwrap(), 0);
    assert_eq!(tx.delete_range("ttl/11990".."ttl/11995").unwrap(), 0);
    tx.put("ttl/11993", "new").unwrap();
    let mut revision = 0;
    let cost = cost_of(|| revision = tx.commit().unwrap());
    assert!(cost.allocations < 5000, "{cost:?}");
    let stored = db.snapshot_at(revision).unwrap();
    assert_eq!(texts(stored.prefix("ttl/1199")), ["ttl/11993=new"]);
    assert!(stored.range(..).count() > 11_000);
}

/// A database whose maintenance thread is far behind: it begins with the keys that are not in the keyspace `jobs`.
fn with_overdue_jobs(jobs: u32) -> (Fixture, Db) {
    let fixture = with_keys(0);
    let db = open(&fixture, 1 << 20);
    let queue = db.keyspace("jobs").typed::<u32, u32>();
    db.transaction(|tx| {
        (0..12_000).try_for_each(|n| tx.put_with_ttl(key(n), "", HOUR))?;
        (0..jobs).try_for_each(|n| queue.in_transaction(tx)?.put_with_ttl(n, &n, 2 * HOUR))?;
        (jobs..jobs + 500).try_for_each(|n| queue.in_transaction(tx)?.put(n, &n))
    })
    .unwrap();
    (fixture, db)
}

#[test]
fn a_pop_expires_the_keys_that_it_passes_in_bounded_steps() {
    let (fixture, db) = with_overdue_jobs(25_000);
    let (queue, mut tx) = (db.keyspace("jobs").typed::<u32, u32>(), db.begin().unwrap());
    let before = db.revision();
    fixture.clock.advance_ms(100_000_000);
    let popped = queue.in_transaction(&mut tx).unwrap().pop_first().unwrap();
    assert_eq!(popped, Some((25_000, 25_000)));
    let revision = tx.commit().unwrap();
    let stored = |at| {
        queue
            .in_snapshot(&db.snapshot_at(at).unwrap())
            .unwrap()
            .len()
            .unwrap()
    };
    assert_eq!(stored(revision), 499);
    assert!((before..revision).all(|at| stored(at) - stored(at + 1) <= 10_000));
}

#[test]
fn a_transaction_passes_overdue_keys_once() {
    let (fixture, db) = with_overdue_jobs(25_000);
    let (queue, mut tx) = (db.keyspace("jobs").typed::<u32, u32>(), db.begin().unwrap());
    fixture.clock.advance_ms(100_000_000);
    let mut jobs = queue.in_transaction(&mut tx).unwrap();
    let first = cost_of(|| assert_eq!(jobs.pop_first().unwrap(), Some((25_000, 25_000))));
    let others = cost_of(|| {
        for n in 25_001..25_020 {
            // A put among the overdue keys stays visible.
            jobs.put(n - 9000, &7).unwrap();
            assert_eq!(jobs.pop_first().unwrap(), Some((n - 9000, 7)));
            assert_eq!(jobs.pop_first().unwrap(), Some((n, n)));
            assert!(jobs.range(..n).unwrap().next_back().is_none());
        }
    });
    assert!(others.pages < 3 * first.pages, "{others:?}, {first:?}");
}

#[test]
fn a_commit_passes_overlapping_ranges_once() {
    let commit = |steps: u32| {
        let (fixture, db) = with_overdue_jobs(0);
        let (queue, mut tx) = (db.keyspace("jobs").typed::<u32, u32>(), db.begin().unwrap());
        fixture.clock.advance_ms(100_000_000);
        for last in 0..steps {
            queue
                .in_transaction(&mut tx)
                .unwrap()
                .delete_range(..=last)
                .unwrap();
        }
        cost_of(|| _ = tx.commit().unwrap()).allocations
    };
    assert!(commit(500) < 15 * commit(50));
}

#[test]
fn dropping_a_keyspace_deletes_its_overdue_keys() {
    let fixture = with_keys(0);
    let db = open(&fixture, BUDGET);
    db.transaction(|tx| (0..12_000).try_for_each(|n| tx.put_with_ttl(key(n), "", HOUR)))
        .unwrap();
    // They are the last in the expiry queue.
    let sessions = db.keyspace("sessions");
    sessions.put_with_ttl("ada", "", 2 * HOUR).unwrap();
    fixture.clock.advance_ms(100_000_000);
    let mut existed = true;
    let cost = cost_of(|| existed = db.drop_keyspace("sessions").unwrap());
    assert!(!existed && cost.allocations < 5000, "{cost:?}");
    let stored = db.snapshot_at(db.revision()).unwrap();
    assert!(!sessions.in_snapshot(&stored).contains_key("ada").unwrap());
}

#[test]
fn a_reader_does_not_keep_a_leaf_for_each_row_that_it_replays() {
    let fixture = with_keys(60_000);
    let db = open(&fixture, usize::MAX);
    put_all(&db, 0..1000);
    db.flush().unwrap();
    let reader = open_read_only(&fixture.crashed());
    let bytes = reader.index_memory_bytes().unwrap();
    assert!(bytes < 1 << 20, "{bytes}");
    for n in 0..2000 {
        assert_eq!(
            reader.get_pair(key(n)).unwrap(),
            db.get_pair(key(n)).unwrap()
        );
    }
}
