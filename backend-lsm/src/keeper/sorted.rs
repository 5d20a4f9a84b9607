//! Writing sorted files: what is moved, merged, or too much for memory.
//!
//! # Layout
//! `<number>.run`: the head, then per part its blocks of pairs and its index. A part is not continued in the next
//! file; the next one begins a part of its own. A file with a dictionary has one copy after the head, and another at its end.
//!
//! # Failure model
//! Nothing refers to these files before they are durable with their names. What a crash leaves of them is removed
//! when the store is opened, and what an error leaves is removed at once.
use std::sync::Arc;

use bytes::Bytes;
use varve_backend::{Error, ErrorKind, Result};
use varve_vfs::{File, OpenOptions};

use super::pace::Pace;
use super::train::Codec;
use crate::append::write_in_pieces;
use crate::content::dead::Dead;
use crate::content::index::Extent;
use crate::content::part::{Part, Summary};
use crate::content::run::Slot;
use crate::file::{DICTIONARY_OFFSET, DataFile, file_path};
use crate::format::block::{Blocks, Encoding, HEADER_LEN, Kind, Place};
use crate::format::cells::{CELL_BYTES, Cells, Spot, shared_len};
use crate::format::pairs::Gathered;
use crate::format::wire::put_u64;
use crate::log::{Format, Head};
use crate::manifest::FileState;
use crate::store::Store;

/// The size of a block before compression. Larger blocks compress better, but a lookup decompresses a whole one.
const PACKED_BYTES: usize = 2 << 10;
/// The body size of an uncompressed block.
const RAW_BYTES: usize = CELL_BYTES - HEADER_LEN;
/// The limit on a cell's keys and values, because the first lookup in a cell decompresses all of its blocks.
const CELL_RAW_BYTES: u64 = 32 << 10;
/// Blocks are written when there are so many bytes of them.
const WRITE_BYTES: usize = 1 << 20;

/// A part whose file is not finished.
#[derive(Debug)]
struct Draft {
    /// What it belongs to, as the caller counts.
    tag: usize,
    bucket: u32,
    summary: Summary,
    extent: Extent,
}

#[derive(Debug)]
struct Open {
    number: u64,
    handle: Arc<dyn File>,
    blocks: Blocks,
    drafts: Vec<Draft>,
}

/// What was written.
#[derive(Debug, Default)]
pub(crate) struct Written {
    pub(crate) files: Vec<FileState>,
    /// Parts in the order in which they were written.
    parts: Vec<(usize, Part)>,
}

impl Written {
    /// The parts that belong together, as a version sees them.
    pub(crate) fn slots(&self, tag: usize) -> Vec<Slot> {
        let ours = self.parts.iter().filter(|(of, _)| *of == tag);
        ours.map(|(_, part)| Slot::new(Arc::new(part.clone()), Dead::default()))
            .collect()
    }
}

#[derive(Debug)]
pub(crate) struct Sorter<'a> {
    store: &'a Store,
    pace: Pace<'a>,
    codec: Codec,
    is_interruptible: bool,
    /// The number and size of each file that is removed unless the sorter finishes.
    created: Vec<(u64, u64)>,
    written: Written,
    open: Option<Open>,
    tag: usize,
    bucket: u32,
    gathered: Gathered,
    /// Its keys and values before compression.
    gathered_bytes: u64,
    /// Memory for the next block. Allocating it for each large value would cost page faults.
    body: Vec<u8>,
    first: Vec<u8>,
    last: Vec<u8>,
    /// The first key and location of each cell of the part.
    cells: Vec<(Bytes, Spot)>,
    /// The keys and values in the last cell.
    cell_raw_bytes: u64,
    raw_bytes: u64,
    entries: u32,
}

impl<'a> Sorter<'a> {
    pub(super) fn new(store: &'a Store, codec: Codec) -> Self {
        Self {
            store,
            pace: Pace::new(store),
            codec,
            is_interruptible: false,
            created: Vec::new(),
            written: Written::default(),
            open: None,
            tag: 0,
            bucket: 0,
            gathered: Gathered::default(),
            gathered_bytes: 0,
            body: Vec::new(),
            first: Vec::new(),
            last: Vec::new(),
            cells: Vec::new(),
            cell_raw_bytes: 0,
            raw_bytes: 0,
            entries: 0,
        }
    }

    /// Makes it fail with `Closed` once a caller waits for the keeper.
    pub(super) const fn interruptible(mut self) -> Self {
        self.is_interruptible = true;
        self
    }

    /// What follows belongs to this.
    pub(crate) fn begin(&mut self, tag: usize, bucket: u32) -> Result<()> {
        self.end_part()?;
        (self.tag, self.bucket) = (tag, bucket);
        self.last.clear();
        Ok(())
    }

