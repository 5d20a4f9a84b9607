//! A reclaim that cannot write its files fails neither the backend nor a concurrent commit.
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Barrier};

use varve_backend::{Backend, BackendOptions, Engine};
use varve_backend_lsm::{LsmEngine, LsmOptions};
use varve_vfs::{File, FileHooks, Fs, FsHooks, Hooked, OpenOptions, SimFs};

use crate::common::{KEY, revision, revisions};

/// A store with a log that is worth compressing.
fn filled(hooks: impl FsHooks + 'static) -> LsmEngine {
    let fs = Arc::new(Hooked::new(SimFs::new().shared(), hooks));
    let options = LsmOptions {
        background: false,
        ..LsmOptions::default()
    };
    let db = LsmEngine::open(fs, "/db", options).unwrap();
    db.commit(&revisions(0, 200, 1000)).unwrap();
    db
}

#[derive(Debug)]
struct NoNewFiles(Arc<AtomicBool>, ErrorKind);

impl FsHooks for NoNewFiles {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        if self.0.load(SeqCst) && !fs.exists(path)? {
            return Err(self.1.into());
        }
        fs.open(path, options)
    }
}

#[test]
fn the_backend_survives_a_reclaim_that_cannot_create_files() {
    for kind in [ErrorKind::StorageFull, ErrorKind::PermissionDenied] {
        let is_failing = Arc::new(AtomicBool::new(false));
        let db = filled(NoNewFiles(Arc::clone(&is_failing), kind));
        let backend = Backend::open(Arc::new(db), BackendOptions::manual()).unwrap();
        is_failing.store(true, SeqCst);
        assert!(backend.reclaim().unwrap_err().is_io());
        backend.begin().put(KEY, revision(200), "value".into());
        backend.force_commit().unwrap();
        is_failing.store(false, SeqCst);
        let reclaimed = backend.reclaim().unwrap();
        assert!(reclaimed.bytes_after < reclaimed.bytes_before / 2);
    }
}

/// The first rewrite fills the disk, until another thread's write has failed.
#[derive(Clone, Debug)]
struct FilledByRewrite {
    is_armed: Arc<AtomicBool>,
    is_full: Arc<AtomicBool>,
    meeting: Arc<Barrier>,
}

impl FsHooks for FilledByRewrite {
    fn open(&self, fs: &dyn Fs, path: &Path, options: OpenOptions) -> io::Result<Box<dyn File>> {
        if path.extension().is_some_and(|it| it == "run") && self.is_armed.swap(false, SeqCst) {
            self.is_full.store(true, SeqCst);
            self.meeting.wait();
            self.meeting.wait();
        }
        Ok(Box::new(Hooked::new(fs.open(path, options)?, self.clone())))
    }
}

impl FileHooks for FilledByRewrite {
    fn write_at(&self, file: &dyn File, buf: &[u8], offset: u64) -> io::Result<usize> {
        if self.is_full.swap(false, SeqCst) {
            self.meeting.wait();
            return Err(ErrorKind::StorageFull.into());
        }
        file.write_at(buf, offset)
    }
}

#[test]
fn a_commit_waits_for_the_space_that_a_reclaim_has_taken() {
    let hooks = FilledByRewrite {
        is_armed: Arc::new(true.into()),
        is_full: Arc::default(),
        meeting: Arc::new(Barrier::new(2)),
    };
    let db = filled(hooks.clone());
    std::thread::scope(|scope| {
        scope.spawn(|| db.reclaim().unwrap());
        hooks.meeting.wait();
        db.commit(&revisions(200, 201, 1000)).unwrap();
    });
    assert!(
        db.snapshot()
            .unwrap()
            .get(KEY, &revision(200))
            .unwrap()
            .is_some()
    );
    assert!(db.check().is_sound());
}
