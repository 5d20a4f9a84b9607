//! What a bucket holds, in one version of the store.
//!
//! Commits and the recovery change a copy by the same functions; snapshots read what they have.
//!
//! # Invariants
//! 1. A key is alive in one place at most. Whatever puts or deletes it takes it out first, so nothing has to be
//!    looked for twice and all sizes are exact.
//! 2. `greatest` is not less than any key the bucket ever had since it was created. A greater one is in no place yet:
//!    it is appended to `growing` without a look.
//! 3. What memory knows of a key, a deletion included, says that no run has it alive.
use std::array::from_fn;
use std::sync::Arc;

use bytes::Bytes;
use varve_backend::{Error, ErrorKind, Result};

use crate::file::DataFile;
use crate::format::cells::head;
use caches::Caches;
use memory::{Change, Memory};
use part::{Access, Added, Hit, Part, Probe};
use run::{LastBlock, Run, Slot};

pub(crate) mod caches;
pub(crate) mod cursor;
pub(crate) mod dead;
pub(crate) mod index;
mod key_filter;
pub(crate) mod memory;
pub(crate) mod part;
mod prefetch;
mod row_cache;
mod rows;
pub(crate) mod run;
pub(crate) mod scan;

/// So many rows of a batch are prefetched together, so that their cache misses overlap.
const GROUP_KEYS: usize = 16;

#[derive(Clone, Debug)]
pub(crate) struct Content {
    /// Number of the bucket in blocks; another one each time it is created.
    pub(crate) id: u32,
    pub(crate) greatest: Bytes,
    /// Keys that came in ascending order.
    pub(crate) growing: Run,
    /// Others, written when memory was full.
    pub(crate) others: Vec<Run>,
    pub(crate) memory: Memory,
}

/// The state of one series of deletions and puts in one bucket, during which its runs keep their parts.
#[derive(Debug, Default)]
pub(crate) struct Edit {
    /// What must be added to the bucket's memory afterwards.
    pub(crate) changes: Vec<Change>,
    /// One for each run.
    last: Vec<LastBlock>,
}

impl Edit {
    /// The number of lookups that found a stored record. Recovery repeats them.
    pub(crate) fn searches(&self) -> u64 {
        self.last.iter().map(|last| last.searches).sum()
    }
}

/// A value that was looked for.
#[derive(Debug)]
pub(crate) enum Found<'a> {
    Stored(Hit<'a>, &'a Slot),
    InMemory(&'a Bytes),
    Decompressed(Bytes),
}

impl Found<'_> {
    #[inline]
    fn decompressed(self) -> Result<Self> {
        let Self::Stored(hit, slot) = &self else {
            return Ok(self);
        };
        Ok(hit.decompress(&slot.part)?.map_or(self, Self::Decompressed))
    }

    pub(crate) fn value(&self) -> &[u8] {
        match self {
            Self::Stored(hit, _) => hit.value(),
            Self::InMemory(value) => value,
            Self::Decompressed(value) => value,
        }
    }

    pub(crate) fn keep(self) -> Bytes {
        match self {
            Self::Stored(hit, slot) => hit.keep(&slot.part.file),
            Self::InMemory(value) => value.clone(),
            Self::Decompressed(value) => value,
        }
    }
}

/// The key's live pair if the row cache has it in `cell` or the next one. It is the only live one (invariant 1).
fn probe<'a>(slot: &'a Slot, cell: usize, key: &[u8]) -> Option<Found<'a>> {
    let probe = match slot.part.probe(cell, key) {
        Probe::Missing => slot.part.probe(cell + 1, key),
        probe => probe,
    };
    match probe {
        Probe::Found(hit) if !slot.dead.has(hit.ordinal) => Some(Found::Stored(hit, slot)),
        _ => None,
    }
}

/// The error for a violation of invariant 1.
pub(crate) fn live_twice(key: &[u8]) -> Error {
    let what = format!("key \"{}\" is live in two locations", key.escape_ascii());
    ErrorKind::Content { what }.into()
}

impl Content {
    pub(crate) fn new(id: u32) -> Self {
        Self {
            id,
            greatest: Bytes::new(),
            growing: Run::default(),
            others: Vec::new(),
            memory: Memory::default(),
        }
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = &Run> {
        std::iter::once(&self.growing).chain(&self.others)
    }

    pub(crate) fn runs_mut(&mut self) -> impl Iterator<Item = &mut Run> {
        std::iter::once(&mut self.growing).chain(&mut self.others)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Found<'_>>> {
        let found = self.find(key, Access::Row)?;
        found.map(Found::decompressed).transpose()
    }

    fn find(&self, key: &[u8], access: Access) -> Result<Option<Found<'_>>> {
        if !self.memory.is_empty()
            && let Some(value) = self.memory.get(key)
        {
            return Ok(value.as_ref().map(Found::InMemory));
        }
        for run in self.runs() {
            if let Some((place, hit)) = run.find(key, access)?
                && let Some(slot) = run.slot(place)
            {
                return Ok(Some(Found::Stored(hit, slot)));
            }
        }
        Ok(None)
    }

