//! Compresses sealed logs that have too few dead records to be rewritten anyway.
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use varve_backend::Result;

use super::pick::{Picked, parts_in};
use super::sorted::Sorter;
use super::train::{Codec, has_large_records, live_slots, shrinks_in_blocks};
use super::{Job, Keeper};
use crate::content::run::{Run, Slot};
use crate::format::packed::Packer;
use crate::reserve::is_shortage;
use crate::store::Store;

/// Compressing a log slows its lookups and frees no dead records, so it must save a third.
const MAX_LOG_PERCENT: usize = 66;
/// What [`Packer`] requires of each block.
const MAX_REQUESTED_PERCENT: usize = 87;
/// Under load, smaller records stay as they are, because each lookup would also decompress their neighbors.
const MIN_BUSY_RECORD_BYTES: u64 = 1 << 10;
/// A request leaves an open log with this fraction of the store alone, so that frequent ones do not each create a file.
const NEGLIGIBLE_DIVISOR: u64 = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Occasion {
    Busy,
    /// Commits have paused.
    Idle,
    /// A caller wants the store to be small.
    Requested,
}

impl Occasion {
    fn includes(self, slot: &Slot, store: &Store) -> bool {
        let is_large = slot.live_bytes() > MIN_BUSY_RECORD_BYTES * u64::from(slot.live_entries());
        self == Self::Requested
            || (self == Self::Idle && store.writes_dictionaries && has_large_records(&[slot]))
            || (is_large && store.compresses_logs.load(Ordering::Relaxed))
    }
}

impl Keeper {
    /// Seals the open log unless it is negligible. Returns the live bytes, and the number of the open log.
    pub(crate) fn begin_compression(&mut self, store: &Store) -> Result<(u64, u64)> {
        self.finish_job(store)?;
        let bytes = store.newest().live_bytes();
        let open_bytes = store.writer.lock().log.as_ref().map_or(0, |log| log.end);
        if open_bytes > bytes / NEGLIGIBLE_DIVISOR {
            self.record_newest(store)?;
        } else {
            self.record(store)?;
        }
        Ok((bytes, self.replay_from))
    }

    /// Compresses the next log before `end`, and returns the bytes saved. `None` if there is no such log.
    pub(crate) fn compress_before(&mut self, store: &Store, end: u64) -> Result<Option<u64>> {
        self.finish_job(store)?;
        let next = self.next_untested_log(store, Occasion::Requested);
        let Some(number) = next.filter(|number| u64::from(*number) < end) else {
            return Ok(None);
        };
        let saved = self.compress_log(store, number, Occasion::Requested)?;
        self.unrequested_from = number + 1;
        Ok(Some(saved))
    }

    /// Returns whether there was any work.
    pub(super) fn compress_next_log(&mut self, store: &Store, occasion: Occasion) -> Result<bool> {
        let Some(number) = self.next_untested_log(store, occasion) else {
            return Ok(false);
        };
        match self.compress_log(store, number, occasion) {
            Err(error) if error.is_closed() => Ok(false),
            result => result.map(|_| true),
        }
    }

    /// Returns the bytes saved.
    fn compress_log(&mut self, store: &Store, number: u32, occasion: Occasion) -> Result<u64> {
        let old = parts_in(&store.newest().buckets, &BTreeSet::from([number.into()]));
        let before: u64 = live_slots(&old)
            .into_iter()
            .map(Slot::live_stored_bytes)
            .sum();
        let job = match self.compress(store, old, occasion) {
            // Each further attempt would fill the disk for a moment. A later request tries again.
            Err(error) if is_shortage(&error) && occasion != Occasion::Requested => None,
            // Reads, `check` and `scrub` report it. Optional work must not stop all commits after every open.
            Err(error) if error.is_corruption() => None,
            job => job?,
        };
        self.untested_from = self.untested_from.max(number + 1);
        let Some(job) = job else { return Ok(0) };
        let new = job
            .replacements
            .iter()
            .flat_map(|replacement| &replacement.new);
        let after: u64 = new.map(Slot::live_stored_bytes).sum();
        self.install(store, job)?;
        Ok(before.saturating_sub(after))
    }

    /// The oldest sealed log that may shrink.
    pub(super) fn next_untested_log(&self, store: &Store, occasion: Occasion) -> Option<u32> {
        if store.options.compression == 0 {
            return None;
        }
        let from = match occasion {
            Occasion::Requested => self.unrequested_from,
            Occasion::Busy | Occasion::Idle => self.untested_from,
        };
        let newest = store.newest();
        let runs = newest.buckets.iter().map(|(_, content)| &content.growing);
        let slots = runs.flat_map(Run::slots);
        let numbers = slots
            .filter(|slot| occasion.includes(slot, store))
            .map(|slot| slot.part.file.number)
            .filter(|number| *number >= from.into());
        let is_sealed_log = |number: &u64| self.files.get(number).is_some_and(|file| file.is_log);
        let number = u32::try_from(numbers.filter(is_sealed_log).min()?).ok()?;
        (number < u32::MAX && store.writer.lock().failure.is_none()).then_some(number)
    }

    /// `None` if it would save too little. Unless it was requested, it fails with `Closed` to make way for a waiting caller.
    fn compress(&mut self, store: &Store, old: Picked, occasion: Occasion) -> Result<Option<Job>> {
        let max_percent = match occasion {
            Occasion::Requested => MAX_REQUESTED_PERCENT,
            Occasion::Busy | Occasion::Idle => MAX_LOG_PERCENT,
        };
        let codec = match self.trainer.choose(store, &old, max_percent)? {
            codec @ Codec::Values(_) => Some(codec),
            _ if occasion == Occasion::Idle && store.writes_dictionaries => None,
            _ => match Packer::new(store.options.compression) {
                Some(mut packer) => shrinks_in_blocks(&old, &mut packer, max_percent)?
                    .then_some(Codec::Blocks(packer)),
                None => None,
            },
        };
        let Some(mut sorter) = codec.map(|codec| Sorter::new(store, codec)) else {
            return Ok(None);
        };
        if occasion != Occasion::Requested {
            sorter = sorter.interruptible();
        }
        Ok(Some(Job {
            is_merge: true,
            ..Self::write_job(store, old, sorter)?
        }))
    }
}
