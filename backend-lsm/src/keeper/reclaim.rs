//! The steps that reclaim all dead space on request. The background thread may start a job between any two of them.
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use varve_backend::Result;

use super::Keeper;
use super::pick::{is_unwanted, parts_in};
use super::train::Trainer;
use crate::manifest::CleanEnd;
use crate::store::Store;

impl Keeper {
    /// After this, only the closed files and the manifest have values that were deleted before.
    pub(crate) fn begin_reclaim(&mut self, store: &Store) -> Result<()> {
        self.finish_job(store)?;
        // The latest dictionary may hold pieces of values that have been deleted since.
        self.trainer = Trainer::default();
        self.record_newest(store)
    }

    pub(super) fn finish_job(&mut self, store: &Store) -> Result<()> {
        self.job
            .take()
            .map_or(Ok(()), |job| self.install(store, job))
    }

    /// Replaces those of `files` that still exist.
    pub(crate) fn rewrite_files(&mut self, store: &Store, files: &BTreeSet<u64>) -> Result<()> {
        self.finish_job(store)?;
        self.flush_if_overfull(store)?;
        let old = parts_in(&store.newest().buckets, files);
        let job = self.rewrite(store, old)?;
        #[cfg(feature = "failpoints")]
        fail::fail_point!("defragBeforeRename");
        self.install(store, job)
    }

    pub(crate) fn replace_manifest(&mut self, store: &Store) -> Result<()> {
        self.manifest.discard_history();
        self.write_manifest(store, CleanEnd::default())
    }

    /// Replaces the file that needs the least space. Returns whether any file would shrink.
    pub(crate) fn reclaim_cheapest(&mut self, store: &Store) -> Result<bool> {
        self.finish_job(store)?;
        let job = self.rewrite_cheapest(store)?;
        job.map_or(Ok(false), |job| self.install(store, job).map(|()| true))
    }

    /// Whether enough data is dead, uncompressed or in an unwanted format. The files of a small store are mostly overhead.
    pub(crate) fn is_worth_reclaiming(&self, store: &Store) -> bool {
        const LEAST: u64 = 16 << 10;
        let total = store.file_bytes.load(Ordering::Relaxed);
        let live = store.newest().live_bytes();
        let logs = self.files.values().filter(|file| file.is_log);
        let raw: u64 = logs.map(|file| file.len).sum();
        let open = store.writer.lock().log.as_ref().map_or(0, |log| log.end);
        total.saturating_sub(live) > LEAST
            || (store.options.compression > 0 && raw + open > 4 * LEAST)
            || self.has_unwanted_format(store)
    }

    /// A forgotten file counts too, because the manifest may still list it.
    pub(crate) fn has_unwanted_format(&self, store: &Store) -> bool {
        let mut files = self.files.values().chain(self.forgotten.values());
        files.any(|file| is_unwanted(file, store))
    }
}
