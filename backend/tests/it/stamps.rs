//! Stamps reach the engine in the commit of the guard that set them.
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use varve_backend::{Backend, BackendOptions, Bucket, MemoryEngine, Stamp};

const ROWS: Bucket = Bucket::new("rows");

fn backend(batch_limit: usize) -> Backend {
    let options = BackendOptions {
        batch_limit,
        ..BackendOptions::manual()
    };
    Backend::open(Arc::new(MemoryEngine::new()), options).unwrap()
}

fn stored(backend: &Backend) -> Option<Stamp> {
    backend.engine().snapshot().unwrap().stamp()
}

#[test]
fn a_commit_has_the_stamp_of_its_last_guard() {
    let backend = backend(1);
    backend.set_commit_limit(2);
    for n in 1..=3 {
        let mut guard = backend.begin();
        guard.set_stamp(Stamp::from_array([n]));
        guard.set_tag(n.into());
    }
    assert_eq!(stored(&backend), None);
    backend.commit_due().unwrap();
    assert_eq!(stored(&backend), Stamp::new(&[2]));
    backend.set_commit_limit(3);
    backend.begin().put(ROWS, "k".into(), "v".into());
    backend.force_commit().unwrap();
    assert_eq!(stored(&backend), Stamp::new(&[3]));
}

#[test]
fn a_deferred_stamp_is_computed_once_per_commit() {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let backend = backend(100);
    for n in 0..200 {
        backend.begin().defer_stamp(
            Stamp::from_array([n]),
            vec![n; 2].into(),
            |seed, payload| {
                CALLS.fetch_add(1, Relaxed);
                Stamp::new(&[seed.as_bytes(), payload].concat()).unwrap()
            },
        );
    }
    backend.force_commit().unwrap();
    assert_eq!(
        (stored(&backend), CALLS.load(Relaxed)),
        (Stamp::new(&[199; 3]), 1)
    );
}

#[test]
fn replacing_the_engine_drops_a_pending_stamp() {
    let backend = backend(100);
    backend.begin().set_stamp(Stamp::from_array([1]));
    backend.swap_engine(Arc::new(MemoryEngine::new())).unwrap();
    backend.begin().put(ROWS, "k".into(), "v".into());
    backend.force_commit().unwrap();
    assert_eq!(stored(&backend), None);
}

#[test]
fn a_stamp_and_its_trailer_are_replaced_independently() {
    let mut backend = backend(100);
    let committed = |backend: &Backend| {
        backend.force_commit().unwrap();
        let (stamp, trailer) = stored(backend).unwrap().split_trailer();
        (stamp.as_bytes().to_vec(), trailer)
    };
    backend.begin().set_stamp_trailer([1; 16]);
    assert_eq!(committed(&backend), (vec![], Some([1; 16])));
    backend = Backend::open(backend.engine(), BackendOptions::manual()).unwrap();
    backend.begin().set_stamp(Stamp::from_array([7; 40]));
    assert_eq!(committed(&backend), (vec![7; 40], Some([1; 16])));
    backend.begin().set_stamp_trailer([2; 16]);
    assert_eq!(committed(&backend), (vec![7; 40], Some([2; 16])));
    backend.begin().set_stamp(Stamp::from_array([8; 41]));
    assert_eq!(committed(&backend), (vec![8; 41], None));
}
