//! Page checksums, which bbolt's format has no room for.
//!
//! The table in memory has the CRC-32 of each run of pages at its first page, and a `prefix` or zero at its other pages.
//! `file` stores it next to the database. An entry changes only while its page is free, so readers of any commit can share
//! the table. Lookups use the finer checksums in `groups`, which exist only in memory.
//!
//! A table that starts from a `checkpoint` reads each chunk of it on first use.
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use varve_backend::Result;

use crate::freelist::Run;
use crate::sparse::Sparse;
use groups::GroupCache;
use record::{Location, LogFile};

mod checkpoint;
pub(crate) mod file;
pub(crate) mod groups;
mod meta_copy;
pub(crate) mod prefix;
mod record;
mod replay;
pub(crate) mod space;
mod stamp;
#[cfg(test)]
mod tests;

/// Part of the format of checkpoints. A chunk's record takes 1.2 KiB, which the first read of one of its pages loads.
const CHUNK_PAGES: u64 = 256;
const CHUNK_LEN: usize = 256;

/// The checksum of a run; never zero.
pub(crate) fn checksum(bytes: &[u8]) -> u32 {
    crc32fast::hash(bytes).max(1)
}

/// A run of pages and its checksum. Entries for runs of no pages hold prefixes and other fields.
pub(crate) type RunChecksum = (Run, u32);

/// The chunk of a page, and its slot there.
#[inline]
fn position(page: u64) -> (usize, usize) {
    let page = usize::try_from(page).unwrap_or(usize::MAX);
    (page / CHUNK_LEN, page % CHUNK_LEN)
}

/// The chunks in which `entry` changes a page below `pages`.
fn chunks_of(entry: RunChecksum, pages: u64) -> Range<usize> {
    let mut prefixes = prefix::decode(entry).map(|(page, _)| page);
    let (start, len) = match prefixes.next() {
        Some(page) => (page, 1 + prefixes.count() as u64),
        None => (entry.0.start, entry.0.len),
    };
    let end = start.saturating_add(len).min(pages);
    if start < end {
        position(start).0..position(end - 1).0 + 1
    } else {
        0..0
    }
}

struct Chunk {
    first_page: u64,
    values: [AtomicU32; CHUNK_LEN],
    /// One bit per page, which is set if its slot holds a prefix.
    prefixes: [AtomicU64; CHUNK_LEN / 64],
}

impl Chunk {
    fn new(index: usize) -> Box<Self> {
        Box::new(Self {
            first_page: index as u64 * CHUNK_PAGES,
            values: [const { AtomicU32::new(0) }; CHUNK_LEN],
            prefixes: [const { AtomicU64::new(0) }; CHUNK_LEN / 64],
        })
    }

    #[inline]
    fn value(&self, page: u64) -> u32 {
        self.values[position(page).1].load(Relaxed)
    }

    fn prefix(&self, page: u64) -> Option<u32> {
        let bits = self.prefixes[position(page).1 / 64].load(Relaxed);
        (bits >> (page % 64) & 1 == 1).then(|| self.value(page))
    }

    fn starts_run(&self, page: u64) -> bool {
        self.value(page) != 0 && self.prefix(page).is_none()
    }

    /// Ignores the pages of other chunks.
    fn set(&self, (run, checksum): RunChecksum) {
        let own = self.first_page..self.first_page + CHUNK_PAGES;
        for page in run.start.max(own.start)..run.start.saturating_add(run.len).min(own.end) {
            self.store(page, if page == run.start { checksum } else { 0 }, false);
        }
        for (page, prefix) in prefix::decode((run, checksum)) {
            if own.contains(&page) {
                self.store(page, prefix, true);
            }
        }
    }

    fn store(&self, page: u64, value: u32, is_prefix: bool) {
        let slot = position(page).1;
        let bits = &self.prefixes[slot / 64];
        let others = bits.load(Relaxed) & !(1 << (page % 64));
        bits.store(others | u64::from(is_prefix) << (page % 64), Relaxed);
        self.values[slot].store(value, Relaxed);
    }

