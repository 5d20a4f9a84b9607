//! The keeper's own thread.
//!
//! It looks for work after a commit and when postponed work is due, and ends with the engine.
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use varve_backend::{Error, Result};

use crate::keeper::{Keeper, Schedule};
use crate::reserve::is_shortage;
use crate::store::Store;

/// Commits of this time are looked at together.
const REST: Duration = Duration::from_millis(20);
/// The pause after a shortage of space or descriptors. Rewrites wait twice as long after each further one, because an
/// attempt fills the disk for a moment.
const MIN_RETRY: Duration = Duration::from_millis(100);
const MAX_RETRY: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
struct Signal {
    due: Mutex<Due>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Due {
    work: bool,
    end: bool,
}

#[derive(Debug)]
pub(crate) struct Background {
    signal: Arc<Signal>,
    store: Arc<Store>,
    thread: Option<JoinHandle<()>>,
}

impl Background {
    pub(crate) fn start(store: &Arc<Store>, keeper: &Arc<Mutex<Keeper>>) -> Result<Self> {
        let signal = Arc::new(Signal::default());
        let (ours, theirs, keeper) = (Arc::clone(store), Arc::clone(&signal), Arc::clone(keeper));
        let thread = std::thread::Builder::new()
            .name("lsm-keeper".into())
            .spawn(move || work(&ours, &theirs, &keeper))
            .map_err(|e| Error::io("start the compaction thread for", &store.dir, e))?;
        let background = Self {
            signal,
            store: Arc::clone(store),
            thread: Some(thread),
        };
        background.wake();
        Ok(background)
    }

    /// Something was committed.
    pub(crate) fn wake(&self) {
        let mut due = self.signal.due.lock();
        if !due.work {
            due.work = true;
            self.signal.changed.notify_one();
        }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.signal.due.lock().end = true;
        self.store.ending.store(true, Ordering::Relaxed);
        self.signal.changed.notify_one();
        if let Some(thread) = self.thread.take() {
            // A panic there was told by its own message.
            drop(thread.join());
        }
    }
}

fn work(store: &Store, signal: &Signal, keeper: &Mutex<Keeper>) {
    let (mut wake_at, mut retry_at): (Option<Instant>, Option<Instant>) = (None, None);
    let mut retry_delay = MIN_RETRY;
    loop {
        {
            let mut due = signal.due.lock();
            let is_idle = |due: &mut Due| !due.work && !due.end;
            match wake_at {
                Some(time) => _ = signal.changed.wait_while_until(&mut due, is_idle, time),
                None => signal.changed.wait_while(&mut due, is_idle),
            }
            due.work = false;
        }
        let had_shortage = loop {
            if signal.due.lock().end {
                return;
            }
            // Callers who wait for the keeper come in between two steps.
            let mut keeper = keeper.lock();
            let now = Instant::now();
            retry_at = retry_at.filter(|time| *time > now);
            let schedule = Schedule {
                now: Some(now),
                may_rewrite: retry_at.is_none(),
            };
            match keeper.step(store, schedule) {
                Ok(true) => {}
                Ok(false) => {
                    if retry_at.is_none() {
                        retry_delay = MIN_RETRY;
                    }
                    wake_at = retry_at.or_else(|| keeper.next_due());
                    break false;
                }
                Err(error) if is_shortage(&error) => {
                    if retry_at.is_none() {
                        retry_at = Some(Instant::now() + retry_delay);
                        retry_delay = MAX_RETRY.min(2 * retry_delay);
                    }
                    wake_at = retry_at;
                    break true;
                }
                Err(error) => return store.fail(&error),
            }
        };
        let mut due = signal.due.lock();
        if had_shortage {
            signal
                .changed
                .wait_while_for(&mut due, |due| !due.end, MIN_RETRY);
        } else if !due.end {
            signal.changed.wait_for(&mut due, REST);
        }
    }
}
