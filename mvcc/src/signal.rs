//! How a background thread is told that there may be work, or that it should end.

use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{fmt, io};

use parking_lot::{Condvar, Mutex};

/// How long a restarted thread waits for more work before it exits.
const LINGER: Duration = Duration::from_millis(500);

/// A flag to sleep on.
#[derive(Default)]
pub(crate) struct Signal {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    work: bool,
    stop: bool,
    worker: Option<Worker>,
    /// Set if the worker may exit when it is idle. It is notified if no thread can be started.
    fallback: Option<Arc<Signal>>,
    has_exited: bool,
    /// The last thread that a notification has started.
    restarted: Option<JoinHandle<()>>,
}

#[derive(Clone)]
struct Worker {
    name: &'static str,
    /// Loops on [`Signal::wait_or_exit`], to which it passes its argument.
    run: Arc<dyn Fn(Duration) + Send + Sync>,
}

impl Worker {
    fn spawn(self, linger: Duration) -> io::Result<JoinHandle<()>> {
        let builder = thread::Builder::new().name(self.name.into());
        builder.spawn(move || (self.run)(linger))
    }
}

impl fmt::Debug for Signal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Signal").finish_non_exhaustive()
    }
}

/// A callback on the thread itself may be the caller. The panic hook has already reported any panic.
pub(crate) fn join(thread: Option<JoinHandle<()>>) {
    if let Some(thread) = thread.filter(|other| other.thread().id() != thread::current().id()) {
        drop(thread.join());
    }
}

impl Signal {
    /// Starts the thread that waits for this signal. The caller joins it after [`stop`](Self::stop).
    pub(crate) fn start(
        &self,
        name: &'static str,
        run: impl Fn(Duration) + Send + Sync + 'static,
    ) -> io::Result<JoinHandle<()>> {
        let worker = Worker {
            name,
            run: Arc::new(run),
        };
        self.state.lock().worker = Some(worker.clone());
        worker.spawn(Duration::ZERO)
    }

    /// Lets the thread exit when it is idle. If it cannot be started again, `fallback` is notified, whose thread must then
    /// call [`run_if_not_started`](Self::run_if_not_started).
    pub(crate) fn allow_exit(&self, fallback: Arc<Self>) {
        self.state.lock().fallback = Some(fallback);
        self.changed.notify_all();
    }

    /// There may be work.
    pub(crate) fn notify(&self) {
        let mut state = self.state.lock();
        if !state.work {
            state.work = true;
            self.changed.notify_one();
        }
        if state.has_exited
            && !state.stop
            && let Some(worker) = state.worker.clone()
        {
            // It has left its loop, and takes no more locks.
            join(state.restarted.take());
            state.restarted = worker.spawn(LINGER).ok();
            state.has_exited = state.restarted.is_none();
            if let Some(fallback) = state.fallback.as_ref().filter(|_| state.has_exited) {
                fallback.notify();
            }
        }
    }

    /// Does the work for which no thread could be started.
    pub(crate) fn run_if_not_started(&self) {
        let mut state = self.state.lock();
        if let Some(worker) = state
            .worker
            .clone()
            .filter(|_| state.has_exited && state.work)
        {
            state.has_exited = false;
            drop(state);
            (worker.run)(Duration::ZERO);
        }
    }

    /// The thread should end. Waits for one that a notification has started.
    pub(crate) fn stop(&self) {
        let mut state = self.state.lock();
        state.stop = true;
        let restarted = state.restarted.take();
        drop(state);
        self.changed.notify_all();
        join(restarted.filter(|_| !thread::panicking()));
    }

    /// Whether the store was closed or dropped.
    pub(crate) fn is_stopped(&self) -> bool {
        self.state.lock().stop
    }

    /// Sleeps until there may be work or `until` has come; false when the thread should end.
    pub(crate) fn wait(&self, until: Option<Instant>) -> bool {
        self.wait_or_exit(until, Duration::ZERO)
    }

    /// Like [`wait`](Self::wait). Without `until`, a thread that may exit ends after `linger` without work.
    pub(crate) fn wait_or_exit(&self, until: Option<Instant>, linger: Duration) -> bool {
        let mut state = self.state.lock();
        while !state.work && !state.stop {
            match until {
                Some(until) => {
                    if self.changed.wait_until(&mut state, until).timed_out() {
                        break;
                    }
                }
                None if state.fallback.is_some() => {
                    if self.changed.wait_for(&mut state, linger).timed_out() && !state.work {
                        state.has_exited = true;
                        return false;
                    }
                }
                None => self.changed.wait(&mut state),
            }
        }
        state.work = false;
        !state.stop
    }
}

#[cfg(test)]
mod tests;
