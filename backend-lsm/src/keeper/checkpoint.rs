//! A copy of the store that shares its files.
//!
//! # Invariants
//! 1. What is shared never changes again: closed logs with their index, and sorted files. The copy has a manifest and a log of
//!    its own, and whoever opens it writes to these and to new files only.
//!
//! # Failure model
//! The store is as after any other change of log. The copy gets its name when all of it is durable; before that a crash
//! leaves a directory that begins with `tmp.`, which the next attempt removes.
use std::path::Path;

use varve_backend::{Checkpoint, Error, Result};
use varve_vfs::{OpenOptions, durable};

use super::Keeper;
use crate::append::Appender;
use crate::file::file_path;
use crate::log::Head;
use crate::manifest::{CleanEnd, Manifest};
use crate::reserve::LOCK;
use crate::store::Store;

impl Keeper {
    /// Makes a directory `to` with the newest commit.
    pub(crate) fn copy_to(&mut self, store: &Store, to: &Path) -> Result<Checkpoint> {
        let fs = &store.fs;
        let staged = durable::StagedDir::create(&**fs, to, 0o700);
        let staged = staged.map_err(|e| Error::io("create", to, e))?;
        // A failure here is the store's. What fails below is the copy's alone.
        let recorded = self.record_newest(store);
        recorded.inspect_err(|error| store.fail(error))?;
        let copy = self.fill(store, staged.path())?;
        let placed = staged.place();
        placed.map_err(|e| Error::io("install checkpoint", to, e))?;
        Ok(copy)
    }

    fn fill(&self, store: &Store, staged: &Path) -> Result<Checkpoint> {
        let fs = &store.fs;
        let (mut total_bytes, mut shared_bytes) = (0, 0);
        for file in self.files.values() {
            let from = file_path(&store.dir, file.number, file.is_log);
            let link = file_path(staged, file.number, file.is_log);
            let linked = durable::link_or_copy(&**fs, &from, &link);
            let is_link = linked.map_err(|e| Error::io("copy", from, e))?;
            total_bytes += file.len;
            shared_bytes += u64::from(is_link) * file.len;
        }
        // A read-only open cannot create it, and would not keep writers out.
        let lock = staged.join(LOCK);
        let created = fs.open(&lock, OpenOptions::create_new());
        drop(created.map_err(|e| Error::io("create", lock, e))?);
        // What the store commits after this is in a log that goes on. The copy begins an empty one.
        let capacity = store.options.segment_bytes;
        let head = Head {
            stamp: self.base.stamp,
            ..Head::default()
        };
        let log = Appender::create(fs, staged, self.replay_from, head, capacity, false)?;
        let state = self.state(store, CleanEnd::default());
        let manifest = Manifest::create(fs, staged, &state, &self.base)?;
        Ok(Checkpoint {
            total_bytes: total_bytes + log.len + manifest.len(),
            shared_bytes,
        })
    }
}
