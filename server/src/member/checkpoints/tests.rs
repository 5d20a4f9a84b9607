use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use varve_backend::{Backend, BackendOptions, MemoryEngine};
use varve_mvcc::ManualClock;
use varve_mvcc::store::{Store, StoreOptions};

use super::*;

#[test]
fn a_canceled_checkpoint_releases_renewals() {
    let clock = Arc::new(ManualClock::new());
    let backend = Backend::open(Arc::new(MemoryEngine::new()), BackendOptions::manual()).unwrap();
    let options = StoreOptions {
        clock: clock.clone(),
        ..StoreOptions::default()
    };
    let store = Store::open(backend, options).unwrap();
    store.lessor().promote(Duration::ZERO);
    store.write_with(|txn| txn.lease_grant(1, 3600)).unwrap();
    clock.advance_ms(600_000);

    let checkpoints = Checkpoints::default();
    let mut checkpoint = Box::pin(checkpoints.commit_due(store.lessor(), |_| pending()));
    let mut renewal = Box::pin(checkpoints.renew(store.lessor(), 1, |_| pending()));
    assert!(checkpoint.as_mut().now_or_never().is_none());
    assert!(renewal.as_mut().now_or_never().is_none());
    drop(checkpoint);
    assert!(matches!(renewal.now_or_never(), Some(Ok(Ok(3600)))));
}
