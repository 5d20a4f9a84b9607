//! The log in front of the B+tree, and group commit.

use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Barrier};
use std::task::{Context, Poll, Wake, Waker};

use fastrand::Rng;
use varve_mvcc::{Db, Durability, EngineKind, Error, WriteBatch};
use varve_vfs::{CrashRule, Fault, Fs as _, OpenOptions};

use super::any_log::try_log;
use super::support::{ENGINES, Fixture, PATH};

fn after_crash(fixture: &Fixture, rule: CrashRule, seed: u64) -> Db {
    let disk = fixture.disk.crash_image(rule, seed);
    Db::options().file_system(disk.shared()).open(PATH).unwrap()
}

#[test]
fn a_durable_put_needs_one_sync() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    // The tree also commits now and then, however long this takes.
    let syncs = (0..200_u8).map(|n| {
        let before = fixture.disk.counts().file_syncs;
        db.put([n], "").unwrap();
        fixture.disk.counts().file_syncs - before
    });
    assert_eq!(syncs.min(), Some(1));
}

#[test]
fn the_log_stays_small_and_a_clean_close_removes_it() {
    let fixture = Fixture::new(EngineKind::Btree);
    let (db, log) = (fixture.open(), Path::new(PATH).join("db.wal"));
    for n in 0..200_u8 {
        db.put([n], vec![n; 100_000]).unwrap();
        if n % 10 == 0 {
            db.flush().unwrap();
        }
    }
    assert!(fixture.disk.read_dir(&log).unwrap().len() <= 4);
    assert_eq!(
        after_crash(&fixture, CrashRule::LoseUnsynced, 0)
            .len()
            .unwrap(),
        200
    );
    db.close().unwrap();
    assert!(!fixture.disk.exists(&log).unwrap());
}

#[test]
fn a_log_that_continues_a_newer_database_is_rejected() {
    let (old, new) = (
        Fixture::new(EngineKind::Btree),
        Fixture::new(EngineKind::Btree),
    );
    old.open().put("a", "1").unwrap();
    for value in ["1", "2", "3"] {
        new.open().put("a", value).unwrap();
    }
    let db = new.open();
    db.put("a", "4").unwrap();
    let (crashed, log) = (
        new.disk.crash_image(CrashRule::LoseUnsynced, 0),
        Path::new(PATH).join("db.wal"),
    );
    varve_vfs::durable::create_dir_all(&old.disk, &log, 0o700).unwrap();
    for name in crashed.read_dir(&log).unwrap() {
        let path = log.join(name);
        let mut bytes =
            vec![0; usize::try_from(crashed.metadata(&path).unwrap().len_bytes).unwrap()];
        let file = crashed.open(&path, OpenOptions::read_only()).unwrap();
        file.read_exact_at(&mut bytes, 0).unwrap();
        let copy = old.disk.open(&path, OpenOptions::create_new()).unwrap();
        copy.write_all_at(&bytes, 0).unwrap();
    }
    let error = Db::options()
        .file_system(old.disk.shared())
        .open(PATH)
        .unwrap_err();
    assert!(error.is_corruption(), "{error}");
    assert!(
        error.to_string().contains("the log starts at revision 5"),
        "{error}"
    );
}

#[test]
fn an_emptied_segment_is_not_taken_for_a_torn_one() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    db.put("a", "1").unwrap();
    let disk = fixture.disk.crash_image(CrashRule::LoseUnsynced, 0);
    let open = || Db::options().file_system(disk.shared()).open(PATH);
    let path = Path::new(PATH).join("db.wal/0000000000000000-0000000000000000.wal");
    let file = disk.open(&path, OpenOptions::read_write()).unwrap();
    file.write_all_at(&[0; 512], 0).unwrap();
    assert!(open().unwrap_err().is_corruption());
    file.set_len(0).unwrap();
    assert!(open().unwrap_err().is_corruption());
    // A crash during the log's creation leaves it without a segment.
    drop(file);
    disk.remove_file(&path).unwrap();
    open().unwrap();
}

#[test]
fn a_log_is_not_applied_to_a_tree_that_was_written_without_it() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    db.put("a", "logged").unwrap();
    db.put("b", "logged").unwrap();
    let disk = fixture.disk.crash_image(CrashRule::LoseUnsynced, 0);
    let open = || Db::options().file_system(disk.shared()).open("/other");
    open().unwrap().put("z", "other").unwrap();
    let log = Path::new(PATH).join("db.wal");
    disk.rename(&log, "/other/db.wal".as_ref()).unwrap();
    let error = open().unwrap_err().to_string();
    assert!(error.contains("different writes at revision 2"), "{error}");
}

