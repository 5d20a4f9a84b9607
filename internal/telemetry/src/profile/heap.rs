//! Who holds memory: the stacks of allocations that are not freed yet, one for every so many bytes.
//!
//! The binary's allocator calls [`allocated`] and [`freed`] on every thread, for each block of memory. Until
//! somebody wants profiles they cost one look at a flag.
//!
//! # Invariants
//! 1. Nothing here panics, and memory that is asked for here is not looked at: either would end in the allocator again.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::ffi::c_void;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;

use super::format::{Frame, Profile};

/// Bytes a thread allocates between two samples: Go's rate.
const PERIOD_BYTES: usize = 512 << 10;
/// Longest stack that is kept, in calls.
const MAX_CALLS: usize = 64;
/// Places to count samples in by their address, so that most blocks are freed without a lock.
const COUNTERS: usize = 4096;

static IS_ON: AtomicBool = AtomicBool::new(false);
static SAMPLES: Mutex<BTreeMap<usize, Sample>> = Mutex::new(BTreeMap::new());
static BY_ADDRESS: [AtomicU32; COUNTERS] = [const { AtomicU32::new(0) }; COUNTERS];

thread_local! {
    /// Bytes until this thread's next sample.
    static LEFT: Cell<usize> = const { Cell::new(PERIOD_BYTES) };
    /// Whether this thread is in here, and allocates for itself.
    static IS_BUSY: Cell<bool> = const { Cell::new(false) };
}

/// An allocation that stands for [`PERIOD_BYTES`], or for itself if it is longer.
#[derive(Clone, Debug)]
struct Sample {
    bytes: usize,
    /// Addresses of the calls, innermost first.
    calls: Vec<usize>,
}

/// Begins to take samples.
pub fn watch() {
    IS_ON.store(true, Ordering::Relaxed);
}

/// Notes that a block of this many bytes was given out at this address (0: it was not).
#[inline]
pub fn allocated(address: usize, bytes: usize) {
    if IS_ON.load(Ordering::Relaxed) && address != 0 {
        count(address, bytes);
    }
}

fn count(address: usize, bytes: usize) {
    let left = LEFT.get();
    if bytes < left {
        LEFT.set(left - bytes);
        return;
    }
    if IS_BUSY.replace(true) {
        return;
    }
    LEFT.set(PERIOD_BYTES);
    let mut calls = Vec::new();
    backtrace::trace(|frame| {
        calls.push(frame.ip().addr());
        calls.len() < MAX_CALLS
    });
    if let Some(counter) = counter(address) {
        counter.fetch_add(1, Ordering::Relaxed);
    }
    let former = SAMPLES.lock().insert(address, Sample { bytes, calls });
    drop(former);
    IS_BUSY.set(false);
}

/// Notes that the block at this address is about to be freed.
#[inline]
pub fn freed(address: usize) {
    if IS_ON.load(Ordering::Relaxed) {
        forget(address);
    }
}

fn forget(address: usize) {
    let Some(counter) = counter(address) else {
        return;
    };
    if counter.load(Ordering::Relaxed) == 0 || IS_BUSY.replace(true) {
        return;
    }
    let sample = SAMPLES.lock().remove(&address);
    if sample.is_some() {
        counter.fetch_sub(1, Ordering::Relaxed);
    }
    drop(sample);
    IS_BUSY.set(false);
}

fn counter(address: usize) -> Option<&'static AtomicU32> {
    // Blocks lie on multiples of 16 and more.
    BY_ADDRESS.get((address >> 4) % COUNTERS)
}

/// The profile in pprof's format. Looks names up in the binary's debug information, which takes a while.
///
/// # Errors
/// When it cannot be written.
pub fn profile() -> Result<Vec<u8>, String> {
    let samples: Vec<Sample> = SAMPLES.lock().values().cloned().collect();
    let mut profile = Profile::new(&[("inuse_objects", "count"), ("inuse_space", "bytes")]);
    let mut known = HashMap::new();
    for sample in samples {
        let mut places = Vec::new();
        for call in sample.calls {
            places.extend_from_slice(known.entry(call).or_insert_with(|| named(call)));
        }
        let stack = places.into_iter().skip_while(is_ours);
        let bytes = sample.bytes.max(PERIOD_BYTES);
        let figures = [bytes / sample.bytes.max(1), bytes];
        profile.add(
            stack,
            &figures.map(|figure| i64::try_from(figure).unwrap_or(i64::MAX)),
        );
    }
    let period = i64::try_from(PERIOD_BYTES).unwrap_or(i64::MAX);
    let written = profile.finish(
        SystemTime::now(),
        Duration::ZERO,
        (("space", "bytes"), period),
    );
    written.map_err(|error| error.to_string())
}

/// The places in the source that a call stands for: several where functions were inlined.
fn named(call: usize) -> Vec<Frame> {
    let mut places = Vec::new();
    backtrace::resolve(std::ptr::without_provenance_mut::<c_void>(call), |symbol| {
        let name = symbol.name().map(|name| format!("{name:#}"));
        let file = symbol
            .filename()
            .map(|file| file.to_string_lossy().into_owned());
        places.push(Frame::new(
            name.unwrap_or_else(|| format!("{call:#x}")),
            file.unwrap_or_default(),
            symbol.lineno().unwrap_or_default(),
        ));
    });
    places
}

/// Whether a place belongs to the taking of samples, or to the allocator, and not to who asked for memory.
fn is_ours(place: &Frame) -> bool {
    const FILES: [&str; 3] = ["/backtrace-", "profile/heap.rs", "src/bin/varve.rs"];
    FILES.iter().any(|part| place.file.contains(part)) || place.function.contains("__rust")
}

#[cfg(test)]
mod tests;
