//! The keeper's own thread.
//!
//! It looks for work when a commit has been made, rests between looks, and ends with the engine.
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use varve_backend::{Error, Result};

use crate::keeper::Keeper;
use crate::store::Store;

/// Commits of this time are looked at together.
const REST: Duration = Duration::from_millis(20);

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
    loop {
        {
            let mut due = signal.due.lock();
            while !due.work && !due.end {
                signal.changed.wait(&mut due);
            }
            if due.end {
                return;
            }
            due.work = false;
        }
        loop {
            // Callers who wait for the keeper come in between two steps.
            let step = keeper.lock().step(store);
            match step {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => {
                    store.fail(&error);
                    return;
                }
            }
            if signal.due.lock().end {
                return;
            }
        }
        let mut due = signal.due.lock();
        if !due.end {
            signal.changed.wait_for(&mut due, REST);
        }
    }
}
