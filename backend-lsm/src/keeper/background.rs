//! The keeper's own thread.
//!
//! It starts when there first is work, looks for more after a commit and when postponed work is due, and ends with the engine.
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
/// A store is idle after this long without a commit.
const IDLE_AFTER: Duration = Duration::from_secs(1);
/// From this size on, a commit starts the thread instead of looking for work itself.
const LARGE_BYTES: u64 = 1 << 20;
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
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
pub(crate) struct Background {
    signal: Arc<Signal>,
    store: Arc<Store>,
    keeper: Arc<Mutex<Keeper>>,
}

impl Background {
    /// Starts the thread only if the store has work.
    pub(crate) fn start(store: &Arc<Store>, keeper: &Arc<Mutex<Keeper>>) -> Result<Self> {
        let background = Self {
            signal: Arc::default(),
            store: Arc::clone(store),
            keeper: Arc::clone(keeper),
        };
        if background.has_work() {
            background.wake()?;
        }
        Ok(background)
    }

    fn has_work(&self) -> bool {
        let keeper = self.keeper.try_lock();
        keeper.is_none_or(|mut keeper| keeper.has_work(&self.store))
    }

    /// Something was committed. Fails if the thread is needed and cannot be started.
    pub(crate) fn wake(&self) -> Result<()> {
        let mut due = self.signal.due.lock();
        if due.thread.is_none() {
            if self.store.file_bytes.load(Ordering::Relaxed) < LARGE_BYTES && !self.has_work() {
                return Ok(());
            }
            due.thread = Some(self.spawn()?);
        }
        if !due.work {
            due.work = true;
            self.signal.changed.notify_one();
        }
        Ok(())
    }

    fn spawn(&self) -> Result<JoinHandle<()>> {
        let (store, signal) = (Arc::clone(&self.store), Arc::clone(&self.signal));
        let keeper = Arc::clone(&self.keeper);
        std::thread::Builder::new()
            .name("lsm-keeper".into())
            .spawn(move || work(&store, &signal, &keeper))
            .map_err(|e| Error::io("start the compaction thread for", &self.store.dir, e))
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let mut due = self.signal.due.lock();
        due.end = true;
        let thread = due.thread.take();
        drop(due);
        self.store.ending.store(true, Ordering::Relaxed);
        self.signal.changed.notify_one();
        if let Some(thread) = thread {
            // A panic there was told by its own message.
            drop(thread.join());
        }
    }
}

fn work(store: &Store, signal: &Signal, keeper: &Mutex<Keeper>) {
    let (mut wake_at, mut retry_at): (Option<Instant>, Option<Instant>) = (None, None);
    let (mut retry_delay, mut idle_at) = (MIN_RETRY, Instant::now() + IDLE_AFTER);
    loop {
        {
            let mut due = signal.due.lock();
            let is_idle = |due: &mut Due| !due.work && !due.end;
            match wake_at {
                Some(time) => _ = signal.changed.wait_while_until(&mut due, is_idle, time),
                None => signal.changed.wait_while(&mut due, is_idle),
            }
        }
        let had_shortage = loop {
            let mut due = signal.due.lock();
            if due.end {
                return;
            }
            if std::mem::take(&mut due.work) {
                idle_at = Instant::now() + IDLE_AFTER;
            }
            drop(due);
            // Callers who wait for the keeper come in between two steps.
            let mut keeper = keeper.lock();
            let now = Instant::now();
            retry_at = retry_at.filter(|time| *time > now);
            let schedule = Schedule {
                now: Some(now),
                may_rewrite: retry_at.is_none(),
                is_idle: now >= idle_at,
            };
            match keeper.step(store, schedule) {
                Ok(true) => {}
                Ok(false) => {
                    if retry_at.is_none() {
                        retry_delay = MIN_RETRY;
                    }
                    // If the store is idle already, a caller has interrupted the work.
                    let idle = keeper.has_idle_work(store).then_some(idle_at);
                    wake_at = retry_at.or_else(|| keeper.next_due().into_iter().chain(idle).min());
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

#[cfg(test)]
mod tests {
    use varve_backend::{Batch, Bucket};
    use varve_vfs::SimFs;

    use super::*;
    use crate::LsmOptions;
    use crate::engine::open::open;

    #[test]
    fn the_thread_starts_only_when_there_is_work() {
        let disk = SimFs::new();
        let session = |key: &'static str, value_len: usize| {
            let options = LsmOptions::default();
            let (store, keeper) = open(&disk.shared(), "/db".as_ref(), &options, false).unwrap();
            let (store, keeper) = (Arc::new(store), Arc::new(Mutex::new(keeper.unwrap())));
            let background = Background::start(&store, &keeper).unwrap();
            assert!(background.signal.due.lock().thread.is_none());
            let mut batch = Batch::new();
            batch.put(Bucket::new("rows"), key.into(), vec![7; value_len].into());
            store.writer.lock().commit(&store, &batch).unwrap();
            background.wake().unwrap();
            keeper.lock().note_clean_end(&store).unwrap();
            background.signal.due.lock().thread.is_some()
        };
        assert!(!session("a", 10));
        assert!(session("b", 2 << 20));
        session("c", 10);
    }
}
