//! Full disks, and processes without file descriptors.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use fastrand::Rng;
use varve_backend::{Batch, Engine, Export, MemoryEngine, Reclaimed, Sizes, Snapshot};
use varve_mvcc::{Db, Durability, EngineKind, ManualClock, WriteBatch};
use varve_testkit::wait_for;
use varve_vfs::Fs as _;

use super::support::{ENGINES, Fixture, PATH, batch_of, texts};

#[derive(Debug, Default)]
struct FullEngine {
    inner: MemoryEngine,
    is_full: AtomicBool,
    /// `reclaim` ends the shortage.
    has_free_pages: AtomicBool,
    /// `reclaim` waits for it, once `reclaims` has counted the call.
    reclaim_gate: parking_lot::Mutex<()>,
    reclaims: AtomicU64,
}

impl Engine for FullEngine {
    fn snapshot(&self) -> varve_backend::Result<Arc<dyn Snapshot>> {
        self.inner.snapshot()
    }

    fn commit(&self, batch: &Batch) -> varve_backend::Result<()> {
        if self.is_full.load(Ordering::SeqCst) {
            let full = std::io::ErrorKind::StorageFull.into();
            return Err(varve_backend::Error::io("write", "memory", full));
        }
        self.inner.commit(batch)
    }

    fn sizes(&self) -> Sizes {
        self.inner.sizes()
    }

    fn export(&self) -> varve_backend::Result<Box<dyn Export>> {
        self.inner.export()
    }

    fn reclaim(&self) -> varve_backend::Result<Reclaimed> {
        self.reclaims.fetch_add(1, Ordering::SeqCst);
        drop(self.reclaim_gate.lock());
        if self.has_free_pages.swap(false, Ordering::SeqCst) {
            self.is_full.store(false, Ordering::SeqCst);
        }
        self.inner.reclaim()
    }

    fn space_estimates(&self) -> varve_backend::SpaceEstimates {
        varve_backend::SpaceEstimates {
            reclaimable_bytes: u64::from(self.has_free_pages.load(Ordering::SeqCst)) << 30,
            ..varve_backend::SpaceEstimates::of(self.sizes())
        }
    }
}

#[test]
fn a_stalled_database_rejects_writes_and_resumes_by_itself() {
    let (engine, clock) = (
        Arc::new(FullEngine::default()),
        Arc::new(ManualClock::new()),
    );
    let fixture = Fixture::new(EngineKind::Btree);
    let options = fixture.options().clock(clock.clone());
    let db = options.open_engine(engine.clone()).unwrap();
    db.put_with_ttl("session", "", Duration::from_secs(1))
        .unwrap();
    let mut watcher = db.watch_prefix("").unwrap();

    engine.is_full.store(true, Ordering::SeqCst);
    assert!(db.put("in-flight", "").unwrap_err().is_shortage());
    assert!(db.put("rejected", "").unwrap_err().is_shortage());
    drop(db.write_async(batch_of("dropped", "")));
    assert!(db.flush().unwrap_err().is_shortage());
    assert_eq!(texts(db.range(..).unwrap()), ["session="]);
    db.backup("/copy").unwrap();
    assert!(
        fixture
            .options()
            .open("/copy")
            .unwrap()
            .contains_key("session")
            .unwrap()
    );

    clock.advance_ms(1000);
    engine.is_full.store(false, Ordering::SeqCst);
    for key in ["in-flight", "session"] {
        let event = watcher.next_timeout(varve_testkit::TIMEOUT).unwrap();
        assert_eq!(event.unwrap().key(), key);
    }
    // No future has reported the dropped batch.
    assert!(db.flush().unwrap_err().is_shortage());
    db.flush().unwrap();
    db.put("after", "").unwrap();
    assert_eq!(texts(db.range(..).unwrap()), ["after=", "in-flight="]);
}

