//! Compressed blocks, and those of them that were unpacked lately.
//!
//! Rewrites pack what has become cold; reads unpack whole blocks and find them in the cache next time.
//!
//! # Layout
//! The body of a packed block: its length before (u32), then a zstd frame.
//!
//! # Invariants
//! 1. The cache holds at most as many bytes as it was told, and forgets first what was not asked for since it was
//!    last looked at.
use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::hash::{BuildHasherDefault, Hasher};

use bytes::Bytes;
use parking_lot::Mutex;
use zstd::bulk::Compressor;
use zstd::zstd_safe::{CParameter, DCtx};

use crate::format::block::Place;
use crate::format::wire::{Reader, put_u32};

#[cfg(test)]
mod tests;

/// What is longer is not packed, and what claims to be is not unpacked.
pub(super) const MAX_BYTES: u32 = 1 << 23;
/// If a block needs coded literals, this many more are assumed to, which saves compressing them twice.
const CODED_BLOCKS: u32 = 15;

/// Compresses the blocks of a file with one zstd context.
pub(crate) struct Packer {
    level: i32,
    context: Compressor<'static>,
    /// The blocks left before uncoded literals are tried again.
    coded_blocks: u32,
}

impl fmt::Debug for Packer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Packer(level {})", self.level)
    }
}

impl Packer {
    /// `None` for level 0, which means no compression.
    pub(crate) fn new(level: i32) -> Option<Self> {
        let context = (level > 0).then(|| Compressor::new(level))?.ok()?;
        Some(Self {
            level,
            context,
            coded_blocks: 0,
        })
    }

    /// The compressed form of a body, if it saves an eighth.
    ///
    /// Building the Huffman table takes longer than the rest of decoding a small block. Level 1 therefore stores
    /// literals uncoded, unless repetitions alone save less than a quarter.
    pub(crate) fn pack(&mut self, body: &[u8]) -> Option<Vec<u8>> {
        let len = u32::try_from(body.len())
            .ok()
            .filter(|len| *len <= MAX_BYTES)?;
        let mut uncoded = None;
        if self.coded_blocks > 0 {
            self.coded_blocks -= 1;
        } else if self.level == 1 {
            uncoded = self
                .compress(body, false)
                .filter(|frame| frame.len() <= body.len() / 4 * 3);
            self.coded_blocks = if uncoded.is_some() { 0 } else { CODED_BLOCKS };
        }
        let frame = uncoded.or_else(|| self.compress(body, true))?;
        if frame.len() + 4 > body.len() / 8 * 7 {
            return None;
        }
        let mut out = Vec::with_capacity(frame.len() + 4);
        put_u32(&mut out, len);
        out.extend_from_slice(&frame);
        Some(out)
    }

    fn compress(&mut self, body: &[u8], codes_literals: bool) -> Option<Vec<u8>> {
        // With zstd's fastest strategy, a target length of 1 only turns off Huffman coding. 0 is the default.
        let target = CParameter::TargetLength(u32::from(!codes_literals));
        self.context.set_parameter(target).ok()?;
        self.context.compress(body).ok()
    }
}

/// Calls `decode` once, with this thread's zstd context.
pub(super) fn with_decoder<T>(mut decode: impl FnMut(&mut DCtx<'static>) -> T) -> T {
    thread_local! {
        static CONTEXT: RefCell<DCtx<'static>> = RefCell::default();
    }
    let result = CONTEXT.try_with(|context| decode(&mut context.borrow_mut()));
    // The context is gone if the caller is the destructor of another thread-local value.
    result.unwrap_or_else(|_| decode(&mut DCtx::create()))
}

/// The body again; `None` if this is no packed one.
pub(crate) fn unpack(packed: &[u8]) -> Option<Bytes> {
    let mut reader = Reader::new(packed);
    let len = reader.u32().filter(|len| *len <= MAX_BYTES)?;
    let len = usize::try_from(len).ok()?;
    let mut body = Vec::with_capacity(len);
    let found = with_decoder(|decoder| decoder.decompress(&mut body, reader.rest()));
    (found == Ok(len)).then(|| body.into())
}

#[derive(Debug)]
struct Entry {
    body: Bytes,
    asked_for: bool,
}

/// Hashes a file number and an offset. The engine chooses both, so collisions need no keyed hash.
#[derive(Default)]
struct PlaceHasher(u64);

impl Hasher for PlaceHasher {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64((*byte).into());
        }
    }

    fn write_u64(&mut self, word: u64) {
        self.0 = (self.0.rotate_left(29) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        // The table indexes by the low bits, which the multiplication does not mix.
        self.0 ^ (self.0 >> 32)
    }
}

#[derive(Debug, Default)]
struct Entries {
    by_place: HashMap<(u64, u64), Entry, BuildHasherDefault<PlaceHasher>>,
    order: VecDeque<(u64, u64)>,
    bytes: usize,
}

/// Unpacked blocks by their place.
#[derive(Debug)]
pub(crate) struct Cache {
    limit_bytes: usize,
    entries: Mutex<Entries>,
}

impl Cache {
    pub(crate) fn new(limit_bytes: usize) -> Self {
        Self {
            limit_bytes,
            entries: Mutex::default(),
        }
    }

    /// Decompresses a verified body, and caches it.
    pub(crate) fn insert(&self, place: Place, packed: &[u8]) -> Option<Bytes> {
        // Not under the lock: others go on meanwhile, and at worst unpack the same.
        let body = unpack(packed)?;
        self.keep((place.file, place.offset), &body);
        Some(body)
    }

    /// The unpacked body, if it is in the cache.
    pub(crate) fn cached(&self, place: Place) -> Option<Bytes> {
        let mut entries = self.entries.lock();
        let entry = entries.by_place.get_mut(&(place.file, place.offset))?;
        entry.asked_for = true;
        Some(entry.body.clone())
    }

    fn keep(&self, key: (u64, u64), body: &Bytes) {
        if body.len() > self.limit_bytes {
            return;
        }
        let mut entries = self.entries.lock();
        let entry = Entry {
            body: body.clone(),
            asked_for: false,
        };
        if entries.by_place.insert(key, entry).is_some() {
            return;
        }
        entries.order.push_back(key);
        entries.bytes += body.len();
        while entries.bytes > self.limit_bytes
            && let Some(oldest) = entries.order.pop_front()
        {
            match entries.by_place.get_mut(&oldest) {
                Some(entry) if entry.asked_for => {
                    entry.asked_for = false;
                    entries.order.push_back(oldest);
                }
                Some(entry) => {
                    let len = entry.body.len();
                    entries.bytes -= len;
                    entries.by_place.remove(&oldest);
                }
                None => {}
            }
        }
    }
}
