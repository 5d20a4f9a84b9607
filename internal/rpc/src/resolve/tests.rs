use std::pin::pin;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::mpsc;
use std::task::{Context, Poll, Waker};

use super::*;

fn poll_once<F: Future>(future: F) -> Poll<F::Output> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}

fn numbered(port: u16) -> Outcome {
    Ok(vec![([127, 0, 0, 1], port).into()])
}

#[test]
fn a_retry_finds_the_lookup_that_its_predecessors_abandoned() {
    static OUTCOMES: Mutex<Option<mpsc::Receiver<Outcome>>> = Mutex::new(None);
    static LOOKUPS: AtomicU16 = AtomicU16::new(0);
    static RESOLVER: Resolver = Resolver::new(|_| {
        LOOKUPS.fetch_add(1, Ordering::SeqCst);
        let outcomes = OUTCOMES.lock().unwrap();
        outcomes.as_ref().unwrap().recv().unwrap()
    });
    let (outcomes, receiver) = mpsc::channel();
    *OUTCOMES.lock().unwrap() = Some(receiver);
    let finish = |outcome| {
        outcomes.send(outcome).unwrap();
        varve_testkit::wait_for("the lookup", || {
            RESOLVER.names()["a"].in_flight.is_none().then_some(())
        });
        // Keeps the result from expiring on a slow machine.
        if let Some((_, expires)) = &mut RESOLVER.names().get_mut("a").unwrap().recent {
            *expires += Duration::from_hours(1);
        }
    };

    for _ in 0..3 {
        assert!(poll_once(RESOLVER.resolve("a")).is_pending());
    }
    finish(numbered(1));
    assert_eq!(LOOKUPS.load(Ordering::SeqCst), 1);

    // Each reuse starts a refresh.
    assert_eq!(poll_once(RESOLVER.resolve("a")), Poll::Ready(numbered(1)));
    finish(numbered(2));
    assert_eq!(poll_once(RESOLVER.resolve("a")), Poll::Ready(numbered(2)));
    finish(Err("no such host".to_owned()));
    assert!(poll_once(RESOLVER.resolve("a")).is_pending());
    finish(numbered(3));
}

#[tokio::test]
async fn an_expired_result_is_not_reused() {
    static LOOKUPS: AtomicU16 = AtomicU16::new(0);
    static RESOLVER: Resolver = Resolver::new(|_| numbered(LOOKUPS.fetch_add(1, Ordering::SeqCst)));
    assert_eq!(RESOLVER.resolve("a").await, numbered(0));
    let expires = RESOLVER.names()["a"].recent.as_ref().unwrap().1;
    tokio::time::sleep_until(expires.into()).await;
    assert_eq!(RESOLVER.resolve("a").await, numbered(1));
}

#[test]
fn the_last_search_list_supplies_the_remaining_names() {
    let conf = "search x y\nsearch\tfirst b. . c # d\n;search e f\nnameserver 127.0.0.1\n";
    assert_eq!(remaining_names("m", conf), ["m.b.", "m.c."]);
    assert!(remaining_names("m.", conf).is_empty());
    assert!(remaining_names("m", "search a b\ndomain c").is_empty());
}