#[test]
fn a_stall_does_not_change_the_hash_of_a_compaction() {
    use varve_backend::{Backend, BackendOptions};

    use crate::support::{compact, finish_compaction, manual_options, put};

    let hashes = |stalls: bool| {
        let engine = Arc::new(FullEngine::default());
        let backend = Backend::open(engine.clone(), BackendOptions::manual()).unwrap();
        backend.tolerate_shortages(Arc::new(|_, _| false));
        let store = varve_mvcc::store::Store::open(backend, manual_options()).unwrap();
        put(&store, "key", "old");
        compact(&store, put(&store, "key", "new"));
        engine.is_full.store(stalls, Ordering::SeqCst);
        while store.step_compaction().unwrap_or(false) {}
        assert_eq!(store.compaction_hashes().is_empty(), stalls);
        engine.is_full.store(false, Ordering::SeqCst);
        finish_compaction(&store);
        store.compaction_hashes()
    };
    assert_eq!(hashes(true), hashes(false));
}

#[test]
fn writes_continue_without_descriptors_and_the_log_returns_afterwards() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    db.put("before", "").unwrap();
    fixture.descriptors.set_exhausted(true);
    // These fill more than the segments that are open.
    for n in 0..10 {
        db.put([n], vec![n; 500_000]).unwrap();
    }
    assert_eq!(fixture.crashed().open().len().unwrap(), 11);

    fixture.descriptors.set_exhausted(false);
    let syncs = (0..100).map(|_| {
        let before = fixture.disk.counts().file_syncs;
        db.put("after", "").unwrap();
        fixture.disk.counts().file_syncs - before
    });
    assert_eq!(syncs.min(), Some(1));
    assert_eq!(fixture.crashed().open().revision(), db.revision());
}

#[test]
fn a_read_only_database_is_backed_up_with_its_log() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        (0..20).for_each(|n| _ = db.put([n], "").unwrap());
        let crashed = fixture.crashed();
        let reader = crashed.options().read_only(true).open(PATH).unwrap();
        reader.backup("/copy").unwrap();
        assert_eq!(
            crashed
                .crashed()
                .options()
                .open("/copy")
                .unwrap()
                .len()
                .unwrap(),
            20
        );
    }
}

/// Writes incompressible values until the disk is full. Returns the number of acknowledged keys.
fn fill(db: &Db) -> u32 {
    let (mut rng, mut value) = (Rng::with_seed(0), [0; 1000]);
    let mut put = |n: u32| {
        rng.fill(&mut value);
        db.transaction(|tx| (n..n + 20).try_for_each(|key| tx.put(key.to_be_bytes(), value)))
    };
    let (keys, error) = (0..)
        .step_by(20)
        .find_map(|n| Some((n, put(n).err()?)))
        .unwrap();
    assert!(error.is_shortage(), "{error}");
    keys
}

#[test]
fn a_full_btree_database_opens_and_can_be_emptied() {
    fill_and_empty(EngineKind::Btree);
}

#[test]
fn a_full_lsm_database_opens_and_can_be_emptied() {
    fill_and_empty(EngineKind::Lsm);
}

fn fill_and_empty(engine: EngineKind) {
    for durability in [Durability::Immediate, Durability::Batch] {
        let fixture = Fixture::new(engine);
        let open = || fixture.options().durability(durability).open(PATH).unwrap();
        let db = open();
        fixture.disk.limit_space(Some(5 << 20));
        let keys = fill(&db);
        assert!(keys > 1500, "{engine}: {keys}");
        db.close().unwrap();
        fixture.disk.limit_space(Some(fixture.disk.used_bytes()));

        let db = open();
        assert_eq!(db.len().unwrap(), keys as usize, "{engine}");
        // An LSM backup needs almost no space, because it links the files.
        if engine == EngineKind::Btree {
            assert!(db.backup("/data/copy").unwrap_err().is_shortage());
        }
        // The compaction rewrites every page.
        db.retain(|key, _| key[3] % 4 == 0).unwrap();
        db.delete(0_u32.to_be_bytes()).unwrap();
        db.compact(db.revision()).unwrap();
        db.reclaim().unwrap();
        db.put("large", vec![7; 500_000]).unwrap();
        db.flush().unwrap();
        let recovered = fixture.crashed().open();
        assert_eq!(recovered.len().unwrap(), keys as usize / 4, "{engine}");
        recovered.verify().unwrap();
    }
}

