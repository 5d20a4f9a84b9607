//! The work that catching up takes, in steps and in rows read.

use std::collections::BTreeMap;

use varve_mvcc::store::{Store, WatchItem, WatchLimits, WatchStream};
use varve_mvcc::{Event, WatchOptions};

use crate::support::{compact_fully, delete, event, owned, put, stream};
use crate::watch_probe::{Probe, Reads, open_probed};

/// Puts `key(0)` to `key(count - 1)` in transactions of `per_txn` keys.
fn load(store: &Store, count: usize, per_txn: usize, key: impl Fn(usize) -> String) {
    for first in (0..count).step_by(per_txn) {
        let mut txn = store.write();
        for n in first..count.min(first + per_txn) {
            txn.put(owned(&key(n)), owned("v"), 0).unwrap();
        }
        txn.end();
    }
}

/// The outcome of catching up.
#[derive(Default)]
struct CaughtUp {
    steps: usize,
    reads: Reads,
    /// Each watcher's responses.
    responses: BTreeMap<i64, Vec<Vec<Event>>>,
}

impl CaughtUp {
    fn revisions(&self, id: i64) -> Vec<i64> {
        self.responses[&id]
            .iter()
            .flatten()
            .map(Event::revision)
            .collect()
    }

    fn sizes(&self, id: i64) -> Vec<usize> {
        self.responses[&id].iter().map(Vec::len).collect()
    }
}

fn catch_up(store: &Store, probe: &Probe, stream: &WatchStream) -> CaughtUp {
    store.backend().force_commit().unwrap();
    probe.take();
    let mut outcome = CaughtUp::default();
    loop {
        for item in stream.drain(usize::MAX) {
            let WatchItem::Events { id, .. } = item else {
                panic!("only events: {item:?}");
            };
            let responses = outcome.responses.entry(id).or_default();
            responses.push(item.events().unwrap());
        }
        if !store.step_watchers() {
            break;
        }
        outcome.steps += 1;
    }
    assert_eq!(store.stats().slow_watchers, 0);
    outcome.reads = probe.take();
    outcome
}

fn with_prev_kv(options: WatchOptions) -> WatchOptions {
    WatchOptions {
        prev_kv: true,
        ..options
    }
}

#[test]
fn quiet_keys_and_prefixes_read_only_their_own_rows() {
    for per_txn in [1, 100] {
        let (store, probe) = open_probed(WatchLimits::default());
        let mut revisions = Vec::new();
        for round in 0..4 {
            load(&store, 5000, per_txn, |n| format!("noise/{n}"));
            revisions.push(match round {
                2 => delete(&store, "quiet/a"),
                _ => put(&store, "quiet/a", "x"),
            });
        }
        for (options, events, gets) in [
            (WatchOptions::key("quiet/a"), &revisions[..], 4),
            (WatchOptions::prefix("quiet/"), &revisions[..], 4),
            (
                with_prev_kv(WatchOptions::prefix("quiet/")),
                &revisions[..],
                6,
            ),
            (WatchOptions::prefix("unused/"), &[][..], 0),
        ] {
            let stream = stream(&store);
            // Watchers of the same keys share the reads.
            for _ in 0..5 {
                stream.watch(options.clone().since(1)).unwrap();
            }
            let outcome = catch_up(&store, &probe, &stream);
            assert_eq!(
                (outcome.steps, outcome.reads.scans, outcome.reads.gets),
                (1, 0, gets)
            );
            assert_eq!(
                outcome.responses.len(),
                if events.is_empty() { 0 } else { 5 }
            );
            for id in outcome.responses.keys() {
                assert_eq!(outcome.revisions(*id), events);
            }
        }
    }
}

#[test]
fn a_busy_range_is_scanned_once() {
    let (store, probe) = open_probed(WatchLimits::default());
    load(&store, 10_000, 1, |n| format!("busy/{n}"));
    let stream = stream(&store);
    stream
        .watch(WatchOptions::prefix("busy/").since(2))
        .unwrap();
    let outcome = catch_up(&store, &probe, &stream);
    assert_eq!((outcome.reads.scanned, outcome.reads.gets), (10_000, 0));
    assert_eq!(outcome.sizes(0), [1000; 10]);
}

