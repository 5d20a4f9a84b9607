//! Read-ahead for files that are mostly read in small, scattered pieces.
//!
//! Linux takes such reads for a sequence once neighboring pages are cached, and then reads far more than they need.
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::fs::File;

/// Linux may ignore the rest of a longer request.
const BLOCK_BYTES: u64 = 128 << 10;
/// A lookup reads a few neighboring nodes, and a scan many.
const READS_IN_A_SCAN: u64 = 16;

/// Turns the kernel's read-ahead off for this handle.
#[doc(hidden)]
pub fn disable_read_ahead(file: &dyn File) {
    #[cfg(target_os = "linux")]
    if let Some(real) = file.as_real() {
        let _only_advice = rustix::fs::fadvise(real, 0, None, rustix::fs::Advice::Random);
    }
    #[cfg(not(target_os = "linux"))]
    let _ = file;
}

/// Replaces the kernel's read-ahead: after many consecutive reads in a block of the file, it loads that and the next one.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct ReadAhead {
    /// The offset of the last read's block, plus the number of consecutive reads in it.
    streak: AtomicU64,
}

impl ReadAhead {
    /// Turns the kernel's read-ahead off for `file`.
    pub fn new(file: &dyn File) -> Self {
        disable_read_ahead(file);
        Self::default()
    }

    /// Call this before each read.
    pub fn before_read(&self, file: &dyn File, offset: u64) {
        if let Some(start) = self.block_to_load(offset) {
            #[cfg(target_os = "linux")]
            if let Some(real) = file.as_real() {
                let len = std::num::NonZeroU64::new(BLOCK_BYTES);
                for start in [start, start + BLOCK_BYTES] {
                    let _only_advice =
                        rustix::fs::fadvise(real, start, len, rustix::fs::Advice::WillNeed);
                }
            }
            #[cfg(not(target_os = "linux"))]
            let _ = (file, start);
        }
    }

    /// Concurrent readers can miscount, which only affects speed.
    fn block_to_load(&self, offset: u64) -> Option<u64> {
        let start = offset - offset % BLOCK_BYTES;
        let earlier = self.streak.load(Relaxed).wrapping_sub(start);
        let reads = if earlier < BLOCK_BYTES {
            earlier + 1
        } else {
            1
        };
        if reads <= READS_IN_A_SCAN {
            self.streak.store(start + reads, Relaxed);
        }
        (reads == READS_IN_A_SCAN).then_some(start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn loaded(offsets: impl Iterator<Item = u64>) -> Vec<u64> {
        let ahead = ReadAhead::default();
        let starts = offsets.filter_map(|offset| ahead.block_to_load(offset));
        starts.map(|start| start / BLOCK_BYTES).collect()
    }

    #[test]
    fn scans_load_each_block_once_and_lookups_none() {
        let nodes = || (0..3 * BLOCK_BYTES / 512).map(|node| node * 512);
        assert_eq!(loaded(nodes()), [0, 1, 2]);
        assert_eq!(loaded(nodes().rev()), [2, 1, 0]);
        let lookups = (0..400).map(|read| read / 4 * 7 % 13 * BLOCK_BYTES + read % 4 * 512);
        assert_eq!(loaded(lookups), [0; 0]);
    }
}