/// A sector of zeros makes a corrupt record look torn.
#[test]
fn a_corrupt_record_before_synced_ones_is_not_taken_for_a_torn_one() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    db.put("padded", [&b"NEEDLE"[..], &[0; 1100]].concat())
        .unwrap();
    for n in 0..3_u8 {
        db.put([n], "").unwrap();
    }
    let disk = fixture.disk.crash_image(CrashRule::LoseUnsynced, 0);
    let path = Path::new(PATH).join("db.wal/0000000000000000-0000000000000000.wal");
    let (file, mut head) = (
        disk.open(&path, OpenOptions::read_write()).unwrap(),
        [0; 512],
    );
    file.read_exact_at(&mut head, 0).unwrap();
    let at = head
        .windows(6)
        .position(|bytes| bytes == b"NEEDLE")
        .unwrap();
    file.write_all_at(b"O", at as u64).unwrap();
    let error = Db::options()
        .file_system(disk.shared())
        .open(PATH)
        .unwrap_err();
    assert!(error.is_corruption(), "{error}");
}

#[test]
fn an_awaited_batch_does_not_wait_for_its_own_threads_transaction() {
    let db = Db::in_memory().unwrap();
    let batch = || {
        let mut batch = WriteBatch::new();
        batch.put("key", "").unwrap();
        batch
    };
    let _tx = db.begin().unwrap();
    let commit = std::pin::pin!(db.write_async(batch()));
    let result = commit.poll(&mut Context::from_waker(Waker::noop()));
    assert!(matches!(result, Poll::Ready(Err(Error::TransactionOpen))));

    let queued = Barrier::new(2);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            drop(db.write_async(batch()));
            queued.wait();
            db.close().unwrap();
        });
        queued.wait();
        db.close().unwrap();
    });
}

#[test]
fn an_lsm_database_without_its_manifest_is_not_replaced_by_a_new_one() {
    let fixture = Fixture::new(EngineKind::Lsm);
    fixture.open().put("key", "").unwrap();
    fixture
        .disk
        .remove_file(&Path::new(PATH).join("manifest"))
        .unwrap();
    let error = Db::options()
        .file_system(fixture.disk.shared())
        .open(PATH)
        .unwrap_err();
    assert!(error.to_string().contains("no `manifest`"), "{error}");
}

/// Each transaction increments a counter, so the counter and the revision must agree after any crash.
#[test]
fn concurrent_commits_of_all_kinds_survive_a_crash() {
    for (engine, seed) in ENGINES
        .into_iter()
        .flat_map(|engine| (0..40).map(move |seed| (engine, seed)))
    {
        let fixture = Fixture::new(engine);
        let (db, durable) = (fixture.open(), AtomicI64::new(1));
        let fault = if seed % 4 == 0 {
            Fault::Eio
        } else {
            Fault::Crash
        };
        fixture
            .disk
            .fail_at(fixture.disk.op_count() + seed * 5, fault);
        let write = |thread: u64| -> Result<(), Error> {
            let mut rng = Rng::with_seed(seed * 4 + thread);
            for _ in 0..25 {
                let (mut tx, is_durable) = (db.begin()?, rng.u8(..5) > 0);
                tx.set_durability(if is_durable {
                    Durability::Immediate
                } else {
                    Durability::Batch
                });
                let count = tx.get("count")?.map_or(0, |count| count.len());
                tx.put("count", vec![0; count + 1])?;
                // Too large for the log, large enough to fill its segments, or small.
                tx.put(
                    "padding",
                    vec![1; [1_100_000, 500_000, 10][rng.usize(..40).min(8) / 4]],
                )?;
                let revision = tx.commit()?;
                durable.fetch_max(if is_durable { revision } else { 0 }, Ordering::Relaxed);
            }
            Ok(())
        };
        std::thread::scope(|scope| {
            (0..4).for_each(|thread| drop(scope.spawn(move || write(thread))));
        });
        let rule = CrashRule::ALL[usize::try_from(seed / 4 % 4).unwrap()];
        let db = after_crash(&fixture, rule, seed);
        let count = db.get("count").unwrap().map_or(0, |count| count.len());
        assert!(
            db.revision() >= durable.into_inner(),
            "{engine}, seed {seed}"
        );
        assert_eq!(
            i64::try_from(count).unwrap() + 1,
            db.revision(),
            "{engine}, seed {seed}"
        );
    }
}

