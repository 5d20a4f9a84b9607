//! A cache of checksums over groups of a node's elements, so that a lookup need not read the whole node.
//!
//! Entries have no tags and are never invalidated. The caller mixes the node's own checksum into each entry, so an entry
//! of another page, or of an earlier use of the same page, is an ordinary mismatch. Entries are therefore independent of
//! each other, and concurrent readers need no lock.
//!
//! A lookup verifies only each child pointer that it follows and the element that it finds. It uses checksums of groups
//! of elements, which are computed from verified pages and exist only in memory. If the key is not found, the search is
//! repeated with every node on its path verified in full.
//!
//! Verified pointers lead only to the bucket's own pages in the reader's commit, where each key occurs once. Corruption
//! elsewhere in a node can therefore misdirect a search and cause a miss, but cannot produce a wrong or stale value.
//!
//! The cache of these checksums grows on demand by 64 bytes per page, up to 48 MiB. Beyond 3 GiB of 4 KiB pages (6 GiB
//! if leaves have at most eight rows), pages evict each other's entries, and more lookups verify a full node. With
//! `open_standalone`, these limits are a third. The table of page checksums takes another 4 bytes per page.
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// The maximum number of groups in a node. Their checksums fill one CPU cache line.
pub(crate) const GROUPS: usize = 16;
/// Lines are allocated on first use, 64 KiB at a time.
const CHUNK_LINES: usize = 1024;
/// Limits the cache to 48 MiB.
const CHUNKS: usize = 768;
/// A standalone file reads most rows through locators, and its process may have little memory. This is 16 MiB.
const STANDALONE_CHUNKS: usize = 256;

#[derive(Default)]
#[repr(align(64))]
struct Line([AtomicU32; GROUPS]);

pub(super) struct GroupCache(Box<[OnceLock<Box<[Line]>>]>);

impl GroupCache {
    pub(super) fn new(is_standalone: bool) -> Self {
        let chunks = if is_standalone {
            STANDALONE_CHUNKS
        } else {
            CHUNKS
        };
        Self((0..chunks).map(|_| OnceLock::new()).collect())
    }

    /// The chunk, line and slot of a group.
    #[inline]
    fn position(&self, page: u64, group: usize) -> (usize, usize, usize) {
        let page = usize::try_from(page).unwrap_or(0);
        // Constant divisors compile to multiplications.
        let split = |chunks: usize| (page / CHUNK_LINES / chunks, page / CHUNK_LINES % chunks);
        let (lap, chunk) = if self.0.len() == CHUNKS {
            split(CHUNKS)
        } else {
            split(STANDALONE_CHUNKS)
        };
        // Two pages that share a line do not evict each other if they have at most eight groups each.
        let slot = (group + lap * (GROUPS / 2)) % GROUPS;
        (chunk, page % CHUNK_LINES, slot)
    }

    #[inline]
    pub(super) fn get(&self, page: u64, group: usize) -> Option<u32> {
        let (chunk, line, slot) = self.position(page, group);
        Some(self.0[chunk].get()?[line].0[slot].load(Relaxed))
    }

    pub(super) fn set(&self, page: u64, group: usize, entry: u32) {
        let (chunk, line, slot) = self.position(page, group);
        let lines =
            self.0[chunk].get_or_init(|| (0..CHUNK_LINES).map(|_| Line::default()).collect());
        lines[line].0[slot].store(entry, Relaxed);
    }
}
