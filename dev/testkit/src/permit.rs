//! Limits the number of clusters that a test process runs concurrently.

use std::cell::RefCell;
use std::num::NonZero;
use std::sync::{Arc, Condvar, Mutex, PoisonError, Weak};

static RUNNING: Mutex<usize> = Mutex::new(0);
static RELEASED: Condvar = Condvar::new();

thread_local! {
    static HELD: RefCell<Weak<Slot>> = const { RefCell::new(Weak::new()) };
}

/// Permission to run a cluster. Hold it for as long as the members run.
///
/// A process has two permits per CPU, so a high `--test-threads` cannot starve members until their elections time out.
#[derive(Debug, Clone)]
pub struct ClusterPermit {
    _slot: Arc<Slot>,
}

impl ClusterPermit {
    /// Blocks until a permit is free. A thread that already has one shares it, so a test can start several clusters
    /// without deadlock, provided that it creates them on one thread.
    pub fn acquire() -> Self {
        HELD.with_borrow_mut(|held| {
            let slot = held.upgrade().unwrap_or_else(|| Arc::new(Slot::acquire()));
            *held = Arc::downgrade(&slot);
            Self { _slot: slot }
        })
    }
}

fn limit() -> usize {
    2 * std::thread::available_parallelism().map_or(1, NonZero::get)
}

#[derive(Debug)]
struct Slot;

impl Slot {
    fn acquire() -> Self {
        let limit = limit();
        let running = RUNNING.lock().unwrap_or_else(PoisonError::into_inner);
        let running = RELEASED.wait_while(running, |running| *running >= limit);
        *running.unwrap_or_else(PoisonError::into_inner) += 1;
        Self
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        *RUNNING.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        RELEASED.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use super::*;

    #[test]
    fn permits_are_limited_and_reentrant() {
        let holders = AtomicUsize::new(0);
        std::thread::scope(|scope| {
            for _ in 0..4 * limit() {
                scope.spawn(|| {
                    let _permits = [ClusterPermit::acquire(), ClusterPermit::acquire()];
                    assert!(holders.fetch_add(1, Ordering::SeqCst) < limit());
                    std::thread::sleep(Duration::from_millis(10));
                    holders.fetch_sub(1, Ordering::SeqCst);
                });
            }
        });
    }
}
