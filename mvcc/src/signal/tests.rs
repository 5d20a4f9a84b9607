use std::sync::mpsc;

use super::*;

/// A signal whose first thread has exited, and a message for each time that its worker has found work.
fn exited() -> (Arc<Signal>, mpsc::Receiver<thread::ThreadId>) {
    let (signal, (sender, receiver)) = (Arc::new(Signal::default()), mpsc::channel());
    let weak = Arc::downgrade(&signal);
    let first = signal.start("test", move |_| {
        while weak.upgrade().unwrap().wait_or_exit(None, Duration::ZERO) {
            sender.send(thread::current().id()).unwrap();
        }
    });
    signal.allow_exit(Arc::default());
    first.unwrap().join().unwrap();
    (signal, receiver)
}

#[test]
fn no_notification_is_lost_while_the_thread_exits_and_restarts() {
    let (signal, worked) = exited();
    for _ in 0..200 {
        signal.notify();
        assert_ne!(worked.recv().unwrap(), thread::current().id());
    }
    signal.stop();
    signal.notify();
    assert!(worked.try_recv().is_err());
}

#[test]
fn the_fallback_does_the_work_of_a_thread_that_did_not_start() {
    let (signal, worked) = exited();
    signal.run_if_not_started();
    assert!(worked.try_recv().is_err());
    signal.state.lock().work = true;
    signal.run_if_not_started();
    assert_eq!(worked.try_recv(), Ok(thread::current().id()));
}
