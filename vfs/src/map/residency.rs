//! Finds out whether pages of a map are in the page cache, with few system calls.
//!
//! `mincore` costs about as much as a whole cached lookup, so each result is reused for a while. A page that is evicted
//! meanwhile causes one unexpected fault. After a miss, eviction may be in progress, so results expire much sooner.
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use memmap2::MmapRaw;
use rustix::time::{ClockId, clock_gettime};

/// The pages that one call checks.
const CHUNK_PAGES: usize = 32;

/// How long a result is reused, and how long within `PRESSURE_MS` of a miss.
const REUSE_MS: u32 = 1000;
const REUSE_AFTER_MISS_MS: u32 = 50;
const PRESSURE_MS: u32 = 2000;

/// The time of the last miss. All maps compete for the same memory, so they share it.
static LAST_MISS_MS: AtomicU32 = AtomicU32::new(0);

/// For each chunk, the time of its last check in the upper half, and one bit per cached page in the lower half.
#[derive(Debug, Default)]
pub(super) struct Residency(OnceLock<Box<[AtomicU64]>>);

impl Residency {
    /// The offset of the first page of `range` that is not cached. The range must be within `map`.
    pub(super) fn first_missing(&self, map: &MmapRaw, range: Range<usize>) -> Option<usize> {
        let shift = rustix::param::page_size().trailing_zeros();
        let chunks = self.0.get_or_init(|| {
            let zeroed = Box::new_zeroed_slice((map.len() >> shift) / CHUNK_PAGES + 1);
            // SAFETY: zero is a valid `AtomicU64`. The unused part of a large map then takes no memory.
            unsafe { zeroed.assume_init() }
        });
        let now = now_ms();
        // Another thread may have stored a slightly later time.
        let age = |then: u32| now.wrapping_sub(then).min(then.wrapping_sub(now));
        let max_age = if age(LAST_MISS_MS.load(Relaxed)) < PRESSURE_MS {
            REUSE_AFTER_MISS_MS
        } else {
            REUSE_MS
        };
        let (mut page, end) = (range.start >> shift, range.end.div_ceil(1 << shift));
        while page < end {
            let (chunk, first) = (&chunks[page / CHUNK_PAGES], page - page % CHUNK_PAGES);
            let count = end.min(first + CHUNK_PAGES) - page;
            let wanted = ((1_u64 << count) - 1) << (page - first);
            let mut known = chunk.load(Relaxed);
            if age((known >> 32) as u32) >= max_age || known & wanted != wanted {
                known = u64::from(now) << 32 | cached_pages(map, first << shift, shift);
                chunk.store(known, Relaxed);
            }
            if let missing @ 1.. = wanted & !known {
                LAST_MISS_MS.store(now, Relaxed);
                return Some((first + missing.trailing_zeros() as usize) << shift);
            }
            page += count;
        }
        None
    }
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "only short differences matter"
)]
fn now_ms() -> u32 {
    let now = clock_gettime(ClockId::MonotonicCoarse);
    (now.tv_sec * 1000 + now.tv_nsec / 1_000_000).cast_unsigned() as u32
}

/// One bit for each cached page of the chunk at `offset`.
fn cached_pages(map: &MmapRaw, offset: usize, page_shift: u32) -> u64 {
    let len = (CHUNK_PAGES << page_shift).min(map.len() - offset);
    // A failed call, as under a seccomp filter, leaves all pages marked as cached.
    let mut pages = [1_u8; CHUNK_PAGES];
    let start = map.as_mut_ptr().wrapping_add(offset);
    // SAFETY: the call does not access the range, and writes one byte for each of at most `CHUNK_PAGES` pages.
    unsafe { libc::mincore(start.cast(), len, pages.as_mut_ptr()) };
    let bits = pages.iter().rev();
    bits.fold(0, |all, page| all << 1 | u64::from(page & 1))
}
