//! CPU, memory and disk accounting.

use std::fs::read_to_string;
use std::io::Write as _;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use varve_testkit::try_wait_for;

use crate::args::words;
use crate::programs::cores;
use crate::stats::{max, median};

/// The server is idle if it uses under a tenth of a core for this long, which exceeds a backend commit interval.
const IDLE: Duration = Duration::from_millis(250);

fn field(file: &str, name: &str) -> Result<String> {
    let text = read_to_string(file).with_context(|| format!("failed to read {file}"))?;
    let value = text.lines().find_map(|line| line.strip_prefix(name));
    let value = value.with_context(|| format!("{file} has no {name}"))?;
    Ok(value.trim_matches([':', ' ', '\t']).into())
}

pub(crate) fn describe_machine() -> Result<String> {
    let cpu = field("/proc/cpuinfo", "model name").unwrap_or_else(|_| "Unknown CPU".into());
    let load = &words(&read_to_string("/proc/loadavg")?)[0];
    Ok(format!("{cpu}, {} cores, load average {load}", cores()))
}

/// Returns the user and system time of a process, including its exited threads. `/proc` rounds this to 10 ms.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "rustix cannot read another process's clock")]
pub(crate) fn cpu_seconds(pid: u32) -> Result<f64> {
    // The clock that clock_getcpuclockid(3) returns on Linux.
    let clock = (!pid.cast_signed() << 3) | 2;
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: The call writes only to `time`, which is valid and not borrowed.
    let status = unsafe { libc::clock_gettime(clock, &raw mut time) };
    anyhow::ensure!(status == 0, "failed to read the CPU time of process {pid}");
    Ok(Duration::new(time.tv_sec.try_into()?, time.tv_nsec.try_into()?).as_secs_f64())
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn cpu_seconds(pid: u32) -> Result<f64> {
    anyhow::bail!("failed to read the CPU time of process {pid}: the benchmarks need Linux")
}

/// Returns the CPU time of a process's thread, if it has one with that name.
pub(crate) fn thread_seconds(pid: u32, name: &str) -> Result<Option<f64>> {
    for task in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        let task = task?.path();
        // Other threads may exit in the meantime.
        if read_to_string(task.join("comm")).is_ok_and(|comm| comm.trim_end() == name) {
            let nanos = &words(&read_to_string(task.join("schedstat"))?)[0];
            return Ok(Some(nanos.parse::<f64>()? / 1e9));
        }
    }
    Ok(None)
}

/// Returns `RssAnon` (the heap), `VmRSS` or `VmHWM` (its peak).
pub(crate) fn memory_mib(pid: u32, name: &str) -> Result<f64> {
    let value = field(&format!("/proc/{pid}/status"), name)?;
    Ok(value.trim_end_matches(" kB").parse::<f64>()? / 1024.0)
}

/// Returns the time that all cores were busy or stolen by the hypervisor.
fn machine_seconds() -> Result<f64> {
    let ticks = words(&field("/proc/stat", "cpu ")?);
    let busy = [0, 1, 2, 5, 6, 7].map(|column| ticks[column].parse::<f64>());
    Ok(busy.into_iter().sum::<Result<f64, _>>()? / 100.0)
}

pub(crate) fn total(pids: &[u32], read: impl Fn(u32) -> Result<f64>) -> Result<f64> {
    pids.iter().map(|&pid| read(pid)).sum()
}

pub(crate) struct Usage {
    pub(crate) seconds: f64,
    pub(crate) cpu: f64,
    pub(crate) written_bytes: f64,
    /// The CPU time of everything else on the machine.
    pub(crate) other_cpu: f64,
}

/// Measures what the processes use while `work` runs.
pub(crate) fn measure<T>(pids: &[u32], work: impl FnOnce() -> Result<T>) -> Result<(T, Usage)> {
    let written = |pid| Ok(field(&format!("/proc/{pid}/io"), "write_bytes")?.parse()?);
    let (cpu, bytes) = (total(pids, cpu_seconds)?, total(pids, written)?);
    let (machine, start) = (machine_seconds()?, Instant::now());
    let result = work()?;
    let cpu = total(pids, cpu_seconds)? - cpu;
    let usage = Usage {
        seconds: start.elapsed().as_secs_f64(),
        cpu,
        written_bytes: total(pids, written)? - bytes,
        other_cpu: machine_seconds()? - machine - cpu,
    };
    Ok((result, usage))
}

pub(crate) fn wait_until_idle(pids: &[u32], limit: Duration) {
    let idle = try_wait_for(limit, || {
        let before = total(pids, cpu_seconds).ok()?;
        std::thread::sleep(IDLE);
        (total(pids, cpu_seconds).ok()? - before < IDLE.as_secs_f64() / 10.0).then_some(())
    });
    idle.unwrap_or_else(|| eprintln!("warning: the server is still busy after {limit:?}"));
}

/// Calls `sample` on another thread, at least once and with pauses of `millis`, while `work` runs.
pub(crate) fn sampling<S: Send, T>(
    millis: u64,
    sample: impl Fn() -> S + Send,
    work: impl FnOnce() -> Result<T>,
) -> Result<(T, Vec<S>)> {
    std::thread::scope(|scope| {
        let ((working, done), pause) = (mpsc::channel::<()>(), Duration::from_millis(millis));
        let sampler = scope.spawn(move || {
            let mut samples = vec![sample()];
            while done.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                samples.push(sample());
            }
            samples
        });
        let result = work()?;
        drop(working);
        Ok((result, sampler.join().expect("the sampler panicked")))
    })
}

/// Returns the largest heap of a process while `work` runs, in MiB.
pub(crate) fn peak_heap<T>(pid: u32, work: impl FnOnce() -> Result<T>) -> Result<(T, f64)> {
    let (result, samples) = sampling(5, || memory_mib(pid, "RssAnon").ok(), work)?;
    Ok((result, max(samples.into_iter().flatten())))
}

/// Returns the median time to sync an append of 4 KiB, in microseconds.
pub(crate) fn sync_micros(dir: &str) -> Result<f64> {
    let (mut file, mut times) = (tempfile::tempfile_in(dir)?, Vec::new());
    for _ in 0..300 {
        file.write_all(&[1; 4096])?;
        let start = Instant::now();
        file.sync_data()?;
        times.push(start.elapsed().as_secs_f64() * 1e6);
    }
    Ok(median(times))
}
