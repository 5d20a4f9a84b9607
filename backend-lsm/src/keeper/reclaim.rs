//! Reclaims all dead space on request.
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use varve_backend::Result;

use super::Keeper;
use super::pick::{is_unwanted, parts_in};
use super::train::Trainer;
use crate::manifest::CleanEnd;
use crate::reserve::{defer_shortage, is_disk_full};
use crate::store::Store;

impl Keeper {
    /// Rewrites every file that would shrink. A full disk is an error only if no space could be freed, or if it
    /// prevents the conversion to format 1.
    pub(crate) fn reclaim(&mut self, store: &Store) -> Result<()> {
        if !self.is_worth_reclaiming(store) {
            return Ok(());
        }
        let size = || store.file_bytes.load(Ordering::Relaxed);
        let size_before = size();
        let mut result = self.reclaim_all(store);
        let disk_full = result.clone().err().filter(is_disk_full);
        if disk_full.is_some() {
            result = self.reclaim_file_by_file(store);
        }
        store.refill_reserve();
        if let Some(error) = disk_full.filter(|_| self.has_unwanted_format(store)) {
            return result.and(Err(error));
        }
        match result {
            // Snapshots may pin the freed space, so that only a later call can continue.
            Err(error) if is_disk_full(&error) && size() < size_before => Ok(()),
            result => result,
        }
    }

    fn reclaim_all(&mut self, store: &Store) -> Result<()> {
        self.begin_reclaim(store)?;
        for files in self.pick_all(store, false) {
            self.rewrite_files(store, &files)?;
        }
        self.replace_manifest(store)
    }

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

    /// Starts with the file that needs the least space, so that each one makes room for the next.
    fn reclaim_file_by_file(&mut self, store: &Store) -> Result<()> {
        let mut recorded = defer_shortage(self.record_newest(store))?;
        for _ in 0..=self.files.len() {
            let Some(job) = self.rewrite_cheapest(store)? else {
                break;
            };
            self.install(store, job)?;
            if recorded.is_err() {
                recorded = defer_shortage(self.record_newest(store))?;
            }
        }
        recorded
    }

    /// Whether enough data is dead, uncompressed or in an unwanted format. The files of a small store are mostly overhead.
    fn is_worth_reclaiming(&self, store: &Store) -> bool {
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
    fn has_unwanted_format(&self, store: &Store) -> bool {
        let mut files = self.files.values().chain(self.forgotten.values());
        files.any(|file| is_unwanted(file, store))
    }
}
