//! A process's resource usage, as the kernel counts it.
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// The user and system time of all threads of this process.
pub(crate) fn cpu_time() -> Duration {
    let clock = clock_gettime(ClockId::ProcessCPUTime);
    let seconds = u64::try_from(clock.tv_sec).unwrap_or_default();
    let nanos = u32::try_from(clock.tv_nsec).unwrap_or_default();
    Duration::new(seconds, nanos)
}

/// The bytes that this process passed to write calls. The kernel's `write_bytes` would count a whole folio of the
/// page cache for each page that changes.
pub(crate) fn written_bytes() -> Option<u64> {
    field("/proc/self/io", "wchar:")
}

/// The bytes that this process read from a device, including page faults and read-ahead.
pub(crate) fn read_bytes() -> Option<u64> {
    field("/proc/self/io", "read_bytes:")
}

/// The resident memory of a process, without the pages of mapped files.
pub(crate) fn anonymous_bytes(pid: u32) -> Option<u64> {
    Some(field(format!("/proc/{pid}/status"), "RssAnon:")? * 1024)
}

/// The threads of this process, besides the main one.
pub(crate) fn background_threads() -> Option<u64> {
    field("/proc/self/status", "Threads:")?.checked_sub(1)
}

/// The number after `name` at the start of a line.
pub(crate) fn field(file: impl AsRef<std::path::Path>, name: &str) -> Option<u64> {
    let text = std::fs::read_to_string(file).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}