    /// Its pages below `pages` as a checkpoint stores them: one bit per page that has a prefix, and then the values.
    fn encode(&self, pages: u64) -> Vec<u8> {
        let mut bytes = vec![0; CHUNK_LEN / 8];
        for (slot, page) in (0..CHUNK_LEN).zip(self.first_page..pages) {
            bytes[slot / 8] |= u8::from(self.prefix(page).is_some()) << (slot % 8);
            bytes.extend_from_slice(&self.value(page).to_le_bytes());
        }
        bytes
    }

    /// Pages after the end of `bytes` have no value.
    fn decode(index: usize, bytes: &[u8]) -> Box<Self> {
        let chunk = Self::new(index);
        let (bits, values) = bytes.split_at_checked(CHUNK_LEN / 8).unwrap_or_default();
        for (slot, value) in (0..CHUNK_LEN).zip(values.as_chunks().0) {
            let is_prefix = bits[slot / 8] >> (slot % 8) & 1 == 1;
            let page = chunk.first_page + slot as u64;
            chunk.store(page, u32::from_le_bytes(*value), is_prefix);
        }
        chunk
    }

    /// The entries that restore its pages below `pages`.
    fn entries(&self, pages: u64) -> impl Iterator<Item = RunChecksum> {
        let mut pages = self.first_page..pages.min(self.first_page + CHUNK_PAGES);
        std::iter::from_fn(move || {
            loop {
                let start = pages.next()?;
                if self.starts_run(start) {
                    return Some((Run { start, len: 1 }, self.value(start)));
                }
                let second = self.prefix(start + 1).filter(|_| !pages.is_empty());
                let entry = |first| prefix::entry(start, first, second.unwrap_or(0));
                if let Some(entry) = self.prefix(start).and_then(entry) {
                    pages.start += u64::from(second.is_some());
                    return Some(entry);
                }
            }
        })
    }
}

/// The chunks that may still have to be read.
struct Unread {
    log: LogFile,
    locations: Vec<Location>,
    /// By chunk, the entries that are newer than its record.
    newer: HashMap<usize, Vec<RunChecksum>>,
}

#[derive(Clone)]
pub(crate) struct Table(Arc<Shared>);

struct Shared {
    chunks: Sparse<Chunk>,
    /// Held while a chunk is created.
    unread: Mutex<Option<Unread>>,
    groups: GroupCache,
}

impl std::fmt::Debug for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Table").finish_non_exhaustive()
    }
}

impl Table {
    pub(crate) fn new(is_standalone: bool) -> Self {
        Self(Arc::new(Shared {
            chunks: Sparse::new(),
            unread: Mutex::new(None),
            groups: GroupCache::new(is_standalone),
        }))
    }

    /// Makes a new table read its chunks from these records.
    fn start_from(&self, log: LogFile, locations: Vec<Location>) {
        varve_vfs::disable_read_ahead(&*log.file);
        *self.0.unread.lock() = Some(Unread {
            log,
            locations,
            newer: HashMap::new(),
        });
    }

    /// Reads all chunks below `pages`, and closes the file.
    fn read_all(&self, pages: u64) -> Result<()> {
        self.read(0..pages)?;
        *self.0.unread.lock() = None;
        Ok(())
    }

    /// Reads the chunks of these pages.
    pub(crate) fn read(&self, pages: Range<u64>) -> Result<()> {
        let chunks = position(pages.start).0..position(pages.end.next_multiple_of(CHUNK_PAGES)).0;
        chunks
            .into_iter()
            .try_for_each(|index| self.chunk(index).map(drop))
    }

    /// `None` for a chunk without entries.
    #[inline]
    fn chunk(&self, index: usize) -> Result<Option<&Chunk>> {
        match self.0.chunks.get(index) {
            None => self.read_chunk(index),
            found => Ok(found),
        }
    }

    #[cold]
    fn read_chunk(&self, index: usize) -> Result<Option<&Chunk>> {
        let mut unread = self.0.unread.lock();
        if self.0.chunks.get(index).is_none()
            && let Some(unread) = &mut *unread
            && let Some(location) = unread.locations.get(index)
        {
            varve_backend::cached::require_blocking()?;
            let bytes = unread.log.read_at(*location, |record| record.data())?;
            let chunk = Chunk::decode(index, &bytes);
            for entry in unread.newer.remove(&index).unwrap_or_default() {
                chunk.set(entry);
            }
            self.0.chunks.get_or_init(index, || chunk);
        }
        Ok(self.0.chunks.get(index))
    }

