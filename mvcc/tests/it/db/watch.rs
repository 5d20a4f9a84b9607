//! Blocking and asynchronous watchers.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread;
use std::time::Duration;

use futures_util::StreamExt;
use varve_mvcc::{Db, Durability, Error, Event, WatchOptions};

use super::support::ready;

#[test]
fn closing_or_dropping_ends_a_blocked_watcher_after_its_events() {
    for explicit in [true, false] {
        let db = Db::in_memory().unwrap();
        let mut watcher = db.watch("a").unwrap();
        let blocked = thread::spawn(move || {
            let revisions: Vec<_> = watcher.by_ref().map(|e| e.unwrap().revision()).collect();
            (revisions, watcher.next_timeout(Duration::MAX))
        });
        for key in ["a", "ab", "a"] {
            db.put(key, "").unwrap();
        }
        if explicit {
            db.close().unwrap();
        } else {
            drop(db);
        }
        let (revisions, after_end) = blocked.join().unwrap();
        assert_eq!(revisions, [2, 4]);
        assert!(matches!(after_end, Err(Error::Closed)));
    }
}

#[derive(Default)]
struct CountWakes(AtomicUsize);

impl Wake for CountWakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn a_stream_wakes_its_latest_task_on_a_commit_and_on_closing() {
    let db = Db::in_memory().unwrap();
    let mut stream = db.watch("a").unwrap().into_stream();
    assert!(
        stream
            .poll_next_unpin(&mut Context::from_waker(Waker::noop()))
            .is_pending()
    );
    let wakes = Arc::new(CountWakes::default());
    let waker = Waker::from(wakes.clone());
    let mut poll = || stream.poll_next_unpin(&mut Context::from_waker(&waker));
    let wakes = || wakes.0.load(Ordering::Relaxed);

    assert!(poll().is_pending());
    db.begin().unwrap().put("a", "aborted").unwrap();
    assert_eq!(wakes(), 0);
    db.put("a", "1").unwrap();
    assert_eq!(wakes(), 1);
    assert!(matches!(poll(), Poll::Ready(Some(Ok(event))) if event.revision() == 2));
    assert!(poll().is_pending());
    drop(db);
    assert_eq!(wakes(), 2);
    assert!(matches!(poll(), Poll::Ready(None)));
}

#[test]
fn concurrent_writers_produce_every_revision_once_and_in_order() {
    let db = Db::in_memory().unwrap();
    let watcher = db.watch_prefix("").unwrap();
    thread::scope(|scope| {
        for durability in [
            Durability::Immediate,
            Durability::Immediate,
            Durability::Batch,
        ] {
            let db = &db;
            scope.spawn(move || {
                for _ in 0..200 {
                    db.begin().unwrap().put("aborted", "").unwrap();
                    let mut tx = db.begin().unwrap();
                    tx.set_durability(durability);
                    tx.put("committed", "").unwrap();
                    tx.commit().unwrap();
                }
            });
        }
        for (revision, event) in (2..602).zip(watcher) {
            let event = event.unwrap();
            assert_eq!(
                (event.revision(), &event.key()[..]),
                (revision, &b"committed"[..])
            );
            assert!(db.get_pair("committed").unwrap().unwrap().mod_revision >= revision);
        }
    });
}

/// Overflows the 16 MiB queue of a watcher that is not being read. Returns the last revision.
fn overflow(db: &Db) -> i64 {
    let value = vec![0; 1 << 20];
    (0..24).map(|_| db.put("a", &value).unwrap()).max().unwrap()
}

#[test]
fn a_slow_watcher_catches_up_from_history() {
    let db = Db::in_memory().unwrap();
    let watcher = db.watch("a").unwrap();
    let last = overflow(&db);
    let revisions = watcher.take(24).map(|event| event.unwrap().revision());
    assert!(revisions.eq(2..=last));
}

#[test]
fn a_slow_watcher_reports_the_changes_it_lost() {
    for compact in [true, false] {
        let db = Db::in_memory().unwrap();
        let watcher = db.watch("a").unwrap();
        let last = overflow(&db);
        if compact {
            db.compact(last).unwrap();
        } else {
            db.close().unwrap();
        }
        let mut items: Vec<_> = watcher.map(|item| item.map(|e| e.revision())).collect();
        match items.pop() {
            Some(Err(Error::Compacted)) => assert!(compact),
            Some(Err(Error::Closed)) => assert!(!compact),
            other => panic!("unexpected last item: {other:?}"),
        }
        assert_eq!(items.len(), 15);
        assert!(items.into_iter().map(Result::unwrap).eq(2..17));
    }
}

#[test]
fn compaction_does_not_disturb_a_watcher_that_is_current() {
    let db = Db::in_memory().unwrap();
    let mut watcher = db.watch("a").unwrap();
    db.put("a", "1").unwrap();
    db.compact(db.put("a", "2").unwrap()).unwrap();
    assert_eq!(ready(&mut watcher).len(), 2);
}

#[test]
fn options_select_previous_values_and_are_validated() {
    let db = Db::in_memory().unwrap();
    db.put("a", "1").unwrap();
    let options = WatchOptions {
        prev_kv: true,
        no_put: true,
        ..WatchOptions::key("a")
    };
    let mut watcher = db.watch_with(options).unwrap();
    db.put("a", "2").unwrap();
    db.delete("a").unwrap();
    let event = watcher.next().unwrap().unwrap();
    assert!(matches!(event, Event::Delete { previous: Some(pair), .. } if pair.value == "2"));

    db.compact(4).unwrap();
    let since = |revision| db.watch_with(WatchOptions::key("a").since(revision));
    assert!(matches!(since(3), Err(Error::Compacted)));
    assert_eq!(since(4).unwrap().next().unwrap().unwrap().revision(), 4);
    assert!(
        since(-1)
            .unwrap_err()
            .to_string()
            .ends_with("the start revision is negative")
    );
    assert!(matches!(db.watch(""), Err(Error::EmptyKey)));
    let inverted = WatchOptions {
        end: "a".into(),
        ..WatchOptions::key("b")
    };
    assert!(matches!(
        db.watch_with(inverted),
        Err(Error::InvalidWatch { .. })
    ));
}
