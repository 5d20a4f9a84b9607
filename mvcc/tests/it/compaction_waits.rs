//! A wait for a compaction always ends.
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, TryRecvError};

use parking_lot::Mutex;
use varve_backend::MemoryEngine;
use varve_mvcc::store::{CompactionStep, Store, StoreOptions};
use varve_testkit::TIMEOUT;

use crate::support::{compact, finish_compaction, manual_options, open, open_on, put};

fn completion(store: &Store, revision: i64) -> Receiver<i64> {
    let (sender, receiver) = mpsc::channel();
    store.on_compaction_done(revision, Box::new(move |at| sender.send(at).unwrap()));
    receiver
}

/// `Db::reclaim` runs steps concurrently with the background thread. Here the observer takes its role: it runs the
/// second compaction after the first is committed, and before the first is recorded as finished.
#[test]
fn an_overtaken_compaction_leaves_the_newer_one_done() {
    let slot = Arc::new(Mutex::new(None::<Store>));
    let overtaker = Arc::clone(&slot);
    let options = StoreOptions {
        on_compaction: Some(Arc::new(move |step| {
            if let CompactionStep::Committed { revision: 2, .. } = step {
                finish_compaction(&overtaker.lock().take().unwrap());
            }
        })),
        ..manual_options()
    };
    let store = open_on(Arc::new(MemoryEngine::new()), options);
    *slot.lock() = Some(store.clone());
    compact(&store, put(&store, "a", "1"));
    compact(&store, put(&store, "a", "2"));
    finish_compaction(&store);
    assert!(slot.lock().is_none());
    assert!(store.compaction_done(3));
    assert_eq!(completion(&store, 3).try_recv(), Ok(3));
}

#[test]
fn a_closed_or_failed_store_drops_new_waiters() {
    let shutdowns: [fn(&Store); 2] = [
        |store| store.close().unwrap(),
        |store| store.backend().report_damage("injected"),
    ];
    for shut_down in shutdowns {
        let store = open();
        compact(&store, put(&store, "a", "1"));
        shut_down(&store);
        assert_eq!(
            completion(&store, 2).try_recv(),
            Err(TryRecvError::Disconnected)
        );
    }
}

#[test]
fn a_background_panic_fails_the_store_and_drops_waiters() {
    let options = StoreOptions {
        on_compaction: Some(Arc::new(|_| panic!("injected"))),
        ..StoreOptions::default()
    };
    let store = open_on(Arc::new(MemoryEngine::new()), options);
    let done = completion(&store, 2);
    compact(&store, put(&store, "a", "1"));
    assert_eq!(
        done.recv_timeout(TIMEOUT),
        Err(RecvTimeoutError::Disconnected)
    );
    assert!(store.failure().is_some());
    catch_unwind(AssertUnwindSafe(|| store.close())).unwrap_err();
}

/// `Db::reclaim` steps until its compaction is done, so a step must not report that nothing is left.
#[test]
fn a_step_fails_after_a_panic_has_lost_its_compaction() {
    let options = StoreOptions {
        on_compaction: Some(Arc::new(|step| {
            assert!(
                !matches!(step, CompactionStep::Committed { .. }),
                "injected"
            );
        })),
        ..manual_options()
    };
    let store = open_on(Arc::new(MemoryEngine::new()), options);
    compact(&store, put(&store, "a", "1"));
    catch_unwind(AssertUnwindSafe(|| finish_compaction(&store))).unwrap_err();
    assert!(!store.compaction_done(2));
    store.step_compaction().unwrap_err();
}
