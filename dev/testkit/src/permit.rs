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
    ///
    /// It also raises a low limit on open files, for this process and those that it starts.
    pub fn acquire() -> Self {
        #[cfg(unix)]
        raise_descriptor_limit();
        HELD.with_borrow_mut(|held| {
            let slot = held.upgrade().unwrap_or_else(|| Arc::new(Slot::acquire()));
            *held = Arc::downgrade(&slot);
            Self { _slot: slot }
        })
    }
}

/// macOS starts with a soft limit of 256. The tests are written for Linux's 1,024.
#[cfg(unix)]
fn raise_descriptor_limit() {
    use rustix::process::{Resource, getrlimit, setrlimit};

    let mut files = getrlimit(Resource::Nofile);
    let wanted = files.maximum.unwrap_or(u64::MAX).min(1024);
    if files.current.is_some_and(|current| current < wanted) {
        files.current = Some(wanted);
        setrlimit(Resource::Nofile, files).expect("failed to raise the limit on open files");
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
    #[cfg(unix)]
    fn a_permit_raises_the_descriptor_limit_of_macos() {
        use rustix::process::{Resource, getrlimit, setrlimit};

        crate::in_separate_process(|| {
            let mut files = getrlimit(Resource::Nofile);
            files.current = Some(256);
            setrlimit(Resource::Nofile, files).unwrap();
            let _permit = ClusterPermit::acquire();
            assert_eq!(getrlimit(Resource::Nofile).current, Some(1024));
        });
    }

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
