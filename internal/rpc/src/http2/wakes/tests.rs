use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::AtomicUsize;

use tokio::sync::Notify;

use super::*;

/// Counts the wakes that reach the runtime.
#[derive(Default)]
struct Count(AtomicUsize);

impl Wake for Count {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// Runs rounds once. Returns how many there were, and how many wakes reached the runtime.
fn poll(wakes: &Wakes, mut round: impl FnMut(usize)) -> (usize, usize) {
    let count = Arc::new(Count::default());
    let waker = Waker::from(Arc::clone(&count));
    let mut rounds = 0;
    let polled = wakes.poll(&mut Context::from_waker(&waker), || {
        rounds += 1;
        round(rounds);
        Poll::<()>::Pending
    });
    assert!(polled.is_pending());
    (rounds, count.0.load(Ordering::Relaxed))
}

fn woken(wakes: &Wakes) -> Vec<usize> {
    let mut woken = Vec::new();
    wakes.take(&mut woken);
    woken
}

/// A wake of the running task makes a round; the runtime hears nothing of it.
#[test]
fn a_wake_within_a_poll_wakes_nobody() {
    let wakes = Arc::new(Wakes::default());
    let place = wakes.place(7);
    let counts = poll(&wakes, |round| {
        if round == 1 {
            place.waker.wake_by_ref();
            place.waker.wake_by_ref();
        }
    });
    assert_eq!((counts, woken(&wakes)), ((2, 0), vec![7]));
}

#[test]
fn a_wake_while_resting_reaches_the_runtime() {
    let wakes = Arc::new(Wakes::default());
    let place = wakes.place(7);
    let count = Arc::new(Count::default());
    let waker = Waker::from(Arc::clone(&count));
    let cx = &mut Context::from_waker(&waker);
    assert!(wakes.poll(cx, || Poll::<()>::Pending).is_pending());
    assert_eq!(count.0.load(Ordering::Relaxed), 0);
    place.waker.wake_by_ref();
    assert_eq!(count.0.load(Ordering::Relaxed), 1);
}

/// One that always wakes itself gives way to others after some rounds.
#[test]
fn a_busy_connection_gives_way() {
    let wakes = Arc::new(Wakes::default());
    let place = wakes.place(7);
    let counts = poll(&wakes, |_| {
        place.begin();
        place.waker.wake_by_ref();
    });
    assert_eq!(counts, (ROUNDS, 1));
}

/// Threads wake at any moment; every wake is followed by a round that sees what it announced.
#[test]
fn no_wake_is_lost_among_threads() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .build()
        .unwrap();
    runtime.block_on(async {
        let wakes = Arc::new(Wakes::default());
        let mut places = Vec::new();
        let mut pings = Vec::new();
        for number in 0..4 {
            let (ping, pong) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
            let (pinged, ponging) = (Arc::clone(&ping), Arc::clone(&pong));
            let call: Pin<Box<dyn Future<Output = ()> + Send>> = Box::pin(async move {
                loop {
                    pinged.notified().await;
                    ponging.notify_one();
                }
            });
            let place = wakes.place(number);
            place.waker.wake_by_ref();
            places.push((place, call));
            pings.push(async move {
                for _ in 0..5_000 {
                    ping.notify_one();
                    pong.notified().await;
                }
            });
        }
        let serving = tokio::spawn(async move {
            let mut list = Vec::new();
            let mut round = || {
                wakes.take(&mut list);
                for number in list.drain(..) {
                    let (place, call) = &mut places[number];
                    place.begin();
                    let cx = &mut Context::from_waker(&place.waker);
                    assert!(call.as_mut().poll(cx).is_pending());
                }
                Poll::<()>::Pending
            };
            let mut rounds = pin!(poll_fn(|cx| wakes.poll(cx, &mut round)));
            rounds.as_mut().await;
        });
        // Ends only if every ping was heard.
        futures_util::future::join_all(pings).await;
        serving.abort();
    });
}
