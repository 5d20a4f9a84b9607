//! Work that waits until commits pause or the store closes, mainly to shorten the next recovery.
use std::sync::atomic::Ordering;

use varve_backend::Result;

use super::Keeper;
use super::compress::Occasion;
use crate::manifest::CleanEnd;
use crate::reserve::defer_shortage;
use crate::store::Store;

/// A log that costs more to replay is sealed on closing. Sealing every log would make a file of each short session.
const MAX_CLEAN_REPLAY_BYTES: u64 = 256 << 10;
/// The cost of replaying a lookup and a commit, as the bytes that take as long to verify.
const SEARCH_COST_BYTES: u64 = 4 << 10;
const COMMIT_COST_BYTES: u64 = 512;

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
        has_long_log(store) || self.next_untested_log(store, Occasion::Idle).is_some()
    }

    /// Returns whether there was any work.
    pub(super) fn work_while_idle(&mut self, store: &Store) -> Result<bool> {
        if has_long_log(store) {
            return self.record_newest(store).map(|()| true);
        }
        self.compress_next_log(store, Occasion::Idle)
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
