//! Ten thousand watchers of one prefix, some of which stop listening; and where laggards read from.

use std::sync::Arc;

use bytes::Bytes;
use varve_backend::MemoryEngine;
use varve_mvcc::WatchOptions;
use varve_mvcc::store::{Store, StoreOptions, WatchItem, WatchLimits, WatchStream, prefix_end};

use crate::support::{event, manual_options, open, open_on, owned, put, stream};
use crate::watch_probe::open_probed;

const WATCHERS: usize = 10_000;
const STALLED: usize = 100;
const QUEUE_BYTES: usize = 2 << 10;
const RECENT_BYTES: usize = 8 << 10;
const ROUNDS: i64 = 40;

fn pods() -> WatchOptions {
    let key = Bytes::from_static(b"/registry/pods/");
    WatchOptions {
        end: prefix_end(&key),
        key,
        ..WatchOptions::default()
    }
}

/// Changes of a round, which is one transaction: always the same number of bytes.
fn change(store: &Store, round: i64) -> i64 {
    let mut txn = store.write();
    for part in 0..=round % 3 {
        let key = Bytes::from(format!("/registry/pods/{:02}-{part}", round % 7));
        txn.put(key, Bytes::from(vec![b'v'; 60]), 0).unwrap();
    }
    txn.end()
}

/// What a watcher has been told: it checks order as it goes.
#[derive(Clone)]
struct Told {
    /// Revision it must be told of next.
    next: i64,
}

impl Told {
    fn take(&mut self, stream: &WatchStream) {
        for item in stream.drain(usize::MAX) {
            let WatchItem::Events { events, .. } = item else {
                panic!("only events: {item:?}");
            };
            let mut left = events.as_slice();
            while let Some(first) = left.first() {
                assert_eq!(event(first).kv.unwrap().mod_revision, self.next);
                // All of the revision, in this item, by sub-revision.
                let count = usize::try_from(1 + (self.next - 2) % 3).unwrap();
                let (revision, rest) = left.split_at(count);
                for (part, encoded) in revision.iter().enumerate() {
                    let kv = event(encoded).kv.unwrap();
                    assert_eq!(kv.mod_revision, self.next);
                    assert!(kv.key.ends_with(format!("-{part}").as_bytes()));
                }
                left = rest;
                self.next += 1;
            }
        }
    }
}

#[test]
fn ten_thousand_watchers_are_told_everything_once_in_order_while_a_hundred_stall() {
    let options = StoreOptions {
        watch: WatchLimits {
            queue_bytes: QUEUE_BYTES,
            recent_bytes: RECENT_BYTES,
            ..WatchLimits::default()
        },
        ..manual_options()
    };
    let store = open_on(Arc::new(MemoryEngine::new()), options);
    let streams: Vec<WatchStream> = (0..WATCHERS)
        .map(|_| {
            let stream = stream(&store);
            stream.watch(pods()).unwrap();
            stream
        })
        .collect();
    let mut told = vec![Told { next: 2 }; WATCHERS];
    let mut most = 0;
    for round in 0..ROUNDS {
        let revision = change(&store, round);
        // Those who listen are told by the writer, at once.
        for (stream, told) in streams.iter().zip(&mut told).skip(STALLED) {
            told.take(stream);
            assert_eq!(told.next, revision + 1);
        }
        // Catching up is tried all the time, and must not fill the queues of those who do not listen.
        store.step_watchers();
        most = most.max(store.stats().watch_bytes);
    }
    // Now only the stalled ones have anything in their queues.
    assert_eq!(store.stats().slow_watchers, STALLED);
    assert!(
        most <= STALLED * QUEUE_BYTES + RECENT_BYTES,
        "{most} bytes wait"
    );
    // Nobody would have been bounded if the queues were large enough for everything.
    assert!(most > STALLED * QUEUE_BYTES / 2);
    for (stream, told) in streams.iter().zip(&mut told).take(STALLED) {
        assert!(told.next < store.revision());
        while told.next <= store.revision() {
            told.take(stream);
            store.step_watchers();
        }
    }
    assert_eq!(store.stats().slow_watchers, 0);
    change(&store, ROUNDS);
    for (stream, told) in streams.iter().zip(&mut told) {
        told.take(stream);
        assert_eq!(told.next, store.revision() + 1);
    }
}

