//! Checkpoints in the checksum log, from which opening starts (`docs/formats/btree.md`).
//!
//! A checkpoint has a compact copy of each changed chunk of the table, a map of the live pages, and then a directory of these
//! records and of the unchanged chunks. A replay of the whole log skips all of that, so the earlier records must have the same table.
use varve_backend::Result;

use super::record::{Location, Record, Writer, field, word_of};
use super::{CHUNK_PAGES, RunChecksum, Table, chunks_of, position};
use crate::live::LivePages;

const FIELD: u32 = 15;
/// The first word of a record, which has its type and version.
const DIRECTORY_3: u64 = 0x301;
const PAGE_MAP_1: u64 = 0x102;

/// Opening reads at least this much of the log after a checkpoint before another one is worth writing.
pub(super) const MIN_TAIL_BYTES: u64 = 64 << 10;
/// The log also grows by this much for each page that the next checkpoint has to store, which is nearly its cost.
const TAIL_BYTES_PER_PAGE: u64 = 4;

/// The contents of a directory record.
pub(super) struct Directory {
    pub(super) page_map: Location,
    pub(super) chunks: Vec<Location>,
}

impl Directory {
    /// `None` for any other record.
    pub(super) fn decode(record: &Record<'_>) -> Option<Self> {
        let mut words = record.entries().map_while(|entry| word_of(FIELD, entry));
        words.next().filter(|word| *word == DIRECTORY_3)?;
        let mut locations = std::iter::from_fn(|| {
            let (offset, header) = (words.next()?, words.next()?);
            Some(Location { offset, header })
        });
        Some(Self {
            page_map: locations.next()?,
            chunks: locations.collect(),
        })
    }
}

/// The newest checkpoint of an open log.
#[derive(Debug)]
pub(super) struct Checkpoint {
    /// The start and the end of its directory record.
    pub(super) offset: u64,
    pub(super) end: u64,
    /// `None` for a chunk that has changed since.
    chunks: Vec<Option<Location>>,
}

fn chunk_count(pages: u64) -> usize {
    position(pages.next_multiple_of(CHUNK_PAGES)).0
}

impl Checkpoint {
    pub(super) fn new(offset: u64, end: u64, chunks: &[Location]) -> Self {
        Self {
            offset,
            end,
            chunks: chunks.iter().copied().map(Some).collect(),
        }
    }

    /// Writes a checkpoint of a commit with so many `pages`. It refers to the unchanged chunks of `previous`.
    pub(super) fn write(
        writer: &mut Writer<'_>,
        previous: Option<&Self>,
        (table, live, pages): (&Table, &LivePages, u64),
    ) -> Result<Self> {
        let mut chunks = Vec::new();
        for index in 0..chunk_count(pages) {
            chunks.push(match previous.and_then(|old| old.unchanged(index)) {
                Some(location) => location,
                None => writer.data(&table.encode(index, pages)?)?,
            });
        }
        let fields = |word| field(FIELD, word);
        let words = std::iter::once(PAGE_MAP_1).chain(encode_page_map(live.words()));
        let page_map = writer.record(words.map(fields))?;
        let locations = std::iter::once(&page_map).chain(&chunks);
        let words = locations.flat_map(|location| [location.offset, location.header]);
        let directory = writer.record(std::iter::once(DIRECTORY_3).chain(words).map(fields))?;
        Ok(Self::new(directory.offset, writer.offset, &chunks))
    }

    fn unchanged(&self, index: usize) -> Option<Location> {
        *self.chunks.get(index)?
    }

    /// Records a later entry. Pages that have left the file count too, because it may grow again.
    pub(super) fn add(&mut self, entry: RunChecksum) {
        for index in chunks_of(entry, self.chunks.len() as u64 * CHUNK_PAGES) {
            self.chunks[index] = None;
        }
    }

    /// Whether a log that ends at `end` should get another checkpoint.
    pub(super) fn is_outdated(&self, end: u64, pages: u64) -> bool {
        let tail = end - self.end;
        tail > MIN_TAIL_BYTES && {
            let changed = (0..chunk_count(pages)).filter(|index| self.unchanged(*index).is_none());
            // Every checkpoint has a directory and a page map, which grow with the file.
            tail > TAIL_BYTES_PER_PAGE * (changed.count() as u64 * CHUNK_PAGES + pages / 32)
        }
    }
}

/// Each group of 64 words becomes a mask of those that are not all ones, followed by them. The last group is padded with zeros.
fn encode_page_map(words: &[u64]) -> impl Iterator<Item = u64> {
    words.chunks(64).flat_map(|group| {
        let bits = group.iter().enumerate();
        let full = bits.fold(0, |mask, (at, word)| {
            mask | u64::from(*word == u64::MAX) << at
        });
        std::iter::once(!full).chain(group.iter().copied().filter(|word| *word != u64::MAX))
    })
}

/// The first `len` words of a page map. `None` for any other record.
pub(super) fn decode_page_map(record: &Record<'_>, len: usize) -> Option<Vec<u64>> {
    let mut stored = record.entries().map_while(|entry| word_of(FIELD, entry));
    stored.next().filter(|word| *word == PAGE_MAP_1)?;
    let mut words = Vec::with_capacity(len + 64);
    while words.len() < len
        && let Some(mask) = stored.next()
    {
        words.extend((0..64).map(|at| match mask >> at & 1 {
            0 => u64::MAX,
            _ => stored.next().unwrap_or(0),
        }));
    }
    words.resize(len, 0);
    Some(words)
}
