//! A panic on one of the database's threads leaves no caller waiting.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::Stream as _;
use varve_mvcc::{Clock, Db, EngineKind, WriteBatch};
use varve_testkit::{TIMEOUT, wait_for};

use super::support::{Fixture, PATH};

/// Panics on the named thread.
#[derive(Debug)]
struct Trap(&'static str);

impl Clock for Trap {
    fn now_ms(&self) -> u64 {
        assert_ne!(std::thread::current().name(), Some(self.0), "injected");
        0
    }
}

impl Wake for Trap {
    fn wake(self: Arc<Self>) {
        self.now_ms();
    }
}

fn write_async(db: &Db) -> varve_mvcc::Result<i64> {
    let mut batch = WriteBatch::new();
    batch
        .put_with_ttl("key", "", Duration::from_secs(9))
        .unwrap();
    let mut commit = pin!(db.write_async(batch));
    wait_for("the commit", || {
        match commit
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
        {
            Poll::Ready(result) => Some(result),
            Poll::Pending => None,
        }
    })
}

fn open(thread: &'static str) -> Db {
    let options = Fixture::new(EngineKind::Btree).options();
    options.clock(Arc::new(Trap(thread))).open(PATH).unwrap()
}

#[test]
fn a_writer_panic_fails_later_writes() {
    let db = open("mvcc-writer");
    for _ in 0..2 {
        write_async(&db).unwrap_err();
    }
}

#[test]
fn a_maintenance_panic_ends_watchers() {
    let db = open("mvcc-maintenance");
    let mut watcher = db.watch("other").unwrap();
    // The maintenance thread reads the clock once a key has a TTL, and can fail the database before this returns.
    drop(db.put_with_ttl("key", "", Duration::from_secs(9)));
    let error = watcher.next_timeout(TIMEOUT).unwrap_err();
    assert!(error.to_string().contains("panicked"), "{error}");
}

#[test]
fn a_watchers_waker_cannot_fail_a_write() {
    let db = Fixture::new(EngineKind::Btree).open();
    let events = pin!(db.watch("key").unwrap().into_stream());
    let waker = Waker::from(Arc::new(Trap("mvcc-writer")));
    assert!(
        events
            .poll_next(&mut Context::from_waker(&waker))
            .is_pending()
    );
    assert_eq!(
        [write_async(&db).unwrap(), write_async(&db).unwrap()],
        [2, 3]
    );
}