#[test]
fn a_transaction_reads_a_pending_commit_and_its_rollback_waits_for_it() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        let (has_begun, resume) = fixture.stall_disk();
        let has_read = Barrier::new(2);
        std::thread::scope(|scope| {
            scope.spawn(|| db.put("key", "pending").unwrap());
            has_begun.recv().unwrap();
            scope.spawn(|| {
                let tx = db.begin().unwrap();
                let read = tx.get("key").unwrap();
                has_read.wait();
                tx.rollback();
                assert_eq!(read.unwrap(), "pending");
                assert_eq!(db.get("key").unwrap().unwrap(), "pending");
            });
            has_read.wait();
            // The write lock is free again while the rollback waits.
            drop(db.begin().unwrap());
            assert_eq!(db.get("key").unwrap(), None);
            drop(resume);
        });
    }
}

#[test]
fn a_failed_comparison_does_not_reveal_a_commit_that_then_fails() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        db.put("first", "").unwrap();
        db.flush().unwrap();
        let (has_begun, resume) = fixture.stall_disk();
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| db.put("owner", "ada"));
            has_begun.recv().unwrap();
            fixture.disk.fail_at(fixture.disk.op_count(), Fault::Crash);
            let loser = scope.spawn(|| db.put_if_absent("owner", "bob"));
            drop(resume);
            let (written, lost) = (writer.join().unwrap(), loser.join().unwrap());
            assert_eq!(lost.ok(), written.ok().map(|_| false), "{engine}");
        });
    }
}

struct Unpark(std::thread::Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

fn block_on<T>(future: impl Future<Output = T> + Send) -> T {
    let (mut future, waker) = (
        std::pin::pin!(future),
        Waker::from(Arc::new(Unpark(std::thread::current()))),
    );
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => std::thread::park(),
        }
    }
}

fn batch(key: u8) -> WriteBatch {
    let mut batch = WriteBatch::new();
    batch.put([key], "").unwrap();
    batch.delete([key.wrapping_sub(1)]);
    batch
}

#[test]
fn awaited_batches_commit_in_order_and_share_syncs() {
    for engine in ENGINES {
        let fixture = Fixture::new(engine);
        let db = fixture.open();
        let tx = db.begin().unwrap();
        let submit = || (0..100).map(|key| db.write_async(batch(key))).collect();
        let commits: Vec<_> = std::thread::scope(|scope| scope.spawn(submit).join().unwrap());
        let before = fixture.disk.counts().file_syncs;
        drop(tx);
        let revisions: Vec<_> = commits
            .into_iter()
            .map(|commit| block_on(commit).unwrap())
            .collect();
        assert!(fixture.disk.counts().file_syncs - before < 30, "{engine}");
        assert_eq!(revisions, (2..102).collect::<Vec<_>>());
        let recovered = after_crash(&fixture, CrashRule::LoseUnsynced, 0);
        assert_eq!(
            recovered.range(..).unwrap().keys().collect::<Vec<_>>(),
            [&[99][..]]
        );
    }
}

#[test]
fn closing_commits_queued_batches_and_rejects_later_ones() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    drop(db.write_async(batch(1)));
    db.close().unwrap();
    assert!(matches!(
        block_on(db.write_async(batch(2))),
        Err(Error::Closed)
    ));

    let db = fixture.open();
    assert!(db.contains_key([1]).unwrap());
    let _tx = db.begin().unwrap();
    let blocked =
        std::thread::scope(|scope| scope.spawn(|| db.write_async(batch(3))).join().unwrap());
    db.close().unwrap();
    assert!(matches!(block_on(blocked), Err(Error::Closed)));
}

struct PanicOnWake;

impl Wake for PanicOnWake {
    fn wake(self: Arc<Self>) {
        panic!("injected");
    }
}

#[test]
fn async_writes_complete_after_a_waker_panics() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    // The open transaction keeps the first write pending until its waker is registered.
    let transaction = db.begin().unwrap();
    let submit = || db.write_async(batch(1));
    let mut first = std::pin::pin!(std::thread::scope(|scope| scope
        .spawn(submit)
        .join()
        .unwrap()));
    let panics = Arc::new(PanicOnWake);
    let waker = Waker::from(Arc::clone(&panics));
    assert!(
        first
            .as_mut()
            .poll(&mut Context::from_waker(&waker))
            .is_pending()
    );
    drop((waker, transaction));
    varve_testkit::wait_for("the waker to run", || {
        (Arc::strong_count(&panics) == 1).then_some(())
    });

    let second = std::pin::pin!(db.write_async(batch(2)));
    db.close().unwrap();
    let result = second.poll(&mut Context::from_waker(Waker::noop()));
    assert!(matches!(result, Poll::Ready(Ok(3))), "{result:?}");
}

/// Closes the database from the writer thread, once another thread has begun to close it.
struct CloseOnWake {
    db: Db,
    woken: Barrier,
}

