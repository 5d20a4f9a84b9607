//! Attaches actions to failpoints and counts their executions.
use std::collections::HashMap;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};

use super::setting::{Action, Setting};

/// Held during an HTTP exchange, so that a crash cannot cut off the response to the request that enabled it.
pub(super) static CRASH_LOCK: Mutex<()> = Mutex::new(());

#[derive(Debug)]
pub(super) struct Enabled {
    pub(super) term: String,
    /// Executions of a `panic` or `sleep` action.
    pub(super) count: Arc<AtomicU64>,
}

#[derive(Debug, Default)]
pub(super) struct Registry {
    enabled: HashMap<String, Enabled>,
}

impl Registry {
    pub(super) fn get(&self, name: &str) -> Option<&Enabled> {
        self.enabled.get(name)
    }

    pub(super) fn enable(&mut self, settings: Vec<Setting>) -> Result<(), String> {
        for Setting { name, term, action } in settings {
            let count = Arc::new(AtomicU64::new(0));
            let record = recorder(&name, &term, Arc::clone(&count));
            match action {
                Action::Return => fail::cfg(&name, "return"),
                Action::Panic => fail::cfg_callback(&name, move || {
                    let _lock = CRASH_LOCK.lock();
                    record();
                    // A Go panic ends the process. Unwinding would let the member shut down in an orderly way.
                    std::process::abort();
                }),
                Action::Sleep(duration) => fail::cfg_callback(&name, move || {
                    record();
                    sleep(duration);
                }),
            }?;
            self.enabled.insert(name, Enabled { term, count });
        }
        Ok(())
    }

    /// Returns whether the failpoint was enabled.
    pub(super) fn disable(&mut self, name: &str) -> bool {
        fail::remove(name);
        self.enabled.remove(name).is_some()
    }
}

/// Returns a function that counts an execution and reports the first one on standard error, whatever the log settings.
fn recorder(name: &str, term: &str, count: Arc<AtomicU64>) -> impl Fn() + use<> {
    let line = format!("failpoint fired: {name}={term}\n");
    move || {
        if count.fetch_add(1, Ordering::Relaxed) == 0 {
            drop(io::stderr().write_all(line.as_bytes()));
        }
    }
}

/// On a tokio worker this stalls only the calling task, as gofail stalls only one goroutine.
fn sleep(duration: Duration) {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => {
            tokio::task::block_in_place(|| std::thread::sleep(duration));
        }
        _ => std::thread::sleep(duration),
    }
}