#[test]
fn a_range_that_becomes_quiet_stops_scanning() {
    let (store, probe) = open_probed(WatchLimits::default());
    load(&store, 6000, 100, |n| format!("early/{n}"));
    load(&store, 100_000, 1000, |n| format!("noise/{}", n % 1000));
    let stream = stream(&store);
    stream
        .watch(WatchOptions::prefix("early/").since(2))
        .unwrap();
    let outcome = catch_up(&store, &probe, &stream);
    assert_eq!(outcome.revisions(0).len(), 6000);
    // One step's bytes.
    assert!(
        (6000..60_000).contains(&outcome.reads.scanned),
        "{:?}",
        outcome.reads
    );
}

#[test]
fn a_long_row_list_is_delivered_in_batches_and_ends_at_a_compaction() {
    let (store, probe) = open_probed(WatchLimits {
        catch_up_revisions: 100,
        ..WatchLimits::default()
    });
    load(&store, 5000, 1, |n| match n % 20 {
        0 => format!("some/{}", n % 7),
        _ => "noise".to_owned(),
    });
    let stream = stream(&store);
    let options = WatchOptions::prefix("some/").since(2);
    stream.watch(options.clone()).unwrap();
    let outcome = catch_up(&store, &probe, &stream);
    assert_eq!(outcome.sizes(0), [100, 100, 50]);
    assert_eq!(
        outcome.revisions(0),
        (2..5002).step_by(20).collect::<Vec<_>>()
    );
    assert_eq!((outcome.steps, outcome.reads.scans), (3, 0));

    stream.watch(options).unwrap();
    assert!(store.step_watchers());
    // The watcher needs revision 2002 next.
    compact_fully(&store, 2002);
    assert!(store.step_watchers());
    compact_fully(&store, 4003);
    assert!(store.step_watchers());
    let items = stream.drain(usize::MAX);
    let [first, second, last] = &items[..] else {
        panic!("{items:?}");
    };
    assert_eq!(
        [first, second].map(|item| item.events().unwrap().len()),
        [100, 100]
    );
    let compacted = WatchItem::Compacted {
        id: 1,
        compact_revision: 4003,
    };
    assert_eq!(*last, compacted);
}

#[test]
fn watchers_that_resume_together_share_their_scans() {
    const ROWS: usize = 20_000;
    const WATCHERS: usize = 2048;
    let (store, probe) = open_probed(WatchLimits::default());
    load(&store, ROWS, 1, |n| {
        format!("node/{:04}/lease", n % WATCHERS)
    });
    let stream = stream(&store);
    for n in 0..WATCHERS {
        let options = WatchOptions::prefix(format!("node/{n:04}/"));
        stream.watch(options.since(2)).unwrap();
    }
    let outcome = catch_up(&store, &probe, &stream);
    let events = outcome.responses.values().flatten().map(Vec::len);
    assert_eq!(events.sum::<usize>(), ROWS);
    // One scan for each group, and a quarter on top for rows from the index.
    let most = WATCHERS / WatchLimits::default().catch_up_watchers * ROWS * 5 / 4;
    let Reads { scanned, gets, .. } = outcome.reads;
    assert!(scanned + gets <= most, "{:?}", outcome.reads);
    assert!(outcome.steps <= most / 1000, "{}", outcome.steps);
}

#[test]
fn a_large_revision_takes_many_steps_but_arrives_in_one_response() {
    let (store, probe) = open_probed(WatchLimits {
        catch_up_bytes: 10_000,
        ..WatchLimits::default()
    });
    load(&store, 5000, 5000, |n| format!("big/{n:04}"));
    let mut txn = store.write();
    txn.delete_prefix("big/").unwrap();
    let revision = txn.end();
    let (large, small) = (stream(&store), stream(&store));
    let options = with_prev_kv(WatchOptions::prefix("big/"));
    large.watch(options.since(revision)).unwrap();
    assert!(store.step_watchers());
    let other = put(&store, "other", "");
    small
        .watch(WatchOptions::key("other").since(other))
        .unwrap();
    // It joins the large watcher's steps, and gets a turn of its own.
    assert!(store.step_watchers() && store.step_watchers());
    assert_eq!(
        (small.is_synced(0), large.is_synced(0)),
        (Some(true), Some(false))
    );
    assert_eq!(large.drain(usize::MAX), []);

    let outcome = catch_up(&store, &probe, &large);
    assert!(outcome.steps > 40, "{}", outcome.steps);
    assert_eq!(outcome.sizes(0), [5000]);
    for (n, event) in outcome.responses[&0][0].iter().enumerate() {
        assert_eq!(event.key(), &owned(&format!("big/{n:04}")));
    }
}

