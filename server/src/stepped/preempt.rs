//! Suspends the Raft role in the middle of an iteration, just after it has sent messages, as a scheduler can.
//!
//! Such an iteration runs on a second thread. Only one of the two threads runs at a time, so a run stays deterministic.
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;

use parking_lot::Mutex;
use varve_proto::raftpb::Message;
use varve_raftnode::{Role, StateExport, Stepper, Transport};

use super::executor::Executor;

pub(super) struct Preemptible {
    inner: Arc<dyn Transport>,
    /// Reports the next send, and then waits until the other end of the receiver is dropped.
    breakpoint: Mutex<Option<(mpsc::Sender<()>, mpsc::Receiver<()>)>>,
}

impl Transport for Preemptible {
    fn send(&self, messages: Vec<Message>) {
        let breakpoint = self.breakpoint.lock().take_if(|_| !messages.is_empty());
        self.inner.send(messages);
        if let Some((sent, resumed)) = breakpoint {
            let _resumed = sent.send(()).map(|()| resumed.recv());
        }
    }

    fn send_snapshot(&self, message: Message, state: StateExport) {
        self.inner.send_snapshot(message, state);
    }

    fn is_connected(&self, id: u64) -> bool {
        self.inner.is_connected(id)
    }
}

impl Preemptible {
    pub(super) fn new(inner: Arc<dyn Transport>) -> Arc<Self> {
        Arc::new(Self {
            inner,
            breakpoint: Mutex::default(),
        })
    }

    /// Steps the Raft role until it has sent messages or the iteration ends. Also returns whether it has sent any.
    pub(super) fn step(
        self: &Arc<Self>,
        mut stepper: Stepper,
        executor: &Arc<Executor>,
    ) -> (Suspended, bool) {
        let ((sent, has_sent), (resume, resumed)) = (mpsc::channel(), mpsc::channel());
        *self.breakpoint.lock() = Some((sent, resumed));
        let (transport, executor) = (Arc::clone(self), Arc::clone(executor));
        let thread = std::thread::spawn(move || {
            // Also after a panic, which would otherwise leave the caller waiting.
            let _disarm = Disarm(transport);
            let _entered = executor.enter();
            stepper.step(Role::Raft);
            stepper
        });
        (Suspended(Some((resume, thread))), has_sent.recv().is_ok())
    }
}

struct Disarm(Arc<Preemptible>);

impl Drop for Disarm {
    fn drop(&mut self) {
        *self.0.breakpoint.lock() = None;
    }
}

pub(super) struct Suspended(Option<(mpsc::Sender<()>, JoinHandle<Stepper>)>);

impl Suspended {
    /// Completes the iteration.
    pub(super) fn resume(&mut self) -> Option<Stepper> {
        let (resume, thread) = self.0.take()?;
        drop(resume);
        Some(
            thread
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        )
    }
}

impl Drop for Suspended {
    /// The thread holds the member's files.
    fn drop(&mut self) {
        if let Some((resume, thread)) = self.0.take() {
            drop(resume);
            drop(thread.join());
        }
    }
}