impl Wake for CloseOnWake {
    fn wake(self: Arc<Self>) {
        drop(self.db.write_async(batch(5)));
        self.woken.wait();
        // This thread is busy, so a batch completes only by being rejected.
        let mut context = Context::from_waker(Waker::noop());
        while std::pin::pin!(self.db.write_async(WriteBatch::new()))
            .poll(&mut context)
            .is_pending()
        {
            std::thread::yield_now();
        }
        self.db.close().unwrap();
    }
}

#[test]
fn a_waker_can_close_the_database_during_another_close() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    let closer = Arc::new(CloseOnWake {
        db: db.clone(),
        woken: Barrier::new(2),
    });
    let tx = db.begin().unwrap();
    let commit =
        std::thread::scope(|scope| scope.spawn(|| db.write_async(batch(1))).join().unwrap());
    let waker = Waker::from(Arc::clone(&closer));
    assert!(
        std::pin::pin!(commit)
            .poll(&mut Context::from_waker(&waker))
            .is_pending()
    );
    drop(tx);
    closer.woken.wait();
    db.close().unwrap();
    assert_eq!(fixture.open().len().unwrap(), 2);
}

/// Flips a bit at each offset of the file in turn, after a crash.
fn assert_flips_lose_nothing(fixture: &Fixture, file: &str, offsets: fn(&[u8]) -> Vec<usize>) {
    let db = fixture.open();
    db.put("small", "").unwrap();
    // This one bypasses the log.
    db.put("large", vec![0; 2 << 20]).unwrap();
    for n in 0..20_u8 {
        db.put([n], "").unwrap();
    }
    let crashed = fixture.disk.crash_image(CrashRule::LoseUnsynced, 0);
    let path = Path::new(PATH).join(file);
    let bytes = crashed.read(&path).unwrap();
    let offsets = offsets(&bytes);
    assert!(offsets.len() >= 2);
    for at in offsets {
        let disk = crashed.crash_image(CrashRule::KeepAll, 0);
        let file = disk.open(&path, OpenOptions::read_write()).unwrap();
        file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
        drop(file);
        match Db::options().file_system(disk.shared()).open(PATH) {
            Ok(db) => assert_eq!(db.len().unwrap(), 22, "{at}"),
            Err(error) => assert!(error.is_corruption(), "{at}: {error}"),
        }
    }
}

#[test]
fn a_flipped_record_type_does_not_drop_later_commits() {
    let segment = "db.wal/0000000000000000-0000000000000000.wal";
    assert_flips_lose_nothing(&Fixture::new(EngineKind::Btree), segment, |bytes| {
        // An entry's frame is an 8-byte length, and then a record that begins with its type.
        let frames = (0..bytes.len() - 8).step_by(8);
        let entries = frames.filter(|at| bytes[*at..].starts_with(&[0x08, 2, 0x10]));
        entries.map(|at| at + 1).collect()
    });
}

#[test]
fn a_corrupt_meta_page_does_not_drop_later_commits() {
    // The root page number in both meta pages.
    assert_flips_lose_nothing(&Fixture::new(EngineKind::Btree), "db", |_| {
        vec![32, 4096 + 32]
    });
}

#[test]
fn malformed_entries_are_rejected_without_a_loss() {
    use prost::Message as _;
    use varve_proto::etcdserverpb::request_op::Request;
    use varve_proto::etcdserverpb::{InternalRaftRequest, PutRequest, RequestOp, TxnRequest};

    let put = |key: &'static str, lease| RequestOp {
        request: Some(Request::RequestPut(PutRequest {
            key: key.into(),
            lease,
            ..PutRequest::default()
        })),
    };
    let entry = |revision, success| {
        let request = InternalRaftRequest {
            txn: Some(TxnRequest {
                success,
                ..TxnRequest::default()
            }),
            ..InternalRaftRequest::default()
        };
        let payload = request.encode_to_vec();
        [
            vec![revision, u8::try_from(payload.len()).unwrap()],
            payload,
        ]
        .concat()
    };
    let valid = [
        entry(3, vec![put("a", 0), put("b", 0)]),
        entry(4, vec![put("key", 0)]),
    ]
    .concat();
    assert!(try_log(&valid));
    for invalid in [put("", 0), put("b", 7)] {
        assert!(!try_log(&entry(3, vec![put("a", 0), invalid])));
    }
    let mut rng = Rng::with_seed(1);
    for _ in 0..200 {
        let mut mutated = valid.clone();
        mutated[rng.usize(..valid.len())] = rng.u8(..);
        try_log(&mutated);
    }
}