    /// Appends a pair whose key is greater than the one before.
    pub(crate) fn add(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        if *key <= self.last[..] {
            let what = format!("key \"{}\" is out of order", key.escape_ascii());
            return Err(ErrorKind::Content { what }.into());
        }
        let (target, stored_len) = match &mut self.codec {
            Codec::Plain => (RAW_BYTES, value.len()),
            Codec::Blocks(_) => (PACKED_BYTES, value.len()),
            Codec::Values(packer) => (RAW_BYTES, packer.pack(value).len()),
        };
        if !self.gathered.fits(key.len() + stored_len, target) {
            self.end_block()?;
        }
        if self.gathered.count() == 0 {
            self.first.clear();
            self.first.extend_from_slice(key);
        }
        match &self.codec {
            Codec::Values(packer) => self.gathered.push(key, packer.latest()),
            Codec::Plain | Codec::Blocks(_) => self.gathered.push(key, value),
        }
        self.gathered_bytes += (key.len() + value.len()) as u64;
        self.last.clear();
        self.last.extend_from_slice(key);
        Ok(())
    }

    fn open_file(&mut self) -> Result<&mut Open> {
        let open = match self.open.take() {
            Some(open) => open,
            None => {
                let number = self.store.take_number();
                let path = file_path(&self.store.dir, number, false);
                let handle = self.store.fs.open(&path, OpenOptions::create_new());
                let handle = handle.map_err(|e| Error::io("create", &path, e))?;
                self.created.push((number, 0));
                let mut blocks = Blocks::new(
                    Vec::new(),
                    Place {
                        file: number,
                        offset: 0,
                    },
                    0,
                );
                let format = match self.codec {
                    Codec::Values(_) => Format::V2,
                    Codec::Plain | Codec::Blocks(_) => Format::V1,
                };
                let head = Head {
                    format,
                    ..Head::default()
                };
                head.begin(&mut blocks);
                debug_assert_eq!(blocks.end(), DICTIONARY_OFFSET);
                put_dictionary(&mut blocks, &self.codec);
                Open {
                    number,
                    handle: handle.into(),
                    blocks,
                    drafts: Vec::new(),
                }
            }
        };
        Ok(self.open.insert(open))
    }

    fn end_block(&mut self) -> Result<()> {
        let entries = self.gathered.count();
        if entries == 0 {
            return Ok(());
        }
        let (store, bucket) = (self.store, self.bucket);
        if self.is_interruptible && store.is_keeper_awaited() {
            return Err(ErrorKind::Closed.into());
        }
        let raw_bytes = std::mem::take(&mut self.gathered_bytes);
        let mut body = std::mem::take(&mut self.body);
        body.clear();
        self.gathered.finish(&mut body);
        self.pace.spend(body.len() as u64);
        let (packed, encoding) = match &mut self.codec {
            Codec::Plain => (None, Encoding::Plain),
            Codec::Blocks(packer) => match packer.pack(&body) {
                Some(packed) => (Some(packed), Encoding::Packed),
                None => (None, Encoding::Plain),
            },
            Codec::Values(_) => (None, Encoding::Values),
        };
        let blocks = &mut self.open_file()?.blocks;
        let offset = blocks.end();
        blocks.begin(Kind::Pairs, bucket, entries);
        blocks
            .body()
            .extend_from_slice(packed.as_ref().unwrap_or(&body));
        blocks.set_encoding(encoding);
        let len = blocks.end() - offset;
        let is_full = blocks.end() >= store.file_target();
        self.body = body;
        let spot = Spot {
            offset,
            len: u32::try_from(len).unwrap_or(u32::MAX),
            ordinal: self.entries,
        };
        self.cell_raw_bytes += raw_bytes;
        let last = self
            .cells
            .last_mut()
            .filter(|_| self.cell_raw_bytes <= CELL_RAW_BYTES);
        if !last.is_some_and(|(_, cell)| cell.absorb(spot)) {
            self.cells.push((Bytes::copy_from_slice(&self.first), spot));
            self.cell_raw_bytes = raw_bytes;
        }
        self.entries += entries;
        self.raw_bytes += raw_bytes;
        self.write_some(WRITE_BYTES)?;
        if is_full {
            self.end_part()?;
            self.end_file()?;
        }
        Ok(())
    }

