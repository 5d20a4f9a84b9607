//! A page of the database goes bad under a running store. Whoever meets it gets an error, the store has
//! failed and its owner is told, and what does not need the page goes on.
//!
//! The pages are those of a file on a simulated disk; damage is the type of a leaf page, one byte.
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use varve_backend::{Backend, BackendOptions, Error as BackendError};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::store::{RangeOptions, Store, WatchItem, WatchLimits};
use varve_mvcc::{Error, Result, WatchOptions};
use varve_vfs::{DynFs, OpenOptions, SimFs};

use crate::support::{compact, event, manual_options, owned, put, stream};

const DB: &str = "/db";
const PAGE: usize = 512;
const KEYS: i64 = 200;

struct Bed {
    store: Store,
    fs: DynFs,
    /// What the store's owner heard.
    told: Arc<Mutex<Vec<String>>>,
}

impl Bed {
    /// `k2` to `k200` at the revisions of their names, on disk.
    fn new() -> Self {
        let fs = SimFs::new().shared();
        let engine = BtreeOptions {
            page_size: 512,
            ..BtreeOptions::default()
        };
        let engine = BtreeEngine::open_unverified(fs.clone(), DB, engine).unwrap();
        let told = Arc::new(Mutex::new(Vec::new()));
        let ear = Arc::clone(&told);
        let backend = BackendOptions {
            on_failure: Some(Arc::new(move |e: &BackendError| {
                ear.lock().push(e.to_string());
            })),
            ..BackendOptions::manual()
        };
        let mut options = manual_options();
        options.watch = WatchLimits {
            catch_up_revisions: 10,
            recent_bytes: 0,
            ..WatchLimits::default()
        };
        let backend = Backend::open(Arc::new(engine), backend).unwrap();
        let store = Store::open(backend, options).unwrap();
        for revision in 2..=KEYS {
            put(&store, &format!("k{revision}"), &value(revision));
        }
        store.backend().force_commit().unwrap();
        Self { store, fs, told }
    }

    /// The page that holds the row of a revision is no leaf any more. Returns where its type stands.
    fn damage(&self, revision: i64) -> usize {
        let file = self.fs.read(Path::new(DB)).unwrap();
        let needle = value(revision);
        let found = file
            .windows(needle.len())
            .position(|bytes| bytes == needle.as_bytes())
            .unwrap();
        let at = found / PAGE * PAGE + 8;
        let file = self.fs.open(Path::new(DB), OpenOptions::create()).unwrap();
        file.write_all_at(&[0x40], at as u64).unwrap();
        at
    }
}

fn value(revision: i64) -> String {
    format!("the value of revision {revision:04}")
}

