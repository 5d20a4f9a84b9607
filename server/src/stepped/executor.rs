//! Runs one member's futures in virtual time.
//!
//! A paused tokio runtime supplies the timers. It does not schedule the member's tasks, because tokio wakes the receivers of
//! a `watch` channel in a random order.
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use tokio::runtime::{Builder, EnterGuard, Runtime};
use tokio::time::Instant;
use varve_machine::StartError;

use crate::runtime::SIMULATED;

pub(super) struct Executor {
    runtime: Runtime,
    start: (SystemTime, Instant),
}

/// While it exists, the thread uses the executor's clocks.
pub(super) struct Entered<'a> {
    _runtime: EnterGuard<'a>,
    outer: Option<(SystemTime, Instant)>,
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        SIMULATED.set(self.outer);
    }
}

impl Executor {
    pub(super) fn new(unix_ms: u64) -> Result<Arc<Self>, StartError> {
        let mut builder = Builder::new_current_thread();
        builder
            .enable_time()
            .start_paused(true)
            .event_interval(u32::MAX);
        let runtime = builder.build().map_err(|error| {
            StartError::Other(format!("failed to start the async runtime: {error}"))
        })?;
        let now = runtime.block_on(async { Instant::now() });
        let start = (UNIX_EPOCH + Duration::from_millis(unix_ms), now);
        Ok(Arc::new(Self { runtime, start }))
    }

    pub(super) fn enter(&self) -> Entered<'_> {
        Entered {
            _runtime: self.runtime.enter(),
            outer: SIMULATED.replace(Some(self.start)),
        }
    }

    pub(super) fn advance(&self, by: Duration) {
        let _entered = self.enter();
        self.runtime.block_on(tokio::time::advance(by));
    }

    /// Runs the tasks that handlers have spawned on the runtime, until they all wait.
    pub(super) fn run_spawned(&self) {
        if self.runtime.metrics().global_queue_depth() > 0 {
            let _entered = self.enter();
            self.runtime.block_on(tokio::task::yield_now());
        }
    }

    pub(super) fn task<T>(self: &Arc<Self>, future: BoxFuture<'static, T>) -> Task<T> {
        Task {
            future: Some(future),
            signal: Arc::new(Signal {
                is_woken: true.into(),
                owner: AtomicWaker::new(),
            }),
            executor: Arc::clone(self),
        }
    }
}

struct Signal {
    is_woken: AtomicBool,
    owner: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        self.owner.wake();
    }
}

/// A future that is polled and dropped on its executor's clocks.
pub(super) struct Task<T> {
    future: Option<BoxFuture<'static, T>>,
    signal: Arc<Signal>,
    executor: Arc<Executor>,
}

impl<T> Task<T> {
    pub(super) fn is_woken(&self) -> bool {
        self.signal.is_woken.load(Ordering::SeqCst)
    }

    /// Runs the future until it waits.
    pub(super) fn run(&mut self) -> Poll<T> {
        while self.signal.is_woken.swap(false, Ordering::SeqCst)
            && let Some(future) = &mut self.future
        {
            let (_entered, waker) = (self.executor.enter(), Waker::from(Arc::clone(&self.signal)));
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                self.future = None;
                return Poll::Ready(output);
            }
            self.executor.run_spawned();
        }
        Poll::Pending
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        self.signal.owner.register(context.waker());
        self.run()
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        let _entered = self.executor.enter();
        self.future = None;
    }
}