    fn end_part(&mut self) -> Result<()> {
        if self.gathered.count() > 0 {
            self.end_block()?;
        }
        let cells = std::mem::take(&mut self.cells);
        let (Some((first, _)), Some(open)) = (cells.first(), &mut self.open) else {
            return Ok(());
        };
        let mut index = Cells::new(shared_len(first, &self.last));
        for (key, spot) in &cells {
            index.push(key, *spot);
        }
        let extent = put_index(&mut open.blocks, self.bucket, &index);
        open.drafts.push(Draft {
            tag: self.tag,
            bucket: self.bucket,
            summary: Summary {
                first: first.clone(),
                last: Bytes::copy_from_slice(&self.last),
                entries: std::mem::take(&mut self.entries),
                raw_bytes: std::mem::take(&mut self.raw_bytes),
                stored_bytes: cells.iter().map(|(_, spot)| u64::from(spot.len)).sum(),
            },
            extent,
        });
        Ok(())
    }

    fn write_some(&mut self, from_bytes: usize) -> Result<()> {
        let Some(open) = &mut self.open else {
            return Ok(());
        };
        if open.blocks.len() < from_bytes {
            return Ok(());
        }
        let (handle, store, number) = (&open.handle, self.store, open.number);
        open.blocks.hand_over(|bytes, offset| {
            let written = write_in_pieces(&**handle, bytes, offset);
            let path = || file_path(&store.dir, number, false);
            written.map_err(|e| Error::io("write", path(), e))?;
            store.count_bytes(0, bytes.len() as u64);
            if let Some((_, size)) = self.created.last_mut() {
                *size += bytes.len() as u64;
            }
            Ok::<_, Error>(())
        })?;
        // Commits would wait behind one sync of the whole file. Without a rate limit, throughput counts more.
        if from_bytes > 0 && store.options.rewrite_bytes_per_second.is_some() {
            let synced = handle.sync_data();
            synced.map_err(|e| Error::io("sync", file_path(&store.dir, number, false), e))?;
        }
        Ok(())
    }

    fn end_file(&mut self) -> Result<()> {
        let open = self.open.as_mut();
        let dictionary_span = open.map_or(0, |open| put_dictionary(&mut open.blocks, &self.codec));
        self.write_some(0)?;
        let Some(open) = self.open.take() else {
            return Ok(());
        };
        let path = file_path(&self.store.dir, open.number, false);
        let synced = open.handle.sync_data();
        synced.map_err(|e| Error::io("sync", &path, e))?;
        let len = open.blocks.end();
        let map = self.store.options.mmap.then_some(len);
        let mut file = DataFile::new(open.number, path, &open.handle, len, map)?;
        file.dictionary_span = dictionary_span;
        let file = Arc::new(file);
        file.use_own_read_ahead();
        self.written.files.push(FileState {
            number: open.number,
            len,
            is_log: false,
            dictionary_span,
        });
        for draft in open.drafts {
            let (cache, extent) = (&self.store.cache, Some(draft.extent));
            let part = Part::stored(&file, cache, draft.bucket, draft.summary, extent);
            self.written.parts.push((draft.tag, part));
        }
        Ok(())
    }

    /// Everything is durable with its name.
    pub(crate) fn finish(mut self) -> Result<Written> {
        self.end_part()?;
        self.end_file()?;
        if !self.written.files.is_empty() {
            self.store.sync_dir()?;
        }
        self.created.clear();
        Ok(std::mem::take(&mut self.written))
    }
}

impl Drop for Sorter<'_> {
    fn drop(&mut self) {
        for &(number, size) in &self.created {
            // If this fails, the next open removes the file.
            let path = file_path(&self.store.dir, number, false);
            if self.store.fs.remove_file(&path).is_ok() {
                self.store.count_bytes(size, 0);
            }
        }
    }
}

/// Appends the dictionary, if there is one. Returns its size with header and padding.
fn put_dictionary(blocks: &mut Blocks, codec: &Codec) -> u32 {
    let start = blocks.end();
    if let Codec::Values(packer) = codec {
        blocks.begin(Kind::Dictionary, 0, 1);
        blocks.body().extend_from_slice(packer.dictionary());
    }
    u32::try_from(blocks.end() - start).expect("a dictionary has at most 16 KiB")
}

/// Appends the index of a part. Returns where it stands.
pub(crate) fn put_index(blocks: &mut Blocks, bucket: u32, cells: &Cells) -> Extent {
    let offset = blocks.end();
    let count = u32::try_from(cells.len()).expect("a part has fewer cells than pairs");
    blocks.begin(Kind::Index, bucket, count);
    cells.encode(blocks.body());
    let len = u32::try_from(blocks.unpadded_end() - offset).unwrap_or(u32::MAX);
    if cells.has_ties() {
        blocks.begin(Kind::Index, bucket, count);
        for tail in cells.tails() {
            put_u64(blocks.body(), *tail);
        }
    }
    Extent { offset, len }
}
