//! The process as Prometheus' standard collectors show it, read from `/proc` at each scrape.

use std::fs;

use prometheus::{Counter, Gauge, IntCounter, IntGauge};

use super::registrar::Registrar;
use super::registrar::saturating;

/// Clock ticks per second in `/proc/self/stat`; fixed in the kernel's interface (`USER_HZ`).
const USER_HZ: f64 = 100.0;

/// Series about the process.
#[derive(Debug)]
pub struct ProcessMetrics {
    cpu_seconds: Counter,
    start_time: Gauge,
    resident: IntGauge,
    virtual_size: IntGauge,
    virtual_max: Gauge,
    open_fds: IntGauge,
    max_fds: IntGauge,
    received: IntCounter,
    sent: IntCounter,
    fd_used: IntGauge,
    fd_limit: IntGauge,
}

impl ProcessMetrics {
    /// Registers the metrics.
    pub fn new(r: &Registrar) -> Self {
        r.gauges(
            "varve_build_info",
            "1 for Varve's own version.",
            &["version"],
        )
        .with_label_values(&[env!("CARGO_PKG_VERSION")])
        .set(1);
        Self {
            cpu_seconds: r
                .float_counter("process_cpu_seconds_total", "CPU time spent, in seconds."),
            start_time: r.float_gauge(
                "process_start_time_seconds",
                "Process start time in Unix seconds.",
            ),
            resident: r.gauge("process_resident_memory_bytes", "Resident memory."),
            virtual_size: r.gauge("process_virtual_memory_bytes", "Virtual memory."),
            virtual_max: r.float_gauge("process_virtual_memory_max_bytes", "Virtual memory limit."),
            open_fds: r.gauge("process_open_fds", "Open file descriptors."),
            max_fds: r.gauge("process_max_fds", "File descriptor limit."),
            received: r.counter(
                "process_network_receive_bytes_total",
                "IP bytes received in the process's network namespace.",
            ),
            sent: r.counter(
                "process_network_transmit_bytes_total",
                "IP bytes sent from the process's network namespace.",
            ),
            fd_used: r.gauge("os_fd_used", "Open file descriptors."),
            fd_limit: r.gauge("os_fd_limit", "File descriptor limit."),
        }
    }

    /// Reads `/proc`. What cannot be read keeps its last value.
    pub fn refresh(&self) {
        if let Ok(stat) = fs::read_to_string("/proc/self/stat")
            && let Some((ticks, started)) = cpu_and_start(&stat)
        {
            // Two scrapes at once may see the time out of order; a counter only grows.
            let spent = ticks / USER_HZ - self.cpu_seconds.get();
            self.cpu_seconds.inc_by(spent.max(0.0));
            if let Some(boot) = fs::read_to_string("/proc/stat")
                .ok()
                .as_deref()
                .and_then(boot_time)
            {
                self.start_time.set(boot + started / USER_HZ);
            }
        }
        if let Ok(status) = fs::read_to_string("/proc/self/status") {
            if let Some(kib) = field(&status, "VmRSS:") {
                self.resident.set(saturating(kib * 1024));
            }
            if let Some(kib) = field(&status, "VmSize:") {
                self.virtual_size.set(saturating(kib * 1024));
            }
        }
        if let Ok(counts) = fs::read_to_string("/proc/self/net/netstat") {
            for (counter, name) in [(&self.received, "InOctets"), (&self.sent, "OutOctets")] {
                let total = ip_count(&counts, name).unwrap_or_default();
                counter.inc_by(total.saturating_sub(counter.get()));
            }
        }
        if let Ok(entries) = fs::read_dir("/proc/self/fd") {
            let open = saturating(entries.count() as u64);
            self.open_fds.set(open);
            self.fd_used.set(open);
        }
        if let Ok(limits) = fs::read_to_string("/proc/self/limits") {
            if let Some(max) = field(&limits, "Max open files") {
                self.max_fds.set(saturating(max));
                self.fd_limit.set(saturating(max));
            }
            // An unlimited address space is shown as the largest size.
            let space = field(&limits, "Max address space").unwrap_or(u64::MAX);
            #[expect(clippy::cast_precision_loss, reason = "the limit is shown as a float")]
            self.virtual_max.set(space as f64);
        }
    }
}

/// How many files the process may have open.
pub fn fd_limit() -> Option<u64> {
    if cfg!(target_os = "macos") {
        return rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    }
    field(
        &fs::read_to_string("/proc/self/limits").ok()?,
        "Max open files",
    )
}

/// Memory of the process that is in RAM: all of it, and what it has to itself.
pub fn resident_bytes() -> Option<(u64, u64)> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    Some((
        field(&status, "VmRSS:")? * 1024,
        field(&status, "RssAnon:")? * 1024,
    ))
}

/// A count of the `IpExt` lines of `netstat`: one has the names, the next the numbers in the same order.
fn ip_count(text: &str, name: &str) -> Option<u64> {
    let mut lines = text.lines().filter_map(|line| line.strip_prefix("IpExt:"));
    let at = lines.next()?.split_whitespace().position(|n| n == name)?;
    lines.next()?.split_whitespace().nth(at)?.parse().ok()
}

/// The first number of the line that starts with `name`.
fn field(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// User and system ticks, and the ticks from boot to the start, out of `/proc/self/stat`.
fn cpu_and_start(stat: &str) -> Option<(f64, f64)> {
    // The second field is the name in parentheses and may hold anything, so count from its end.
    let rest = &stat[stat.rfind(')')? + 1..];
    let mut fields = rest.split_whitespace();
    let user: f64 = fields.nth(11)?.parse().ok()?;
    let system: f64 = fields.next()?.parse().ok()?;
    let started: f64 = fields.nth(6)?.parse().ok()?;
    Some((user + system, started))
}

/// Unix seconds of the boot out of `/proc/stat`.
fn boot_time(stat: &str) -> Option<f64> {
    stat.lines()
        .find_map(|line| line.strip_prefix("btime "))?
        .trim()
        .parse()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_is_read_behind_a_name_with_spaces_and_parentheses() {
        let stat = "12 (a) b) S 1 2 3 4 5 6 7 8 9 10 250 50 0 0 20 0 3 0 777 9 9 9";
        assert_eq!(cpu_and_start(stat), Some((300.0, 777.0)));
        assert_eq!(cpu_and_start("12 (a"), None);
        assert_eq!(cpu_and_start("12 (a) S 1"), None);
    }

    #[test]
    fn octets_are_counted_over_ip() {
        let text =
            "TcpExt: A InOctets\nTcpExt: 1 2\nIpExt: InNo InOctets OutOctets\nIpExt: 3 40 50\n";
        assert_eq!(ip_count(text, "InOctets"), Some(40));
        assert_eq!(ip_count(text, "OutOctets"), Some(50));
        assert_eq!(ip_count(text, "Others"), None);
        assert_eq!(ip_count("IpExt: InOctets\n", "InOctets"), None);
    }

    #[test]
    fn numbers_are_found_by_the_name_of_their_line() {
        let text = "VmPeak:\t 10 kB\nVmRSS:\t  7 kB\nMax open files   20000  20000 files\n";
        assert_eq!(field(text, "VmRSS:"), Some(7));
        assert_eq!(field(text, "Max open files"), Some(20_000));
        assert_eq!(field(text, "VmSize:"), None);
        assert_eq!(
            boot_time("cpu 1\nbtime 1795000000\n"),
            Some(1_795_000_000.0)
        );
    }
}
