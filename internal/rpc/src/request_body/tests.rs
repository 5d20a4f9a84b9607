use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Wake;

use super::*;

#[derive(Default)]
struct Count(AtomicUsize);

impl Wake for Count {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// Polls once. Data comes as its length, and the end as none.
fn read(body: &mut RequestBody, waker: &Waker) -> Poll<Option<Result<usize, String>>> {
    let polled = Pin::new(body).poll_frame(&mut Context::from_waker(waker));
    polled.map(|frame| {
        let length = |frame: Frame<Bytes>| frame.into_data().unwrap().len();
        frame.map(|frame| frame.map(length).map_err(|error| error.to_string()))
    })
}

#[test]
fn data_and_end_arrive_and_wake_the_reader() {
    let (inflow, mut body) = channel(Waker::noop().clone());
    let reader = Arc::new(Count::default());
    let waker = Waker::from(Arc::clone(&reader));
    assert!(read(&mut body, &waker).is_pending());
    inflow.push("abc".into(), false);
    inflow.push(Bytes::new(), true);
    assert_eq!(reader.0.load(Ordering::Relaxed), 1);
    assert!(!body.is_end_stream());
    assert_eq!(read(&mut body, &waker), Poll::Ready(Some(Ok(3))));
    assert!(body.is_end_stream());
    drop(inflow);
    assert_eq!(read(&mut body, &waker), Poll::Ready(None));
}

#[test]
fn a_request_that_is_broken_off_is_an_error() {
    let (inflow, mut body) = channel(Waker::noop().clone());
    inflow.push("abc".into(), false);
    drop(inflow);
    assert_eq!(read(&mut body, Waker::noop()), Poll::Ready(Some(Ok(3))));
    let error = Err("the client aborted the request".to_owned());
    assert_eq!(read(&mut body, Waker::noop()), Poll::Ready(Some(error)));
    assert!(!body.is_end_stream());
}

/// Nothing is released twice or lost, and the connection is woken once there is something to release.
#[test]
fn a_slow_reader_holds_the_client_back() {
    let connection = Arc::new(Count::default());
    let (inflow, mut body) = channel(Waker::from(Arc::clone(&connection)));
    let piece = Bytes::from(vec![0; 40 << 10]);
    inflow.push(piece.clone(), false);
    assert_eq!(inflow.released(), piece.len());
    inflow.push(piece.clone(), false);
    inflow.push(piece.clone(), false);
    assert_eq!(inflow.released(), 0);
    for wakes in [0, 1, 1] {
        assert_eq!(
            read(&mut body, Waker::noop()),
            Poll::Ready(Some(Ok(piece.len())))
        );
        assert_eq!(connection.0.load(Ordering::Relaxed), wakes);
    }
    assert_eq!((inflow.released(), inflow.released()), (2 * piece.len(), 0));
}

#[test]
fn a_backlog_is_charged_once_until_it_is_read_within_a_quarter_of_the_budget() {
    let budget = Arc::new(crate::Budget::new(3 << 20));
    let account = budget.account();
    let (inflow, mut body) = channel(Waker::noop().clone());
    let chunk = Bytes::from(vec![0; 200 << 10]);
    let charged_chunks = || budget.stats().held_bytes / chunk.len() as u64;
    for chunks in 1..=3 {
        inflow.push(chunk.clone(), false);
        assert!(inflow.charge_backlog(&account));
        assert_eq!(charged_chunks(), chunks);
    }
    inflow.push(chunk.clone(), false);
    assert!(!inflow.charge_backlog(&account));
    for chunks in [2, 1, 0, 0] {
        assert!(read(&mut body, Waker::noop()).is_ready());
        assert_eq!(charged_chunks(), chunks);
    }
    inflow.push(chunk.clone(), false);
    let occupied = budget.account().charge(3 << 20);
    assert!(!inflow.charge_backlog(&account));
    drop(occupied);
    assert!(inflow.charge_backlog(&account));
}
