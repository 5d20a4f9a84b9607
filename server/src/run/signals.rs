//! The signals that end a server. The first asks for a clean stop, the second insists.
//!
//! They are waited for on a thread of their own, which answers whatever else hangs: a disk, the runtimes, the
//! start. Ending at once is safe at any time, as a crash is.
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use varve_machine::StartError;

use crate::member::core::Core;
use crate::serve::{Connector, Supervisor};

/// How long a stop may take; a disk that has stopped answering would hold it up for ever.
const LIMIT: Duration = Duration::from_secs(10);

pub(super) static REPAIR_SCHEDULED: AtomicBool = AtomicBool::new(false);
pub(super) static WAS_READY: AtomicBool = AtomicBool::new(false);

/// What a signal does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The server is not up: it ends the process.
    Starting,
    /// It asks for a clean stop.
    Serving,
    /// It ends the process, and so does time.
    Stopping,
}

/// The way to hear of them.
#[derive(Debug)]
pub(super) struct Signals {
    phase: watch::Sender<Phase>,
    asked: watch::Receiver<Option<&'static str>>,
    thread: JoinHandle<()>,
}

impl Signals {
    /// From now on a signal ends the process at once. Without this, process 1 of a container would not notice
    /// any before it serves.
    pub(super) fn listen() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (phase, phases) = watch::channel(Phase::Starting);
        let (ask, asked) = watch::channel(None);
        let listener = {
            let _context = runtime.enter();
            Listener {
                interrupt: signal(SignalKind::interrupt())?,
                terminate: signal(SignalKind::terminate())?,
                phases,
                ask,
            }
        };
        let thread = std::thread::Builder::new()
            .name("signals".to_owned())
            .spawn(move || runtime.block_on(listener.run()))?;
        Ok(Self {
            phase,
            asked,
            thread,
        })
    }

    /// Does not return if the process must exit at once, so that its status agrees with its log.
    pub(super) fn close(self) {
        drop(self.phase);
        // The thread has already reported any panic.
        drop(self.thread.join());
    }
}

impl Supervisor for Signals {
    /// From now on the first signal asks for a clean stop.
    fn started(&self, _: &Core) -> Result<(), StartError> {
        self.phase.send_replace(Phase::Serving);
        Ok(())
    }

    fn ready(&self, _: Connector) {
        WAS_READY.store(true, Ordering::SeqCst);
        crate::launch::ready();
    }

    /// Waits for the signal that asks for it; its name.
    async fn stop_requested(&self) -> &'static str {
        let mut asked = self.asked.clone();
        let asked = asked.wait_for(Option::is_some).await;
        match asked.ok().and_then(|asked| *asked) {
            Some(signal) => signal,
            // The thread is gone, and with it whoever could ask.
            None => std::future::pending().await,
        }
    }

    /// A process that was asked to stop does not restart.
    fn repair_scheduled(&self) {
        REPAIR_SCHEDULED.store(self.asked.borrow().is_none(), Ordering::SeqCst);
    }

    /// The stop has begun, for whatever reason: it has only so much time.
    fn stopping(&self) {
        self.phase.send_replace(Phase::Stopping);
    }
}

struct Listener {
    interrupt: Signal,
    terminate: Signal,
    phases: watch::Receiver<Phase>,
    ask: watch::Sender<Option<&'static str>>,
}

impl Listener {
    async fn run(mut self) {
        loop {
            let phase = *self.phases.borrow_and_update();
            let too_late = async {
                match phase {
                    Phase::Stopping => tokio::time::sleep(LIMIT).await,
                    Phase::Starting | Phase::Serving => std::future::pending().await,
                }
            };
            let (name, number) = tokio::select! {
                // A pending signal counts even if the server has stopped since.
                biased;
                _ = self.interrupt.recv() => ("interrupt", SignalKind::interrupt()),
                _ = self.terminate.recv() => ("terminated", SignalKind::terminate()),
                changed = self.phases.changed() => match changed {
                    Ok(()) => continue,
                    // The server has ended.
                    Err(_) => return,
                },
                () = too_late => end("graceful shutdown timed out; forcing exit", 1),
            };
            // As it is now: the server may have come up since this thread last looked.
            if *self.phases.borrow() != Phase::Serving || self.ask.borrow().is_some() {
                end(name, 128 + number.as_raw_value());
            }
            self.ask.send_replace(Some(name));
        }
    }
}

/// Ends the process as it stands.
#[expect(clippy::exit, reason = "whoever would have to return first may hang")]
fn end(why: &str, code: i32) -> ! {
    tracing::warn!(why, "exiting immediately");
    // The log has a thread of its own, which may hang, too.
    std::thread::sleep(Duration::from_millis(20));
    std::process::exit(code)
}