#[test]
fn a_watcher_a_little_behind_reads_no_history_and_one_further_back_does() {
    let (store, probe) = open_probed(WatchLimits {
        queue_bytes: 300,
        recent_bytes: 4 << 10,
        ..WatchLimits::default()
    });
    let stream = stream(&store);
    let options = WatchOptions {
        key: owned("k"),
        prev_kv: true,
        ..WatchOptions::default()
    };
    stream.watch(options).unwrap();
    probe.take();
    let mut next = 2;
    let mut catch_up = |store: &Store| {
        while next <= store.revision() {
            for item in stream.drain(usize::MAX) {
                let WatchItem::Events { events, .. } = item else {
                    panic!("only events: {item:?}");
                };
                for encoded in events {
                    let event = event(&encoded);
                    let (kv, previous) = (event.kv.unwrap(), event.prev_kv);
                    assert_eq!(kv.mod_revision, next);
                    assert_eq!(previous.map_or(1, |kv| kv.mod_revision), next - 1);
                    next += 1;
                }
            }
            store.step_watchers();
        }
    };
    for n in 0..10 {
        put(&store, "k", &n.to_string());
    }
    assert_eq!(store.stats().slow_watchers, 1);
    catch_up(&store);
    assert_eq!(probe.take().scans, 0);
    for n in 0..200 {
        put(&store, "k", &n.to_string());
    }
    assert!(store.stats().watch_bytes <= 300 + (4 << 10));
    catch_up(&store);
    assert!(probe.take().scans > 0);
}

#[test]
fn cancelling_some_watchers_of_the_same_keys_leaves_exactly_the_others() {
    for options in [pods(), WatchOptions::key("/registry/pods/a")] {
        let store = open();
        let stream = stream(&store);
        for _ in 0..3000 {
            stream.watch(options.clone()).unwrap();
        }
        let mut ids: Vec<i64> = (0..3000).collect();
        fastrand::Rng::with_seed(1).shuffle(&mut ids);
        for id in ids.split_off(1500) {
            assert!(stream.cancel(id));
        }
        put(&store, "/registry/pods/a", "");
        let items = stream.drain(usize::MAX).into_iter();
        let notified = items.map(|item| match item {
            WatchItem::Events { id, .. } => id,
            other => panic!("only events: {other:?}"),
        });
        let mut notified: Vec<_> = notified.collect();
        notified.sort_unstable();
        ids.sort_unstable();
        assert_eq!(notified, ids);
        drop(stream);
        assert_eq!(store.watchers_of(b"/", b"\0"), 0);
        assert_eq!(store.stats().watchers, 0);
    }
}

#[test]
fn watchers_of_counts_the_synced_watchers_that_overlap() {
    let store = open();
    assert_eq!(store.watchers_of(b"a", b""), 0);
    let revision = put(&store, "a", "");
    let stream = stream(&store);
    for options in [
        WatchOptions::key("a"),
        WatchOptions::key("a"),
        WatchOptions::key("c"),
        WatchOptions::prefix("b"),
        WatchOptions::prefix("").since(revision),
    ] {
        stream.watch(options).unwrap();
    }
    let count = |key: &str, end: &str| store.watchers_of(key.as_bytes(), end.as_bytes());
    assert_eq!([count("a", ""), count("b1", ""), count("d", "")], [2, 1, 0]);
    assert_eq!(
        [count("a", "b"), count("b1", "c"), count("c", "a")],
        [2, 1, 0]
    );
    assert_eq!([count("c", "\0"), count("a", "\0")], [1, 4]);
    while store.step_watchers() {}
    assert_eq!(count("d", ""), 1);
    for n in 0..2000 {
        stream.watch(WatchOptions::key(format!("k{n}"))).unwrap();
    }
    assert_eq!(count("k1999", ""), 2);
    assert_eq!(count("k", "l"), 2005, "too many to count");
}
