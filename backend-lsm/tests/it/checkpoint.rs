//! Copies that share files: crashes and failures at every operation, with hard links and without.
use std::path::Path;

use varve_backend::{Engine, ErrorKind};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::{CrashRule, Fault, Fs, SimFs};

use crate::common::{Content, KEY, content, open, revision, revisions, tiny};

const DB: &str = "/db";
const COPY: &str = "/copies/monday";

fn shown(db: &LsmEngine) -> Content {
    let report = db.check();
    assert!(report.is_sound(), "{:?}", report.errors);
    content(&*db.snapshot().unwrap()).unwrap()
}

/// A store of several files, with dead pairs and a commit that no manifest knows.
fn filled(fs: &SimFs) -> LsmEngine {
    let db = open(&fs.shared(), DB.as_ref(), tiny());
    (0..12).for_each(|n| db.commit(&revisions(n * 20, n * 20 + 20, 100)).unwrap());
    let mut batch = revisions(240, 250, 50);
    (0..100)
        .step_by(3)
        .for_each(|n| batch.delete(KEY, revision(n)));
    batch.put(KEY, revision(200), "overwritten".into());
    db.commit(&batch).unwrap();
    db
}

fn opened(fs: &SimFs, path: &str, options: &LsmOptions) -> Content {
    shown(&open(&fs.shared(), path.as_ref(), options.clone()))
}

#[test]
fn a_crash_at_any_operation_leaves_a_whole_copy_or_none() {
    for has_links in [true, false] {
        for op in 0.. {
            let fs = SimFs::for_seed(op);
            let db = filled(&fs);
            let want = shown(&db);
            if !has_links {
                fs.refuse_links();
            }
            fs.fail_at(fs.op_count() + op, Fault::Crash);
            let outcome = db.checkpoint(Path::new(COPY));
            for rule in CrashRule::ALL {
                let image = fs.crash_image(rule, op);
                let what = format!("links: {has_links}, operation {op}, {rule:?}");
                if image.exists(Path::new(COPY)).unwrap() {
                    assert_eq!(opened(&image, COPY, &tiny()), want, "{what}");
                } else {
                    assert!(outcome.is_err(), "{what}");
                }
                assert_eq!(opened(&image, DB, &tiny()), want, "{what}");
            }
            if let Ok(copy) = outcome {
                assert!(op > 10, "{op} operations");
                assert_eq!(copy.shared_bytes > 0, has_links);
                break;
            }
        }
    }
}

#[test]
fn a_copy_that_fails_is_no_concern_of_the_store() {
    let fs = SimFs::new();
    let db = filled(&fs);
    // Whatever the store itself has to write for it is written now.
    db.checkpoint("/copies/first".as_ref()).unwrap();
    let taken = db.checkpoint("/copies/first".as_ref()).unwrap_err();
    assert!(matches!(taken.kind(), ErrorKind::Io { .. }), "{taken}");
    let mut failures = 0;
    for op in 0.. {
        fs.fail_at(fs.op_count() + op, Fault::Enospc);
        let outcome = db.checkpoint(Path::new(COPY));
        fs.heal();
        db.commit(&revisions(1000 + op, 1001 + op, 10)).unwrap();
        if outcome.is_ok() {
            break;
        }
        failures += 1;
        // It may have its name, and only the sync of that failed.
        if fs.exists(Path::new(COPY)).unwrap() {
            fs.remove_dir_all(Path::new(COPY)).unwrap();
        }
        // The commit has begun a log, which the next copy closes before it copies anything.
        db.checkpoint(Path::new(&format!("/copies/{op}"))).unwrap();
    }
    assert!(failures > 5, "{failures} operations");
}

#[test]
fn the_next_copy_shares_what_did_not_change() {
    let fs = SimFs::new();
    let db = filled(&fs);
    // Leaves nothing for a later commit to rewrite.
    db.checkpoint("/closes-the-log".as_ref()).unwrap();
    db.maintain().unwrap();
    let first = db.checkpoint("/first".as_ref()).unwrap();
    db.commit(&revisions(2000, 2010, 100)).unwrap();
    let used = fs.used_bytes();
    let second = db.checkpoint("/second".as_ref()).unwrap();
    let (took, own) = (
        fs.used_bytes() - used,
        second.total_bytes - second.shared_bytes,
    );
    assert!(second.shared_bytes > first.shared_bytes);
    assert!(own < first.shared_bytes / 4, "{second:?}");
    // A page each for its manifest and its log, for the manifest's growth, and for a log of the store.
    assert!(took <= 5 * 4096, "{took} bytes, {first:?}");
}

#[test]
fn a_store_that_is_only_read_takes_no_copy() {
    let fs = SimFs::new();
    drop(filled(&fs));
    let read_only = LsmOptions {
        read_only: true,
        ..tiny()
    };
    let db = open(&fs.shared(), DB.as_ref(), read_only);
    let refused = db.checkpoint(Path::new(COPY)).unwrap_err();
    assert!(
        matches!(refused.kind(), ErrorKind::ReadOnly { .. }),
        "{refused}"
    );
}
