use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use super::*;
use crate::request::Request;
use crate::write::{Content, Expiry};

const NOW: i64 = 1_800_000_000_000_000_000;

fn now() -> Time {
    Time::from_unix_nanos(NOW)
}

fn put(store: &mut Store, path: &str) {
    store.set(path, "v", Expiry::NEVER, now()).unwrap();
}

/// Counts how often it is woken.
#[derive(Default)]
struct Bell(AtomicUsize);

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn a_path_of_any_depth_costs_no_stack() {
    let mut store = Store::new();
    let path = format!("/1{}", "/a".repeat(5000));
    put(&mut store, &path);
    let listing = store.get("/1", true, now()).unwrap();
    let json = listing.to_json("/1");
    let again = Event::from_json(&json).unwrap();
    assert_eq!(again.to_json(""), json);
    drop((listing, again));
    let json = store.to_json();
    let again = Store::from_json(&json).unwrap();
    assert_eq!(again.to_json(), json);
    let mut copy = again.clone();
    copy.delete("/1/a", false, true, now()).unwrap();
    assert_eq!(copy.entry("/1").unwrap().children().count(), 0);
}

/// What makes a document large is text, never a number or a bracket.
#[test]
fn a_document_of_brackets_is_loaded_without_stack() {
    let depth = 200_000;
    let open = r#"{"Children":{"a":"#.repeat(depth);
    let document = format!(r#"{{"Root":{open}{{}}{}}}"#, "}}".repeat(depth));
    let store = Store::from_json(document.as_bytes()).unwrap();
    assert!(store.entry("/a/a/a").unwrap().is_dir());
    assert!(Store::from_json(&document.as_bytes()[..document.len() / 2]).is_err());
}

#[test]
fn documents_that_are_no_store_are_refused() {
    let root = r#""Root":{"Children":{}}"#;
    let queue =
        |queue: &str| format!(r#"{{{root},"WatcherHub":{{"EventHistory":{{"Queue":{queue}}}}}}}"#);
    for (document, what) in [
        ("{}".to_owned(), "missing root node"),
        (r#"{"Root":{}}"#.to_owned(), "the root is not a directory"),
        (
            r#"{"Root":{"Children":null}}"#.to_owned(),
            "the root is not a directory",
        ),
        (
            r#"{"Root":{"Children":{},"Children":{}}}"#.to_owned(),
            "duplicate Children field",
        ),
        (
            r#"{"Root":{"ExpireTime":"soon"}}"#.to_owned(),
            "invalid timestamp",
        ),
        (
            r#"{"Root":{"CreatedIndex":-1}}"#.to_owned(),
            "expected an integer in range",
        ),
        (format!("{{{root}}} x"), "unexpected trailing data"),
        (
            queue(r#"{"Events":[],"Capacity":0}"#),
            "invalid event history ring buffer",
        ),
        (
            queue(r#"{"Capacity":99999999999}"#),
            "invalid event history ring buffer",
        ),
        (
            queue(r#"{"Size":1001}"#),
            "invalid event history ring buffer",
        ),
        (
            queue(r#"{"Front":1000}"#),
            "invalid event history ring buffer",
        ),
        (
            queue(r#"{"Back":1000}"#),
            "invalid event history ring buffer",
        ),
        (queue(r#"{"Events":[{"action":"fly"}]}"#), "unknown action"),
        (
            queue(r#"{"Events":[{"action":"set"}]}"#),
            "an event has no node",
        ),
        (
            queue(r#"{"Events":[{"node":{}}]}"#),
            "an event has no action",
        ),
    ] {
        assert_eq!(
            Store::from_json(document.as_bytes()).unwrap_err().what,
            what,
            "{document}"
        );
    }
}

#[test]
fn history_and_counters_may_be_left_out() {
    let document = r#"{"Root":{"Path":"/","Children":{}},"WatcherHub":{"EventHistory":null,"x":1},
        "CurrentIndex":7,"Stats":null,"Other":[1,{"a":null}],"CurrentVersion":2}"#;
    let mut store = Store::from_json(document.as_bytes()).unwrap();
    assert_eq!(store.index(), 7);
    put(&mut store, "/1/a");
    assert_eq!(store.index(), 8);
}

#[test]
fn two_names_that_became_one_are_one_node() {
    let mut store = Store::new();
    for name in [&b"/1/\xff"[..], b"/1/\xfe"] {
        store
            .set(name, Content::Dir, Expiry::at(now()), now())
            .unwrap();
    }
    let mut again = Store::from_json(&store.to_json()).unwrap();
    assert_eq!(again.entry("/1").unwrap().children().count(), 1);
    // The other one must not expire a second time.
    again.delete_expired(now(), now());
    assert_eq!(again.index(), 3);
}

#[test]
fn a_watcher_is_woken_once_and_leaves_nothing_behind() {
    let mut store = Store::new();
    let bell = Arc::new(Bell::default());
    let waker = Waker::from(Arc::clone(&bell));
    let mut context = Context::from_waker(&waker);
    let mut watchers: Vec<_> = (0..10)
        .map(|n| {
            store
                .watch(format!("/1/{}", n % 3), WatchOptions::default())
                .unwrap()
        })
        .collect();
    for watcher in &mut watchers {
        assert!(watcher.poll_next(&mut context).is_pending());
    }
    assert_eq!(store.stats().watchers, 10);
    put(&mut store, "/1/0");
    put(&mut store, "/1/0");
    assert_eq!(bell.0.load(Ordering::Relaxed), 4);
    assert_eq!(store.stats().watchers, 6);
    assert!(matches!(watchers[0].try_next(), Poll::Ready(Some(event)) if event.etcd_index == 1));
    assert!(matches!(watchers[0].try_next(), Poll::Ready(None)));
    drop(watchers.remove(1));
    assert_eq!(store.stats().watchers, 5);
    drop(store);
    assert_eq!(bell.0.load(Ordering::Relaxed), 9);
    assert!(matches!(watchers[1].try_next(), Poll::Ready(None)));
}

#[test]
fn a_stream_that_nobody_reads_ends_after_a_hundred_events() {
    let mut store = Store::new();
    let options = WatchOptions {
        stream: true,
        ..WatchOptions::default()
    };
    let mut watcher = store.watch("/1/a", options).unwrap();
    for _ in 0..150 {
        put(&mut store, "/1/a");
    }
    assert_eq!(store.stats().watchers, 0);
    for index in 1..=100 {
        let next = watcher.try_next();
        assert!(matches!(next, Poll::Ready(Some(event)) if event.etcd_index == index));
    }
    assert!(matches!(watcher.try_next(), Poll::Ready(None)));
}

#[test]
fn watchers_stay_when_a_member_takes_over_another_state() {
    let mut newer = Store::new();
    put(&mut newer, "/1/a");
    put(&mut newer, "/1/b");
    let mut store = Store::new();
    let mut watcher = store.watch("/1/a", WatchOptions::default()).unwrap();
    assert!(store.recover(b"{}").is_err());
    store.recover(&newer.to_json()).unwrap();
    assert_eq!(store.index(), 2);
    assert!(watcher.try_next().is_pending());
    put(&mut store, "/1/a");
    assert!(matches!(watcher.try_next(), Poll::Ready(Some(event)) if event.etcd_index == 3));
}

#[test]
fn a_watch_of_the_forgotten_past_is_refused() {
    let mut store = Store::new();
    for _ in 0..1001 {
        put(&mut store, "/1/a");
    }
    let since = |since| WatchOptions {
        since,
        ..WatchOptions::default()
    };
    assert!(store.watch("/1/a", since(2)).is_ok());
    let error = store.watch("/1/a", since(1)).unwrap_err();
    assert_eq!(error.code, Code::EventIndexCleared);
    assert_eq!(error.cause, "the requested history has been cleared [2/1]");
    assert_eq!(error.index, 1001);
}

#[test]
fn what_expires_at_once_goes_in_the_order_of_its_creation() {
    let mut store = Store::new();
    let expiry = Expiry::at(now());
    // One request makes /1/b and /1/b/c, which get the same index and later the same time.
    store.set("/1/b/c", "v", expiry, now()).unwrap();
    store.set("/1/a", "v", expiry, now()).unwrap();
    store.update("/1/b", "", expiry, now()).unwrap();
    let before = Time::from_unix_nanos(NOW - 1);
    store.delete_expired(before, now());
    assert_eq!(store.index(), 3);
    let mut again = Store::from_json(&store.to_json()).unwrap();
    for store in [&mut store, &mut again] {
        assert_eq!(store.next_expiry(), Some(now()));
        store.delete_expired(now(), now());
        assert_eq!(store.next_expiry(), None);
        // The directory takes its key with it.
        assert_eq!(store.index(), 5);
        assert_eq!(store.stats().expired, 2);
    }
    assert_eq!(again.to_json(), store.to_json());
}

#[test]
fn a_ttl_in_the_last_century_is_none() {
    let mut store = Store::new();
    let old = Expiry::at(Time::from_unix_nanos(1));
    let event = store.set("/1/a", "v", old, now()).unwrap();
    assert_eq!(event.node.expiration, None);
    // Only a new key is spared.
    let event = store.update("/1/a", "v", old, now()).unwrap();
    assert_eq!(event.node.expiration, old.time);
}

/// etcd 3.5 refuses it, and all members must do the same.
#[test]
fn a_directory_gets_a_new_ttl_until_the_cluster_is_at_3_5() {
    let mut store = Store::new();
    store
        .set("/1/a", Content::Dir, Expiry::NEVER, now())
        .unwrap();
    let update = Request {
        method: "PUT".into(),
        path: "/1/a".into(),
        dir: true,
        prev_exist: Some(true),
        expiration: NOW + 1,
        ..Request::default()
    };
    for (version, index) in [("3.4.0", Some(3)), ("3.5.0", None), ("3.10.0", None)] {
        store
            .set("/0/version", version, Expiry::NEVER, now())
            .unwrap();
        let before = store.index();
        match (store.apply(&update, now()), index) {
            (Ok(event), Some(index)) => assert_eq!(event.unwrap().etcd_index, index),
            (Err(error), None) => {
                assert_eq!(error.cause, "nodePath /1/a : Not a file ()");
                assert_eq!(store.index(), before);
            }
            (result, _) => panic!("at {version}: {result:?}"),
        }
    }
}
