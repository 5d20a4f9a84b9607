//! The worked example of the guide keeps the contract.
//!
//! The suite runs on real files. A loss of power is played by the file as it is while the engine is open:
//! redb has had no chance to close it, and repairs it at the next opening.
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use redb::backends::FileBackend;
use redb::{BackendError, Database, StorageBackend};
use varve_backend::conformance::{TestBed, run_all};
use varve_backend::{Batch, Bucket, Engine};

#[path = "../../examples/redb_engine/engine.rs"]
mod engine;

use engine::RedbEngine;

/// A file whose next write can be made to fail.
#[derive(Debug)]
struct Breakable {
    file: FileBackend,
    broken: Arc<AtomicBool>,
}

impl StorageBackend for Breakable {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        if self.broken.swap(false, Ordering::Relaxed) {
            return Err(io::Error::other("broken on purpose").into());
        }
        self.file.write(offset, data)
    }
}

struct Bed {
    path: PathBuf,
    open: Option<Arc<RedbEngine>>,
    broken: Arc<AtomicBool>,
}

impl TestBed for Bed {
    fn open(&mut self) -> Arc<dyn Engine> {
        self.open = None;
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        let file = FileBackend::new(options.open(&self.path).unwrap());
        let broken = Arc::clone(&self.broken);
        let db = Database::builder()
            .create_with_backend(Breakable { file, broken })
            .unwrap();
        let engine = Arc::new(RedbEngine::new(db, &self.path).unwrap());
        self.open = Some(Arc::clone(&engine));
        engine
    }

    fn is_persistent(&self) -> bool {
        true
    }

    fn lose_power(&mut self) {
        let left = std::fs::read(&self.path).unwrap();
        self.open = None;
        std::fs::write(&self.path, left).unwrap();
    }

    fn break_next_commit(&mut self, _: &Arc<dyn Engine>) {
        self.broken.store(true, Ordering::Relaxed);
    }

    fn import(&mut self, _: Vec<u8>) -> Option<Arc<dyn Engine>> {
        None
    }
}

#[test]
fn redb_conforms_behind_the_adapter_of_the_guide() {
    let dir = tempfile::tempdir().unwrap();
    let mut beds = 0;
    run_all(|| {
        beds += 1;
        Box::new(Bed {
            path: dir.path().join(format!("{beds}.redb")),
            open: None,
            broken: Arc::default(),
        })
    });
}

/// The suite brings a disk that can be broken. Users give a path.
#[test]
fn what_was_committed_is_there_when_the_path_is_opened_again() {
    const COLORS: Bucket = Bucket::new("colors");
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("colors.redb");
    let mut batch = Batch::new();
    batch.put(COLORS, "sky".into(), "blue".into());
    RedbEngine::open(&path).unwrap().commit(&batch).unwrap();
    let snapshot = RedbEngine::open(&path).unwrap().snapshot().unwrap();
    assert_eq!(snapshot.get(COLORS, b"sky").unwrap(), Some("blue".into()));
}
