use std::path::Path;

use varve_backend::{Batch, Stamp};
use varve_mvcc::schema;
use varve_vfs::{CrashRule, Fault, SimFs};

use super::super::EngineOptions;
use super::*;

const DIR: &str = "/snap";
const STAMP: [u8; 8] = [7; 8];

fn options() -> EngineOptions {
    let mut options = EngineOptions::default();
    options.lsm.background = false;
    // As a server has it: files that lie beside a database go with it.
    options.btree.sidecars = true;
    options
}

fn find(fs: &SimFs) -> Result<Database, StartError> {
    Database::find(&fs.shared(), Path::new(DIR), None, options())
}

/// A disk with a small database of the engine, and the hash of that.
fn disk(kind: EngineKind) -> (SimFs, u32) {
    let fs = SimFs::new();
    fs.shared().create_dir_all(Path::new(DIR), 0o700).unwrap();
    let database = Database::find(&fs.shared(), Path::new(DIR), Some(kind), options()).unwrap();
    let engine = database.open().unwrap();
    let mut batch = Batch::new();
    for bucket in schema::ALL_BUCKETS {
        batch.create_bucket(bucket);
    }
    for n in 0..40_u8 {
        batch.put(schema::KEY, vec![n; 17].into(), vec![n; 100].into());
        batch.put(schema::LEASE, vec![n; 8].into(), vec![n; 8].into());
    }
    batch.set_stamp(Stamp::from_array(STAMP));
    engine.commit(&batch).unwrap();
    let hash = hash_snapshot(&*engine.snapshot().unwrap()).unwrap();
    if kind == EngineKind::Btree {
        // Varve 0.2 left this file beside the database.
        let (hint, create) = (
            Path::new(DIR).join("db.hint"),
            varve_vfs::OpenOptions::create_new(),
        );
        fs.shared().open(&hint, create).unwrap();
    }
    drop(engine);
    fs.sync_everything();
    (fs, hash)
}

fn other(kind: EngineKind) -> EngineKind {
    match kind {
        EngineKind::Btree => EngineKind::Lsm,
        _ => EngineKind::Btree,
    }
}

fn assert_has_only(fs: &SimFs, kind: EngineKind, what: &str) {
    let mut names = fs.shared().read_dir(Path::new(DIR)).unwrap();
    names.sort();
    let expected: &[&str] = match kind {
        EngineKind::Btree => &["db", "db.sums"],
        _ => &["lsm"],
    };
    assert_eq!(names, expected, "{what}");
}

#[test]
fn a_conversion_keeps_every_pair_and_leaves_one_database() {
    for kind in [EngineKind::Btree, EngineKind::Lsm] {
        let (fs, hash) = disk(kind);
        let mut copied = 0;
        let mut observe = |step| {
            if let ConversionStep::Copying { bytes } = step {
                copied = bytes;
            }
        };
        let to = other(kind);
        let done = find(&fs).unwrap().convert(to, &mut observe).unwrap();
        assert_eq!((done.from, done.hash), (kind, hash));
        assert_eq!(copied, 40 * (117 + 16));

        let found = find(&fs).unwrap();
        assert_eq!(found.kind, to);
        let engine = found.open().unwrap();
        let snapshot = engine.snapshot().unwrap();
        assert_eq!(hash_snapshot(&*snapshot).unwrap(), hash);
        let buckets = snapshot.buckets().unwrap();
        assert_eq!(buckets.len(), schema::ALL_BUCKETS.len(), "{buckets:?}");
        assert_eq!(snapshot.stamp(), Some(Stamp::from_array(STAMP)));
        assert_has_only(&fs, to, "no crash");
    }
}

#[test]
fn a_crash_at_any_operation_leaves_one_whole_database() {
    for kind in [EngineKind::Btree, EngineKind::Lsm] {
        let to = other(kind);
        let (healthy, hash) = disk(kind);
        let before = healthy.op_count();
        find(&healthy).unwrap().convert(to, &mut |_| ()).unwrap();
        let operations = healthy.op_count() - before;
        assert!(operations > 20, "{operations} operations");
        let mut seen = [0, 0];
        for op in 0..operations {
            let (fs, _) = disk(kind);
            fs.fail_at(fs.op_count() + op, Fault::Crash);
            let _cut_off = find(&fs).and_then(|found| found.convert(to, &mut |_| ()));
            for rule in CrashRule::ALL {
                let what = format!("from {kind}, operation {op}, {rule:?}");
                let image = fs.crash_image(rule, op);
                let found = find(&image).unwrap_or_else(|e| panic!("{what}: {e}"));
                seen[usize::from(found.kind == to)] += 1;
                let engine = found.open().unwrap_or_else(|e| panic!("{what}: {e}"));
                let content = hash_snapshot(&*engine.snapshot().unwrap()).unwrap();
                assert_eq!(content, hash, "{what}");
                let stamp = engine.snapshot().unwrap().stamp();
                assert_eq!(stamp, Some(Stamp::from_array(STAMP)), "{what}");
                drop(engine);
                // Asked again, it is carried out, or what it left is removed.
                if found.kind == to {
                    found.remove_leftovers(&*found.open().unwrap()).unwrap();
                } else {
                    let again = found.convert(to, &mut |_| ());
                    assert_eq!(again.unwrap().hash, hash, "{what}");
                }
                assert_has_only(&image, to, &what);
            }
        }
        assert!(seen[0] > 20 && seen[1] > 0, "{seen:?}");
    }
}

#[test]
fn a_full_disk_keeps_the_old_database_and_its_space() {
    for kind in [EngineKind::Btree, EngineKind::Lsm] {
        let (fs, hash) = disk(kind);
        let used = fs.used_bytes();
        fs.limit_space(Some(used + 2000));
        let to = other(kind);
        let error = find(&fs).unwrap().convert(to, &mut |_| ()).unwrap_err();
        assert!(error.to_string().contains("space"), "{error}");
        assert!(fs.used_bytes() <= used + 1000, "{}", fs.used_bytes());
        fs.limit_space(None);
        let found = find(&fs).unwrap();
        assert_eq!(found.kind, kind);
        let engine = found.open().unwrap();
        assert_eq!(hash_snapshot(&*engine.snapshot().unwrap()).unwrap(), hash);
    }
}
