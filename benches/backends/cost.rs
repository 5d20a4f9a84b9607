//! What a piece of work costs this process.
use std::time::{Duration, Instant};

use crate::shared::process::{self, cpu_time, field};

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    pub(crate) wall: Duration,
    /// User and system time of all threads.
    pub(crate) cpu: Duration,
    /// Bytes passed to write calls.
    pub(crate) written: u64,
    /// Sum over all values read (`workload::consume`). It is the same for all engines, or one did less.
    pub(crate) read: u64,
}

/// Measures from `start` to `stop`.
pub(crate) struct Meter {
    cpu: Duration,
    written: u64,
    began: Instant,
}

impl Meter {
    pub(crate) fn start() -> Self {
        Self {
            cpu: cpu_time(),
            written: written_bytes(),
            began: Instant::now(),
        }
    }

    pub(crate) fn stop(self, read: u64) -> Cost {
        let wall = self.began.elapsed();
        Cost {
            wall,
            cpu: cpu_time().saturating_sub(self.cpu),
            written: written_bytes() - self.written,
            read,
        }
    }
}

fn written_bytes() -> u64 {
    process::written_bytes().unwrap_or_default()
}

/// Memory of this process in bytes: what belongs to it alone, and all that is resident, pages of mapped
/// files included.
pub(crate) fn resident_bytes() -> (u64, u64) {
    let kib = |name| field("/proc/self/status", name).unwrap_or_default() * 1024;
    (kib("RssAnon:"), kib("VmRSS:"))
}