    #[inline]
    pub(crate) fn get(&self, page: u64) -> Result<u32> {
        let chunk = self.chunk(position(page).0)?;
        Ok(chunk.map_or(0, |chunk| chunk.value(page)))
    }

    /// `None` also if the chunk is unreadable, which [`Self::get`] reports.
    fn chunk_of(&self, page: u64) -> Option<&Chunk> {
        self.chunk(position(page).0).ok()?
    }

    /// Whether a run starts at `page`, or did before it was freed. Call [`Self::read`] first.
    pub(crate) fn starts_run(&self, page: u64) -> bool {
        self.chunk_of(page)
            .is_some_and(|chunk| chunk.starts_run(page))
    }

    /// Ignores the chunks after that of the last of `pages`. Reads nothing. Only one thread may call this at a time.
    pub(crate) fn set(&self, entry: RunChecksum, pages: u64) {
        for index in chunks_of(entry, pages) {
            if let Some(chunk) = self.0.chunks.get(index) {
                chunk.set(entry);
                continue;
            }
            match &mut *self.0.unread.lock() {
                Some(unread)
                    if index < unread.locations.len() && self.0.chunks.get(index).is_none() =>
                {
                    unread.newer.entry(index).or_default().push(entry);
                }
                _ => {
                    let chunk = self.0.chunks.get_or_init(index, || Chunk::new(index));
                    chunk.set(entry);
                }
            }
        }
    }

    /// Whether `bytes` are known to be the intact `pages` of `run`. False if their prefixes are missing.
    pub(crate) fn pages_match(&self, run: Run, pages: Range<u64>, bytes: &[u8]) -> bool {
        let prefix = |page| self.chunk_of(page)?.prefix(page);
        let before = if pages.start == run.start {
            Some(0)
        } else {
            prefix(pages.start)
        };
        let after = if pages.end == run.end() {
            self.get(run.start).ok()
        } else {
            prefix(pages.end)
        };
        before.zip(after).is_some_and(|(before, after)| {
            let mut crc = crc32fast::Hasher::new_with_initial(before);
            crc.update(bytes);
            crc.finalize() == after
        })
    }

    /// Ties a group's checksum to the current contents of `page`. The multiplication keeps the two CRCs, which are
    /// linear, from canceling out. `None` if the page's chunk has not been read.
    #[inline]
    fn group_entry(&self, page: u64, checksum: u32) -> Option<u32> {
        let chunk = self.0.chunks.get(position(page).0)?;
        Some(checksum ^ chunk.value(page).wrapping_mul(0x9e37_79b1))
    }

    /// Records the checksum of a group of elements that was verified.
    pub(crate) fn cache_group(&self, page: u64, group: usize, checksum: u32) {
        if let Some(entry) = self.group_entry(page, checksum) {
            self.0.groups.set(page, group, entry);
        }
    }

    /// Whether the group had this checksum when it was verified.
    #[inline]
    pub(crate) fn group_matches(&self, page: u64, group: usize, checksum: u32) -> bool {
        let cached = self.0.groups.get(page, group);
        cached.is_some() && cached == self.group_entry(page, checksum)
    }

    /// Loads the entries of `page` into the CPU cache, so that these misses overlap with those of the page itself.
    #[inline]
    pub(crate) fn preload(&self, page: u64) {
        std::hint::black_box(self.group_matches(page, 0, 0));
    }

    /// A chunk's pages below `pages`, as a checkpoint stores them.
    fn encode(&self, index: usize, pages: u64) -> Result<Vec<u8>> {
        let chunk = self.chunk(index)?;
        Ok(chunk.map_or_else(Vec::new, |chunk| chunk.encode(pages)))
    }

    /// The entries that restore a chunk's pages below `pages`.
    fn entries(&self, index: usize, pages: u64) -> Result<impl Iterator<Item = RunChecksum>> {
        let chunk = self.chunk(index)?;
        Ok(chunk
            .into_iter()
            .flat_map(move |chunk| chunk.entries(pages)))
    }
}