#[test]
fn a_bulk_deletion_affects_only_the_watchers_that_overlap_its_transaction() {
    let (store, probe) = open_probed(WatchLimits::default());
    load(&store, 2000, 2000, |n| format!("big/{n:04}"));
    let stream = stream(&store);
    stream.watch(WatchOptions::prefix("unrelated/")).unwrap();
    stream.watch(WatchOptions::key("marker")).unwrap();
    let mut txn = store.write();
    txn.delete_prefix("big/").unwrap();
    txn.put(owned("marker"), owned(""), 0).unwrap();
    stream.watch(WatchOptions::prefix("big/")).unwrap();
    stream.watch(WatchOptions::key("big/0007")).unwrap();
    stream
        .watch(WatchOptions::prefix("big/").since(100))
        .unwrap();
    let revision = txn.end();
    let synced = [0, 1, 2, 3, 4].map(|id| stream.is_synced(id).unwrap());
    assert_eq!(synced, [true, false, false, false, true]);
    assert_eq!(store.stats().watch_bytes, 0);
    let outcome = catch_up(&store, &probe, &stream);
    assert_eq!(outcome.responses.len(), 3);
    for (id, events) in [(1, 1), (2, 2000), (3, 1)] {
        assert_eq!(outcome.sizes(id), [events]);
        assert_eq!(outcome.revisions(id), vec![revision; events]);
    }
}

#[test]
fn writes_during_a_step_do_not_keep_a_watcher_unsynced() {
    let (store, probe) = open_probed(WatchLimits::default());
    let first = put(&store, "a", "1");
    store.backend().force_commit().unwrap();
    let stream = stream(&store);
    let options = with_prev_kv(WatchOptions::key("a"));
    stream.watch(options.since(first)).unwrap();
    let writer = store.clone();
    probe.on_next_read(move || {
        put(&writer, "a", "2");
        put(&writer, "b", "x");
        put(&writer, "a", "3");
        delete(&writer, "a");
        put(&writer, "a", "4");
    });
    assert!(store.step_watchers());
    assert!(stream.request_progress());
    let items = stream.drain(usize::MAX);
    let [
        WatchItem::Events {
            revision: 7,
            events,
            ..
        },
        WatchItem::Progress { revision: 7, .. },
    ] = &items[..]
    else {
        panic!("{items:?}");
    };
    let previous = events
        .iter()
        .map(|bytes| event(bytes).prev_kv.map(|kv| kv.value));
    let expected = [None, Some("1"), Some("2"), Some("3"), None].map(|value| value.map(owned));
    assert_eq!(previous.collect::<Vec<_>>(), expected);
}

#[test]
fn more_recent_changes_are_kept_while_a_watcher_is_behind() {
    const RECENT_BYTES: usize = 80_000;
    let (store, _) = open_probed(WatchLimits {
        recent_bytes: RECENT_BYTES,
        ..WatchLimits::default()
    });
    let stream = stream(&store);
    stream.watch(WatchOptions::key("quiet")).unwrap();
    load(&store, 1000, 1, |n| format!("noise/{n}"));
    assert!((1..=RECENT_BYTES / 8).contains(&store.stats().watch_bytes));
    stream.watch(WatchOptions::key("quiet").since(1)).unwrap();
    load(&store, 1000, 1, |n| format!("noise/{n}"));
    assert!((RECENT_BYTES / 2..=RECENT_BYTES).contains(&store.stats().watch_bytes));
}
