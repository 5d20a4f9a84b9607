//! Work that waits until commits pause or the store closes: shortening the next recovery, and compressing sealed logs.
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use varve_backend::Result;

use super::pick::{Picked, parts_in};
use super::sorted::Sorter;
use super::train::{Codec, has_large_records};
use super::{Job, Keeper};
use crate::content::run::Run;
use crate::manifest::CleanEnd;
use crate::reserve::{defer_shortage, is_shortage};
use crate::store::Store;

/// A log that costs more to replay is sealed on closing. Sealing every log would make a file of each short session.
const MAX_CLEAN_REPLAY_BYTES: u64 = 256 << 10;
/// The cost of replaying a lookup and a commit, as the bytes that take as long to verify.
const SEARCH_COST_BYTES: u64 = 4 << 10;
const COMMIT_COST_BYTES: u64 = 512;
/// Compressing a log slows its lookups and frees no dead records, so it must save a third.
const MAX_LOG_PERCENT: usize = 66;

/// The work of replaying the open log, in bytes.
fn replay_cost(store: &Store) -> u64 {
    let writer = store.writer.lock();
    let log = writer.log.as_ref().filter(|log| log.commits > 0);
    log.map_or(0, |log| {
        let steps = log.searches * SEARCH_COST_BYTES + u64::from(log.commits) * COMMIT_COST_BYTES;
        log.end + steps.min(store.file_bytes.load(Ordering::Relaxed))
    })
}

fn has_long_log(store: &Store) -> bool {
    replay_cost(store) > MAX_CLEAN_REPLAY_BYTES.max(store.options.segment_bytes / 8)
}

impl Keeper {
    pub(super) fn has_idle_work(&self, store: &Store) -> bool {
        has_long_log(store) || self.next_untested_log(store).is_some()
    }

    /// Returns whether there was any work.
    pub(super) fn work_while_idle(&mut self, store: &Store) -> Result<bool> {
        if has_long_log(store) {
            return self.record_newest(store).map(|()| true);
        }
        let Some(number) = self.next_untested_log(store) else {
            return Ok(false);
        };
        let old = parts_in(&store.newest().buckets, &BTreeSet::from([number.into()]));
        let job = match self.compress(store, old) {
            Err(error) if error.is_closed() => return Ok(false),
            // Each further attempt would fill the disk for a moment.
            Err(error) if is_shortage(&error) => None,
            // Reads, `check` and `scrub` report it. Optional work must not stop all commits after every open.
            Err(error) if error.is_corruption() => None,
            job => job?,
        };
        self.untested_from = number + 1;
        job.map_or(Ok(()), |job| self.install(store, job))?;
        Ok(true)
    }

    /// The oldest sealed log that may shrink with a dictionary.
    fn next_untested_log(&self, store: &Store) -> Option<u32> {
        if !store.writes_dictionaries || store.writer.lock().failure.is_some() {
            return None;
        }
        let newest = store.newest();
        let runs = newest.buckets.iter().map(|(_, content)| &content.growing);
        let slots = runs.flat_map(Run::slots);
        let numbers = slots
            .filter(|slot| has_large_records(&[slot]))
            .map(|slot| slot.part.file.number)
            .filter(|number| *number >= self.untested_from.into());
        let is_sealed_log = |number: &u64| self.files.get(number).is_some_and(|file| file.is_log);
        let number = numbers.filter(is_sealed_log).min()?;
        u32::try_from(number).ok().filter(|next| *next < u32::MAX)
    }

    /// `None` if it would save too little. Fails with `Closed` if it makes way for a waiting caller.
    fn compress(&mut self, store: &Store, old: Picked) -> Result<Option<Job>> {
        let codec = self.trainer.choose(store, &old, MAX_LOG_PERCENT)?;
        if !matches!(codec, Codec::Values(_)) {
            return Ok(None);
        }
        let job = Self::write_job(store, old, Sorter::new(store, codec).interruptible())?;
        Ok(Some(Job {
            is_merge: true,
            ..job
        }))
    }

    /// Seals a long log, and records how far the newest one is complete. Writes nothing if the manifest has that already.
    pub(crate) fn note_clean_end(&mut self, store: &Store) -> Result<()> {
        if store.writer.lock().failure.is_some() {
            return Ok(());
        }
        // After a shortage, the next open only has more to do.
        if let Some(job) = self.job.take() {
            drop(defer_shortage(self.install(store, job))?);
        }
        if replay_cost(store) > MAX_CLEAN_REPLAY_BYTES {
            drop(defer_shortage(self.record_newest(store))?);
        } else {
            drop(defer_shortage(self.record(store))?);
        }
        let end = {
            let mut writer = store.writer.lock();
            let is_usable = writer.failure.is_none();
            let Some(log) = writer.log.as_mut().filter(|_| is_usable) else {
                return Ok(());
            };
            let len = log.len;
            log.drop_zero_tail();
            store.count_bytes(len, log.len);
            CleanEnd {
                end: log.end,
                log: log.number(),
                commits: log.commits,
            }
        };
        if self.manifest.has_notes(end, self.untested_from) {
            return Ok(());
        }
        let written = defer_shortage(self.write_manifest(store, end))?;
        store.refill_reserve();
        written
    }
}
