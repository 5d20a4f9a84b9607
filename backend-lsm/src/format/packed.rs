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
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::format::block::Place;
use crate::format::wire::{Reader, put_u32};

#[cfg(test)]
mod tests;

/// What is longer is not packed, and what claims to be is not unpacked.
const MAX_BYTES: u32 = 1 << 23;

/// The packed form of a body, if it is worth it.
pub(crate) fn pack(body: &[u8], level: i32) -> Option<Vec<u8>> {
    let len = u32::try_from(body.len())
        .ok()
        .filter(|len| *len <= MAX_BYTES)?;
    let packed = zstd::bulk::compress(body, level).ok()?;
    if packed.len() + 4 > body.len() / 8 * 7 {
        return None;
    }
    let mut out = Vec::with_capacity(packed.len() + 4);
    put_u32(&mut out, len);
    out.extend_from_slice(&packed);
    Some(out)
}

/// The body again; `None` if this is no packed one.
pub(crate) fn unpack(packed: &[u8]) -> Option<Bytes> {
    let mut reader = Reader::new(packed);
    let len = reader.u32().filter(|len| *len <= MAX_BYTES)?;
    let len = usize::try_from(len).ok()?;
    let body = zstd::bulk::decompress(packed.get(4..)?, len).ok()?;
    (body.len() == len).then(|| body.into())
}

#[derive(Debug)]
struct Entry {
    body: Bytes,
    asked_for: bool,
}

#[derive(Debug, Default)]
struct Entries {
    by_place: BTreeMap<(u64, u64), Entry>,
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

    /// The body at this place, unpacked now or before.
    pub(crate) fn get(&self, place: Place, packed: &[u8]) -> Option<Bytes> {
        if let Some(body) = self.cached(place) {
            return Some(body);
        }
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
