//! Writes above the commit limit are visible, but never reach the engine.
use std::sync::Arc;

use varve_backend::{Backend, BackendOptions, Bucket, Engine, ErrorKind, MemoryEngine};

const KEY: Bucket = Bucket::new("key");

/// A backend with a limit of 1 and a write with tag 2.
fn ahead_of_the_limit() -> (Backend, impl Fn() -> bool) {
    let engine = Arc::new(MemoryEngine::default());
    let backend = Backend::open(Arc::clone(&engine) as _, BackendOptions::default()).unwrap();
    backend.set_commit_limit(1);
    let mut guard = backend.begin();
    guard.put(KEY, "k".into(), "v".into());
    guard.set_tag(2);
    guard.end();
    assert!(backend.view().get(KEY, b"k").unwrap().is_some());
    (backend, move || {
        engine.snapshot().unwrap().get(KEY, b"k").unwrap().is_some()
    })
}

#[test]
fn a_forced_commit_completes_when_the_limit_rises() {
    let (backend, is_committed) = ahead_of_the_limit();
    std::thread::scope(|scope| {
        let commit = scope.spawn(|| backend.force_commit());
        assert!(!is_committed());
        backend.set_commit_limit(2);
        commit.join().unwrap().unwrap();
    });
    assert!(is_committed());
}

#[test]
fn a_final_limit_fails_waiters_and_close_discards_the_writes() {
    let (backend, is_committed) = ahead_of_the_limit();
    std::thread::scope(|scope| {
        let commit = scope.spawn(|| backend.force_commit());
        backend.finalize_commit_limit();
        assert!(matches!(
            commit.join().unwrap().unwrap_err().kind(),
            ErrorKind::AboveCommitLimit
        ));
    });
    assert!(backend.failure().is_none());
    backend.close().unwrap();
    assert!(!is_committed());
}