#[test]
fn a_log_that_does_not_fit_into_the_tree_is_readable_until_it_does() {
    let source = Fixture::new(EngineKind::Btree);
    let db = source.open();
    // The tree lacks these writes, because its commits are blocked.
    let gate = Arc::new(parking_lot::RwLock::new(()));
    let (closed, hook) = (gate.write(), Arc::clone(&gate));
    source
        .disk
        .slow_down(varve_vfs::Latency::default(), move |_| {
            if std::thread::current().name() == Some("backend-commit") {
                drop(hook.read());
            }
        });
    (0..20).for_each(|n| _ = db.put([n], [7; 10_000]).unwrap());
    let fixture = source.crashed();
    drop(closed);

    fixture.disk.limit_space(Some(0));
    for _ in 0..2 {
        let db = fixture.open();
        assert_eq!(db.len().unwrap(), 20);
        assert!(db.put("rejected", "").unwrap_err().is_shortage());
        assert!(db.close().unwrap_err().is_shortage());
    }
    let db = fixture.open();
    fixture.disk.limit_space(None);
    assert_eq!(db.put("after", "").unwrap(), 22);
    assert_eq!(fixture.crashed().open().len().unwrap(), 21);
}

#[test]
fn the_reserve_shrinks_after_a_large_transaction() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    db.put("large", vec![7; 4 << 20]).unwrap();
    let reserve = Path::new(PATH).join("db.reserve");
    wait_for("the reserve to shrink", || {
        (fixture.disk.metadata(&reserve).unwrap().len_bytes < 1 << 20).then_some(())
    });
}

#[test]
fn an_expiry_that_exceeds_the_reserve_proceeds_in_parts() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    let ttl = Duration::from_secs(1);
    db.transaction(|tx| {
        (0..10_000_u32).try_for_each(|n| tx.put_with_ttl(n.to_be_bytes(), "", ttl))
    })
    .unwrap();
    drop(db);
    let db = fixture.open();
    fixture.disk.limit_space(Some(fixture.disk.used_bytes()));
    fixture.clock.advance_ms(1000);
    let mut rounds = 0;
    while let Err(error) = db.run_maintenance() {
        rounds += 1;
        assert!(error.is_shortage() && rounds < 10, "{error}");
        db.compact(db.revision()).unwrap();
        db.reclaim().unwrap();
    }
    assert!(db.revision() > 3);
    assert_eq!(db.snapshot_at(db.revision()).unwrap().range(..).count(), 0);
}

#[test]
fn another_threads_flush_does_not_hide_a_rejected_batch() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    fixture.disk.limit_space(Some(fixture.disk.used_bytes()));
    for _ in 0..3 {
        drop(db.write_async(batch_of("large", vec![7; 1 << 20])));
    }
    std::thread::scope(|scope| {
        scope.spawn(|| {
            assert!(db.flush().unwrap_err().is_shortage());
            db.flush().unwrap();
        });
    });
    assert!(db.flush().unwrap_err().is_shortage());
    db.flush().unwrap();
}

#[test]
fn reclaiming_ends_a_stall() {
    for is_automatic in [false, true] {
        let engine = Arc::new(FullEngine::default());
        let db = Db::options().open_engine(engine.clone()).unwrap();
        engine.is_full.store(true, Ordering::SeqCst);
        assert!(db.put("in-flight", "").unwrap_err().is_shortage());
        engine.has_free_pages.store(true, Ordering::SeqCst);
        if !is_automatic {
            db.reclaim().unwrap();
        }
        wait_for("the stalled write", || db.get("in-flight").unwrap());
    }
}

#[test]
fn keys_expire_during_automatic_reclaiming() {
    let (engine, clock) = (
        Arc::new(FullEngine::default()),
        Arc::new(ManualClock::new()),
    );
    let options = Db::options().clock(clock.clone());
    engine.has_free_pages.store(true, Ordering::SeqCst);
    let db;
    let _gate = engine.reclaim_gate.lock();
    db = options.open_engine(engine.clone()).unwrap();
    db.put_with_ttl("session", "", Duration::from_millis(10))
        .unwrap();
    let mut watcher = db.watch("session").unwrap();
    wait_for("reclaiming to start", || {
        (engine.reclaims.load(Ordering::SeqCst) > 0).then_some(())
    });
    clock.advance_ms(10);
    assert!(
        watcher
            .next_timeout(varve_testkit::TIMEOUT)
            .unwrap()
            .is_some()
    );
}