type Way = (&'static str, fn(&Store) -> Result<()>);

const WAYS: [Way; 10] = [
    ("get", |s| {
        s.read().range(&RangeOptions::key("k100")).map(drop)
    }),
    ("list", |s| {
        s.read().range(&RangeOptions::prefix("k")).map(drop)
    }),
    ("a transaction's read", |s| {
        s.write().range(&RangeOptions::key("k100")).map(drop)
    }),
    ("compaction", |s| {
        compact(s, KEYS);
        while s.step_compaction()? {}
        Ok(())
    }),
    ("hash of the keys", |s| s.hash_kv(0).map(drop)),
    ("hash of everything", |s| s.hash().map(drop)),
    ("export", |s| {
        let mut image = s.export()?.image;
        while image.read(&mut [0; 1000])? > 0 {}
        Ok(())
    }),
    ("reclaim", |s| {
        // A page that nobody moves or reads is no reason to fail; the next read of it is.
        s.backend().reclaim()?;
        s.read().range(&RangeOptions::key("k100")).map(drop)
    }),
    ("a write to the page", |s| {
        let mut txn = s.write();
        let row = varve_mvcc::store::RowKey::put(varve_mvcc::Revision::new(100, 0));
        txn.delete_raw(varve_mvcc::schema::KEY, row.encode());
        txn.end_durable().map(drop)
    }),
    ("watch", |s| {
        let stream = stream(s);
        stream.watch(watch(0, 100)).unwrap();
        while s.step_watchers() {}
        match &stream.drain(usize::MAX)[..] {
            [WatchItem::Failed { id: 0 }] => Err(Error::Backend(s.failure().unwrap())),
            [WatchItem::Events { .. }, ..] => Ok(()),
            other => panic!("{other:?}"),
        }
    }),
];

fn watch(id: i64, start_revision: i64) -> WatchOptions {
    WatchOptions {
        id: Some(id),
        key: owned("k"),
        end: owned("l"),
        start_revision,
        ..WatchOptions::default()
    }
}

#[test]
fn whoever_meets_a_damaged_page_fails_the_store_which_names_file_and_place() {
    for (name, meet) in WAYS {
        meet(&Bed::new().store).unwrap_or_else(|e| panic!("{name} of a sound store: {e}"));
        let bed = Bed::new();
        let at = bed.damage(100);
        let error = meet(&bed.store).unwrap_err();
        assert!(error.is_corruption(), "{name}: {error}");
        let told = bed.told.lock().clone();
        assert_eq!(told.len(), 1, "{name}: {told:?}");
        let place = format!("{DB}: page type at offset {at}");
        assert!(told[0].starts_with(&place), "{name}: {}", told[0]);
        assert_eq!(bed.store.failure().unwrap().to_string(), told[0], "{name}");
        assert!(bed.store.backend().force_commit().is_err(), "{name}");
    }
}

#[test]
fn a_watch_that_cannot_be_served_is_told_and_the_others_go_on() {
    let bed = Bed::new();
    bed.damage(100);
    let (lost, others) = (stream(&bed.store), stream(&bed.store));
    lost.watch(watch(0, 100)).unwrap();
    others.watch(watch(1, 150)).unwrap();
    others.watch(watch(2, 0)).unwrap();
    while bed.store.step_watchers() {}
    assert_eq!(lost.drain(usize::MAX), [WatchItem::Failed { id: 0 }]);
    assert_eq!(lost.is_synced(0), None);
    assert_eq!(
        told(&others.drain(usize::MAX), 1),
        (150..=KEYS).collect::<Vec<_>>()
    );
    assert_eq!([1, 2].map(|id| others.is_synced(id)), [Some(true); 2]);
    let rejected = bed.store.write().put("k".into(), "".into(), 0);
    assert!(rejected.unwrap_err().is_corruption());
}

/// Revisions of the events of one watcher.
fn told(items: &[WatchItem], watcher: i64) -> Vec<i64> {
    let events = items.iter().filter_map(|item| match item {
        WatchItem::Events { id, events, .. } if *id == watcher => Some(events),
        _ => None,
    });
    let revision = |bytes: &Bytes| event(bytes).kv.unwrap().mod_revision;
    events.flatten().map(revision).collect()
}

#[test]
fn who_waits_for_a_compaction_that_cannot_end_learns_that() {
    let bed = Bed::new();
    bed.damage(100);
    let (done, waiting) = std::sync::mpsc::channel();
    let callback = move |revision| done.send(revision).unwrap();
    bed.store.on_compaction_done(KEYS, Box::new(callback));
    compact(&bed.store, KEYS);
    while let Ok(true) = bed.store.step_compaction() {}
    assert!(waiting.recv().is_err(), "nobody is left to call");
    assert!(!bed.store.compaction_done(KEYS));
}

/// The format is right and the content is not: only this crate can tell.
#[test]
fn a_row_that_is_missing_fails_the_store() {
    let bed = Bed::new();
    let mut guard = bed.store.backend().begin();
    let row = varve_mvcc::store::RowKey::put(varve_mvcc::Revision::new(100, 0));
    guard.delete(varve_mvcc::schema::KEY, row.encode());
    guard.end();
    let options = RangeOptions::key("k100");
    let error = bed.store.read().range(&options).unwrap_err();
    assert!(matches!(error, Error::MissingRow { .. }), "{error}");
    let failure = bed.store.failure().unwrap();
    assert!(failure.is_corruption());
    assert!(
        failure.to_string().contains(&error.to_string()),
        "{failure}"
    );
    assert_eq!(bed.told.lock().len(), 1);
}
