use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::*;

#[test]
fn an_attempt_runs_even_if_no_thread_can_be_started() {
    let has_run = AtomicBool::new(false);
    let impossible = thread::Builder::new().stack_size(1 << 60);
    thread::scope(|scope| {
        assert!(spawn_or_run(impossible, scope, || has_run.store(true, Relaxed)).is_none());
    });
    assert!(has_run.load(Relaxed));
}
