//! The contract of engines, on a simulated and on a real disk.
use std::path::Path;
use std::sync::Arc;

use varve_backend::{Engine, ErrorKind};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::{DynFs, SimFs};

use crate::common::{
    KEY, Subject, conforms_on_a_simulated_disk, conforms_on_real_files, open, revisions, tiny,
};

impl Subject for LsmOptions {
    fn open(&self, fs: &DynFs, path: &Path) -> Arc<dyn Engine> {
        Arc::new(open(fs, path, self.clone()))
    }
}

#[test]
fn the_engine_conforms_on_a_simulated_disk() {
    conforms_on_a_simulated_disk(&tiny());
    conforms_on_a_simulated_disk(&LsmOptions {
        background: false,
        ..LsmOptions::default()
    });
}

#[test]
fn the_engine_conforms_on_mapped_files() {
    conforms_on_real_files(&LsmOptions {
        background: true,
        ..tiny()
    });
    conforms_on_real_files(&LsmOptions::default());
}

#[test]
fn a_closed_engine_says_so() {
    let fs = SimFs::new().shared();
    let db = LsmEngine::open(fs, "/db", tiny()).unwrap();
    db.close().unwrap();
    let error = db.commit(&revisions(0, 1, 1)).unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::Closed), "{error}");
}

#[test]
fn a_store_that_is_only_read_is_as_it_was() {
    let fs = SimFs::new();
    let read_only = LsmOptions {
        read_only: true,
        ..tiny()
    };
    let missing = LsmEngine::open(fs.shared(), "/db", read_only.clone()).unwrap_err();
    assert!(missing.is_io(), "{missing}");
    let db = open(&fs.shared(), "/db".as_ref(), tiny());
    (0..30).for_each(|n| db.commit(&revisions(n * 10, n * 10 + 10, 100)).unwrap());
    drop(db);
    let before = fs.op_count();
    let db = open(&fs.shared(), "/db".as_ref(), read_only);
    assert!(db.check().is_sound());
    assert_eq!(db.check().pairs, 300);
    assert!(db.segments().len() > 2);
    assert!(db.snapshot().unwrap().has_bucket(KEY).unwrap());
    let refused = db.commit(&revisions(0, 1, 1)).unwrap_err();
    assert!(
        matches!(refused.kind(), ErrorKind::ReadOnly { .. }),
        "{refused}"
    );
    db.prepare_reopening();
    db.reclaim().unwrap();
    db.close().unwrap();
    drop(db);
    assert_eq!(fs.op_count(), before, "nothing was written");
}
