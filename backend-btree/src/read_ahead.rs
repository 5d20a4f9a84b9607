//! Prefetches the pages of scans, walks and multi-row lookups.
//!
//! The map has no kernel read-ahead, so a point lookup reads only its own pages. Other readers name their next pages in
//! batches. If one of those waits for the disk, the rest are requested together.
//!
//! Large reads are much cheaper per byte, but only pay off if the data stays cached. Once batches have missed a
//! thirty-second of the file, each cold batch therefore also loads the surrounding regions. A region is loaded once per
//! period, which bounds the waste if the file does not fit in memory.
use std::collections::HashSet;
use std::ops::Range;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use varve_vfs::Map;

#[cfg(test)]
mod tests;

/// The most pages that a traversal should name at once.
pub(crate) const BATCH_PAGES: usize = 128;

/// Pages that are probed per clock reading.
const PROBE_PAGES: usize = 8;

const REGION_BYTES: usize = 2 << 20;

/// Regions are loaded after misses of the file's length divided by this, and at least [`MIN_MISSED_BYTES`].
const MISSED_DIVISOR: usize = 32;
const MIN_MISSED_BYTES: usize = 1 << 20;

/// A period ends after this long without a miss, or after misses of twice the file's length.
const IDLE: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct ReadAhead {
    period: Mutex<Period>,
}

impl ReadAhead {
    /// Prefetches `extent` bytes at each of `offsets`, which are within the file, unless they are cached.
    pub(crate) fn load(&self, map: &Map, file_len: usize, extent: usize, offsets: &[usize]) {
        let (mut rest, mut count) = (offsets, 1);
        while !rest.is_empty() {
            let (probed, later) = rest.split_at(count.min(rest.len()));
            if map.waits_for_disk(probed.iter().copied()) {
                let plan = self
                    .period
                    .lock()
                    .plan(Instant::now(), file_len, extent, rest);
                for range in plan {
                    map.will_need(range.start, range.len());
                }
                return;
            }
            (rest, count) = (later, (2 * count).min(PROBE_PAGES));
        }
    }
}

#[derive(Debug, Default)]
struct Period {
    last_miss: Option<Instant>,
    missed_bytes: usize,
    loaded_regions: HashSet<usize>,
}

impl Period {
    /// The ranges to request for a batch of cold pages, most urgent first.
    fn plan(
        &mut self,
        now: Instant,
        file_len: usize,
        extent: usize,
        offsets: &[usize],
    ) -> Vec<Range<usize>> {
        let was_idle = self.last_miss.is_some_and(|last| now - last > IDLE);
        if was_idle || self.missed_bytes / 2 > file_len {
            *self = Self::default();
        }
        self.last_miss = Some(now);
        self.missed_bytes += offsets.len() * extent;

        let mut sorted = offsets.to_vec();
        sorted.sort_unstable();
        let mut ranges: Vec<Range<usize>> = Vec::new();
        for offset in sorted {
            match ranges.last_mut() {
                Some(last) if offset <= last.end => last.end = offset + extent,
                _ => ranges.push(offset..offset + extent),
            }
        }
        if self.missed_bytes > MIN_MISSED_BYTES.max(file_len / MISSED_DIVISOR) {
            // The following region keeps the disk busy while a sequential reader works through this one.
            let regions = offsets.iter().map(|offset| offset / REGION_BYTES);
            let starts = regions
                .flat_map(|region| [region, region + 1])
                .filter(|region| self.loaded_regions.insert(*region))
                .map(|region| region * REGION_BYTES)
                .filter(|start| *start < file_len);
            ranges.extend(starts.take(2).map(|start| start..start + REGION_BYTES));
        }
        ranges
    }
}