    /// Calls `found` with the position and the value of each key that exists, in any order.
    pub(crate) fn get_each<'a>(
        &'a self,
        keys: &[&[u8]],
        mut found: impl FnMut(usize, Found<'a>),
    ) -> Result<()> {
        let mut order: Vec<_> = keys.iter().map(|key| head(key, 0)).zip(0..).collect();
        order.sort_unstable_by(|a: &(u64, usize), b| {
            a.0.cmp(&b.0).then_with(|| keys[a.1].cmp(keys[b.1]))
        });
        self.prefetch(keys.len(), order.iter().map(|(_, at)| keys[*at]));
        let access = if keys.len() > 2 {
            Access::Rows
        } else {
            Access::Row
        };
        let (mut last, mut is_clustered): (Option<(&Slot, usize)>, _) = (None, false);
        for group in order.chunks(GROUP_KEYS) {
            let located = if is_clustered || group.len() == 1 {
                [None; GROUP_KEYS]
            } else {
                self.locate(from_fn(|n| group.get(n).map(|(_, at)| keys[*at])))
            };
            for (located, &(_, at)) in located.into_iter().zip(group) {
                let nearby = located.or(last.filter(|_| is_clustered));
                let value = match nearby.and_then(|(slot, cell)| probe(slot, cell, keys[at])) {
                    Some(value) => Some(value),
                    None => self.find(keys[at], access)?,
                };
                let Some(value) = value else { continue };
                if let Found::Stored(hit, slot) = &value {
                    is_clustered = last.is_some_and(|(other, cell)| {
                        std::ptr::eq(other, *slot) && hit.cell <= cell + 1
                    });
                    last = Some((slot, hit.cell));
                }
                found(at, value.decompressed()?);
            }
        }
        Ok(())
    }

    /// The cells that probably have the keys. Starts loading the rows that the row cache knows into the CPU cache.
    ///
    /// Each step is a cache miss that depends on the previous one, so it is done for all keys before the next.
    fn locate(&self, keys: [Option<&[u8]>; GROUP_KEYS]) -> [Option<(&Slot, usize)>; GROUP_KEYS] {
        let cells = keys.map(|key| {
            self.runs().find_map(|run| {
                let slot = run.slot(run.place(key?)?)?;
                Some((slot, slot.part.indexed_cell(key?)?))
            })
        });
        let rows = cells.map(|cell| cell.and_then(|(slot, cell)| slot.part.cached_rows(cell)));
        rows.iter().flatten().for_each(|rows| rows.touch());
        for ((key, cell), rows) in keys.iter().zip(&cells).zip(&rows) {
            if let (Some(key), Some((slot, _)), Some(rows)) = (key, cell, rows) {
                slot.part.prefetch_row(rows, key);
            }
        }
        cells
    }

    /// Takes a key out of the runs. Returns whether it was there.
    fn kill(&mut self, key: &[u8], access: Access, edit: &mut Edit) -> Result<bool> {
        edit.last
            .resize_with(1 + self.others.len(), LastBlock::default);
        let mut was_live = false;
        for (run, last) in self.runs_mut().zip(&mut edit.last) {
            was_live = run.kill(key, access, last)?;
            if was_live {
                break;
            }
        }
        if was_live && !self.others.is_empty() {
            self.debug_check_not_stored(key)?;
        }
        Ok(was_live)
    }

    /// In debug builds, fails if a run has the key live. It does not panic, because corrupt files can cause that.
    fn debug_check_not_stored(&self, key: &[u8]) -> Result<()> {
        if cfg!(debug_assertions) {
            for run in self.runs() {
                if run.find(key, Access::Row)?.is_some() {
                    return Err(live_twice(key));
                }
            }
        }
        Ok(())
    }

    /// Deletes a key. Returns whether it was there.
    pub(crate) fn delete(&mut self, key: &[u8], edit: &mut Edit) -> Result<bool> {
        if *key > self.greatest[..] {
            return Ok(false);
        }
        match self.memory.get(key) {
            Some(None) => Ok(false),
            Some(Some(_)) => {
                self.debug_check_not_stored(key)?;
                edit.changes.push((Bytes::copy_from_slice(key), None));
                Ok(true)
            }
            None => self.kill(key, Access::Block, edit),
        }
    }

    /// Puts a pair into memory, by way of `edit`.
    pub(crate) fn put_loose(&mut self, key: &[u8], value: &[u8], edit: &mut Edit) -> Result<()> {
        if self.memory.get(key).is_none() {
            self.kill(key, Access::Row, edit)?;
        } else {
            self.debug_check_not_stored(key)?;
        }
        // Copies: the caller's bytes may be small parts of large messages.
        let mut value = Bytes::from([key, value].concat());
        edit.changes.push((value.split_to(key.len()), Some(value)));
        Ok(())
    }

    /// Takes in blocks of keys that are greater than all others.
    pub(crate) fn append(
        &mut self,
        file: &Arc<DataFile>,
        cache: &Arc<Caches>,
        blocks: &[Added<'_>],
    ) {
        let Some(last) = blocks.last() else { return };
        debug_assert!(
            *blocks[0].first > self.greatest[..],
            "an appended key may be live elsewhere"
        );
        let tail = self
            .growing
            .tail_mut(|| Part::empty(file, cache, self.id), blocks);
        tail.end_with(last.last);
        self.greatest = tail.last.clone();
    }

    /// The open log becomes a closed one, and what is in memory stays as it is until it is in a file.
    pub(crate) fn close(&mut self) {
        self.growing.close();
        self.memory.freeze();
    }

    /// Bytes of files that hold living pairs.
    pub(crate) fn live_stored_bytes(&self) -> u64 {
        let slots = self.runs().flat_map(Run::slots);
        slots.map(Slot::live_stored_bytes).sum()
    }
}
