//! Read-ahead for files that are mostly read in small, scattered pieces.
//!
//! Linux takes such reads for a sequence once neighboring pages are cached, and then reads far more than they need.
use std::sync::Mutex;

use crate::fs::File;

/// Linux may ignore the rest of a longer request.
const BLOCK_BYTES: u64 = 128 << 10;
/// A lookup reads a few neighboring nodes, and a scan many.
const READS_IN_A_SCAN: u64 = 16;
/// The largest distance between two reads of a scan.
const MAX_STEP_BYTES: u64 = 16 << 10;
/// A scan of a tree needs one for its leaves and one for their parents, and up to four threads load a tree.
const STREAMS: usize = 8;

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

/// Replaces the kernel's read-ahead: once reads have moved through the file in many short steps, it loads their block and
/// the next one.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct ReadAhead {
    /// The most recently used one is first.
    streams: Mutex<[Stream; STREAMS]>,
}

/// Nearby reads in one direction.
#[derive(Clone, Copy, Debug, Default)]
struct Stream {
    /// The offset of the last read.
    offset: u64,
    reads: u64,
    is_backward: bool,
}

impl Stream {
    fn continues_at(&self, offset: u64) -> bool {
        let keeps_direction = match self.reads {
            0 => false,
            1 => true,
            _ => self.is_backward == (offset < self.offset),
        };
        keeps_direction && (1..=MAX_STEP_BYTES).contains(&offset.abs_diff(self.offset))
    }
}

impl ReadAhead {
    /// Turns the kernel's read-ahead off for `file`.
    pub fn new(file: &dyn File) -> Self {
        disable_read_ahead(file);
        Self::default()
    }

    /// Call this before each read.
    pub fn before_read(&self, file: &dyn File, offset: u64) {
        if let Some(starts) = self.blocks_to_load(offset) {
            #[cfg(target_os = "linux")]
            if let Some(real) = file.as_real() {
                let len = std::num::NonZeroU64::new(BLOCK_BYTES);
                for start in starts {
                    let _only_advice =
                        rustix::fs::fadvise(real, start, len, rustix::fs::Advice::WillNeed);
                }
            }
            #[cfg(not(target_os = "linux"))]
            let _ = (file, starts);
        }
    }

    /// A read that finds the lock taken is not counted, which only affects speed.
    fn blocks_to_load(&self, offset: u64) -> Option<[u64; 2]> {
        let mut streams = self.streams.try_lock().ok()?;
        let found = streams.iter().position(|old| old.continues_at(offset));
        let old = found.map_or_else(Stream::default, |at| streams[at]);
        let new = Stream {
            offset,
            reads: old.reads + 1,
            is_backward: offset < old.offset,
        };
        streams[..=found.unwrap_or(STREAMS - 1)].rotate_right(1);
        streams[0] = new;

        let start = offset - offset % BLOCK_BYTES;
        let next = if new.is_backward {
            start.saturating_sub(BLOCK_BYTES)
        } else {
            start.saturating_add(BLOCK_BYTES)
        };
        let enters_block = offset / BLOCK_BYTES != old.offset / BLOCK_BYTES;
        let is_due = new.reads == READS_IN_A_SCAN || (new.reads > READS_IN_A_SCAN && enters_block);
        is_due.then_some([start, next])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn loaded(offsets: impl Iterator<Item = u64>) -> Vec<[u64; 2]> {
        let ahead = ReadAhead::default();
        let starts = offsets.filter_map(|offset| ahead.blocks_to_load(offset));
        starts.map(|two| two.map(|at| at / BLOCK_BYTES)).collect()
    }

    #[test]
    fn scans_load_each_block_once_and_lookups_none() {
        let nodes = || (0..3 * BLOCK_BYTES / 512).map(|node| node * 512);
        assert_eq!(loaded(nodes()), [[0, 1], [1, 2], [2, 3]]);
        assert_eq!(loaded(nodes().rev()), [[2, 1], [1, 0], [0, 0]]);
        let lookups = (0..400).map(|read| read / 4 * 7 % 13 * BLOCK_BYTES + read % 4 * 512);
        assert!(loaded(lookups).is_empty());
    }

    #[test]
    fn inner_nodes_that_are_stored_together_are_loaded_by_scans_only() {
        // Each parent has eight leaves.
        let parent = |leaf: u64| 9 * BLOCK_BYTES + leaf / 8 * 512;
        let scan = (0..512).flat_map(|leaf| {
            let parent = (leaf % 8 == 0).then(|| parent(leaf));
            parent.into_iter().chain([leaf * 512])
        });
        assert_eq!(loaded(scan), [[0, 1], [9, 10], [1, 2]]);
        let leaves = (0..400).map(|n| n * 317 % 512);
        assert!(loaded(leaves.flat_map(|leaf| [parent(leaf), leaf * 512])).is_empty());
    }
}
