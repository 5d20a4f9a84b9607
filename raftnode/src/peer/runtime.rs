//! A thread that runs the peer transport for synchronous callers.
use std::io;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// A single-threaded runtime. Dropping it cancels its tasks and waits until their sockets are closed.
///
/// The runtime is created and dropped on its own thread, because tokio panics if a task drops one.
#[derive(Debug)]
pub(crate) struct PeerRuntime {
    handle: Handle,
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl PeerRuntime {
    pub(crate) fn start() -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let (started, handle) = mpsc::channel();
        let run = move || match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                drop(started.send(Ok(runtime.handle().clone())));
                let _sender_dropped = runtime.block_on(stopped);
            }
            Err(error) => drop(started.send(Err(error))),
        };
        let thread = std::thread::Builder::new()
            .name("peers".to_owned())
            .spawn(run)?;
        Ok(Self {
            handle: handle.recv().map_err(io::Error::other)??,
            running: Some((stop, thread)),
        })
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Calls `task`, which must not block, after each `interval` until the runtime stops.
    pub(crate) fn repeat(&self, interval: Duration, task: impl Fn() + Send + 'static) {
        self.handle.spawn(async move {
            loop {
                tokio::time::sleep(interval).await;
                task();
            }
        });
    }
}

impl Drop for PeerRuntime {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.running.take() {
            drop(stop);
            if thread.join().is_err() {
                tracing::error!("the peer transport thread panicked");
            }
        }
    }
}
