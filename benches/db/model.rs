//! The expected contents of a database, against which every read is checked.
//!
//! Keys are numbered in the order of their insertion, and identified by an ID that sorts as they do. A value is a
//! function of its key's ID and version, so the model takes two bytes per possible key.
use std::ops::{Deref, Range};
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU16, AtomicU64};

use anyhow::{Context, Result};

use crate::data::{Order, Values, mix, permute};

/// The version of a key that does not exist.
const ABSENT: u16 = 0;
/// A series ID has the series above this many bits of time.
const TIME_BITS: u32 = 48;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keys {
    /// Keys of 24 bytes. Inserts can double their number.
    Table(Order),
    /// Ascending integers of 8 bytes.
    Integers,
    /// This many series with keys of 16 bytes: the series and a time. Inserts take turns among the series.
    Series(u64),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) keys: Keys,
    pub(crate) values: Values,
    /// The number of keys to load.
    pub(crate) len: u64,
}

pub(crate) struct Key {
    bytes: [u8; 24],
    len: usize,
}

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

impl Key {
    /// A key that is never written, and sorts next to this one. Only for tables.
    pub(crate) fn missing(mut self) -> Self {
        self.bytes[23] ^= 1;
        self
    }
}

pub(crate) struct Model {
    pub(crate) shape: Shape,
    /// The numbers of the existing keys are `first..end`.
    first: AtomicU64,
    end: AtomicU64,
    /// By ID, for tables. Other keys are written only once.
    versions: Vec<AtomicU16>,
}

impl Model {
    pub(crate) fn new(shape: Shape) -> Self {
        let ids = match shape.keys {
            Keys::Table(_) => 2 * shape.len,
            Keys::Integers | Keys::Series(_) => 0,
        };
        Self {
            shape,
            first: AtomicU64::new(0),
            end: AtomicU64::new(0),
            versions: (0..ids).map(|_| AtomicU16::new(ABSENT)).collect(),
        }
    }

    pub(crate) fn load(shape: Shape, path: &Path) -> Result<Self> {
        let bytes = std::fs::read(path).context("failed to read the model")?;
        let (first, rest) = bytes.split_first_chunk().context("the model is short")?;
        let (end, versions) = rest.split_first_chunk().context("the model is short")?;
        let versions = versions.as_chunks().0.iter();
        Ok(Self {
            shape,
            first: u64::from_le_bytes(*first).into(),
            end: u64::from_le_bytes(*end).into(),
            versions: versions.map(|v| u16::from_le_bytes(*v).into()).collect(),
        })
    }

    pub(crate) fn save(&self, path: &Path) -> Result<()> {
        let Range { start, end } = self.numbers();
        let mut bytes = [start, end].map(u64::to_le_bytes).concat();
        let versions = self.versions.iter().map(|version| version.load(Relaxed));
        bytes.extend(versions.flat_map(u16::to_le_bytes));
        std::fs::write(path, bytes).context("failed to save the model")
    }

    pub(crate) fn numbers(&self) -> Range<u64> {
        self.first.load(Relaxed)..self.end.load(Relaxed)
    }

    /// How many more keys a table can take.
    pub(crate) fn room(&self) -> u64 {
        2 * self.shape.len - self.numbers().end
    }

    pub(crate) fn id(&self, number: u64) -> u64 {
        match self.shape.keys {
            Keys::Integers | Keys::Table(Order::Sequential | Order::Presorted) => number,
            Keys::Table(_) => permute(number, 2 * self.shape.len, 0),
            Keys::Series(series) => ((number % series) << TIME_BITS) | (number / series),
        }
    }

    pub(crate) fn key(&self, id: u64) -> Key {
        let (words, len) = match self.shape.keys {
            Keys::Integers => ([id, 0, 0], 8),
            Keys::Series(_) => ([id >> TIME_BITS, id % (1 << TIME_BITS), 0], 16),
            Keys::Table(Order::Sequential | Order::Presorted) => ([id, mix(id), mix(!id)], 24),
            // Each ID owns an equal part of the key space, so keys are as incompressible as random ones.
            Keys::Table(_) => {
                let (part, random) = (u64::MAX / (2 * self.shape.len), mix(id));
                ([id * part + random % part, mix(random), mix(!id)], 24)
            }
        };
        let mut bytes = [0; 24];
        bytes.copy_from_slice(words.map(u64::to_be_bytes).as_flattened());
        Key { bytes, len }
    }

    fn slot(&self, id: u64) -> Option<&AtomicU16> {
        self.versions.get(usize::try_from(id).ok()?)
    }

    /// The version of an existing key.
    pub(crate) fn version(&self, id: u64) -> u16 {
        self.slot(id).map_or(1, |version| version.load(Relaxed))
    }

    /// Records a write, and returns the key's new version.
    pub(crate) fn write(&self, id: u64) -> u16 {
        let advance = |slot: &AtomicU16| {
            let (Ok(old) | Err(old)) = slot.try_update(Relaxed, Relaxed, |v| Some(successor(v)));
            successor(old)
        };
        self.slot(id).map_or(1, advance)
    }

    /// Returns the numbers of `count` new keys, which the caller must write. For series, `count` is a multiple of
    /// their number.
    pub(crate) fn extend(&self, count: u64) -> Range<u64> {
        let first = self.end.fetch_add(count, Relaxed);
        first..first + count
    }

    /// Removes the `count` oldest keys, and returns their numbers.
    pub(crate) fn expire(&self, count: u64) -> Range<u64> {
        let first = self.first.fetch_add(count, Relaxed);
        if let Keys::Table(_) = self.shape.keys {
            let slots = (first..first + count).filter_map(|number| self.slot(self.id(number)));
            slots.for_each(|slot| slot.store(ABSENT, Relaxed));
        }
        first..first + count
    }

    /// The first ID of an existing key that is at least `id`.
    pub(crate) fn seek(&self, id: u64) -> Option<u64> {
        let numbers = self.numbers();
        match self.shape.keys {
            Keys::Table(_) => (id..2 * self.shape.len).find(|id| self.version(*id) != ABSENT),
            Keys::Integers => Some(id.max(numbers.start)).filter(|id| *id < numbers.end),
            Keys::Series(count) => {
                let times = numbers.start / count..numbers.end / count;
                let (series, time) = match (id >> TIME_BITS, id % (1 << TIME_BITS)) {
                    (series, time) if time < times.end => (series, time.max(times.start)),
                    (series, _) => (series + 1, times.start),
                };
                (series < count && !times.is_empty()).then_some((series << TIME_BITS) | time)
            }
        }
    }
}

/// Versions wrap around, and skip `ABSENT`.
pub(crate) fn successor(version: u16) -> u16 {
    version % u16::MAX + 1
}