/// Tombstones are as large as rows with long keys, and large values grow the database faster than its margin.
#[test]
fn a_full_database_can_be_emptied_whatever_its_rows() {
    let shapes = [(500, 0, 2 << 20), (16, 100_000, 6 << 20)];
    for (engine, (key_len, value_len, disk)) in
        ENGINES.into_iter().flat_map(|e| shapes.map(|s| (e, s)))
    {
        let (fixture, rng) = (Fixture::new(engine), &mut Rng::with_seed(0));
        let db = fixture
            .options()
            .durability(Durability::Batch)
            .open(PATH)
            .unwrap();
        fixture.disk.limit_space(Some(disk));
        let mut random =
            |len| -> Vec<u8> { std::iter::repeat_with(|| rng.u8(..)).take(len).collect() };
        while db.put(random(key_len), random(value_len)).is_ok() {}
        db.flush().unwrap();
        fixture.disk.limit_space(Some(fixture.disk.used_bytes()));

        let keys: Vec<_> = db.range(..).unwrap().keys().collect();
        // It keeps the first compaction from freeing anything.
        let mut snapshot = Some(db.snapshot().unwrap());
        for keys in keys.chunks(14) {
            let delete = || {
                let mut batch = WriteBatch::new();
                for key in keys {
                    batch.delete(key);
                }
                db.write(batch)
            };
            if delete().is_err() {
                drop(db.compact(db.revision()).and_then(|()| db.reclaim()));
                drop(snapshot.take());
                db.reclaim().unwrap();
                delete().unwrap();
            }
        }
        drop(snapshot);
        db.compact(db.revision()).unwrap();
        db.reclaim().unwrap();
        db.put("large", random(200_000)).unwrap();
        db.verify().unwrap();
    }
}

#[test]
fn overwrites_continue_on_a_full_disk_after_reclaiming() {
    for engine in ENGINES {
        let (fixture, rng) = (Fixture::new(engine), &mut Rng::with_seed(0));
        let db = fixture
            .options()
            .durability(Durability::Batch)
            .open(PATH)
            .unwrap();
        fixture.disk.limit_space(Some(8 << 20));
        let mut value = [0; 10_000];
        for n in 0..1000_u32 {
            rng.fill(&mut value);
            let put = || db.put((n % 250).to_be_bytes(), value);
            if put().is_err() {
                db.compact(db.revision()).unwrap();
                db.reclaim().unwrap();
                put().unwrap();
            }
        }
    }
}

#[test]
fn the_error_of_a_full_cache_names_the_calls_that_free_it() {
    for (engine, len) in ENGINES
        .into_iter()
        .flat_map(|engine| [(engine, 40), (engine, 4000)])
    {
        let (fixture, mut rng) = (Fixture::new(engine), Rng::with_seed(0));
        let db = fixture.options().retain_revisions(1000).open(PATH).unwrap();
        fixture.disk.limit_space(Some(3 << 20));
        let mut put = || {
            fixture.clock.advance_ms(1);
            db.transaction(|tx| {
                (0..8000 / len).try_for_each(|_| {
                    let mut value = vec![0; len];
                    rng.fill(&mut value);
                    tx.put_with_ttl(&value[..16], &value, Duration::from_hours(1))
                })
            })
        };
        while put().is_ok() {}
        fixture.clock.advance_ms(7_200_000);
        let error = std::iter::repeat_with(&mut put)
            .find_map(Result::err)
            .unwrap();
        assert!(error.is_shortage());
        let text = error.to_string();
        assert!(
            text.contains("`db.compact(db.revision())` followed by `db.reclaim()`"),
            "{text}"
        );
        assert_eq!(format!("{:#}", anyhow::Error::from(error)), text);
        assert_eq!(db.oldest_revision().unwrap(), 1);

        // The tombstones of many small values do not fit at once.
        let mut rounds = 0;
        while !(0..20).all(|_| put().is_ok()) {
            db.compact(db.revision()).unwrap();
            db.reclaim().unwrap();
            rounds += 1;
            assert!(
                rounds <= if len == 40 { 10 } else { 1 },
                "{engine}, {len} bytes"
            );
        }
    }
}
