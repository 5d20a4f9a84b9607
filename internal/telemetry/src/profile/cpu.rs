//! Where the processor's time goes: stacks of running threads, sampled by a timer of the system.

use std::time::Duration;

use pprof::{ProfilerGuard, ProfilerGuardBuilder, Symbol};

use super::format::{Frame, Profile};

/// Samples a second: Go's rate.
const FREQUENCY: i32 = 100;
/// Code in which a thread may hold a lock that taking its stack needs. It is not sampled.
const LEFT_OUT: [&str; 4] = ["libc", "libgcc", "pthread", "vdso"];

/// Watches the process for a while, and gives a profile in pprof's format.
///
/// # Errors
/// While somebody else does the same, or when the system refuses.
pub async fn profile(time: Duration) -> Result<Vec<u8>, String> {
    let sampling = ProfilerGuardBuilder::default()
        .frequency(FREQUENCY)
        .blocklist(&LEFT_OUT)
        .build()
        .map_err(|error| format!("failed to collect a CPU profile: {error}"))?;
    tokio::time::sleep(time).await;
    // Names are looked up in the binary's debug information.
    let written = tokio::task::spawn_blocking(move || write(&sampling, time));
    written.await.map_err(|error| error.to_string())?
}

fn write(sampling: &ProfilerGuard<'_>, time: Duration) -> Result<Vec<u8>, String> {
    let report = sampling
        .report()
        .build()
        .map_err(|error| error.to_string())?;
    let period = 1_000_000_000 / i64::from(FREQUENCY);
    let figure = ("cpu", "nanoseconds");
    let mut profile = Profile::new(&[("samples", "count"), figure]);
    for (stack, count) in &report.data {
        let count = i64::try_from(*count).unwrap_or(i64::MAX);
        let places = stack.frames.iter().flatten().map(place);
        profile.add(places, &[count, count.saturating_mul(period)]);
    }
    let written = profile.finish(report.timing.start_time, time, (figure, period));
    written.map_err(|error| error.to_string())
}

fn place(symbol: &Symbol) -> Frame {
    let file = symbol.filename().into_owned();
    Frame::new(symbol.name(), file, symbol.lineno())
}
