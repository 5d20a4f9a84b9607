//! Replaces the database with a verified image, and completes a replacement that was interrupted.
//!
//! The journal records the image before anything changes, so completing the repair needs no other source. That matters
//! because the WAL may already start at the image's index, which no remaining peer need have reached.
use std::io::ErrorKind::NotFound;
use std::path::PathBuf;

use varve_raftnode::Bootstrapped;
use varve_state::StartError;
use varve_state::data_dir::unusable;
use varve_state::database::{Database, check_received};

use super::Repair;
use super::image::Image;
use super::journal::Journal;

impl Repair<'_> {
    /// Opens and locks the WAL at its newest snapshot record, whether or not the `.snap` file exists.
    pub(super) fn open_log(&self) -> Result<Bootstrapped, StartError> {
        let (wal, snap) = (&self.dir.wal, &self.dir.snap);
        Ok(varve_raftnode::open_with_durable_state(
            &self.fs,
            wal,
            snap,
            self.wal,
            |_| true,
        )?)
    }

    pub(super) fn scratch(&self) -> PathBuf {
        self.dir.snap.join("tmp.repair")
    }

    pub(super) fn scratch_database(&self) -> PathBuf {
        self.scratch().join("db")
    }

    pub(super) fn image_path(&self, image: &Image) -> PathBuf {
        match image.snapshot {
            Some(_) => self.dir.received_db(image.index),
            None => self.scratch_database(),
        }
    }

    /// Replaces the database. The WAL must cover the image's index before the image becomes the database.
    pub(super) fn install(
        &self,
        database: &Database,
        boot: Bootstrapped,
        image: &Image,
        journal: &mut Journal,
    ) -> Result<(), StartError> {
        let old_files = self.plan_quarantine(&database.files())?;
        let has_snap_file = boot.snapshot.as_ref().is_some_and(|own| own.data.is_some());
        if let Some(snapshot) = &image.snapshot
            && (image.index > boot.snapshot_index || !has_snap_file)
        {
            boot.install_snapshot(snapshot)?;
        }
        self.quarantine(&old_files, journal)?;
        database.receive(&self.image_path(image))?;
        self.note_database();
        self.remove_scratch()
    }

    /// Completes an [`install`](Self::install) that stopped at any step. Returns false if the image is no longer usable.
    pub(super) fn reinstall(
        &self,
        database: &Database,
        boot: Bootstrapped,
        image: &Image,
        journal: &mut Journal,
    ) -> Result<bool, StartError> {
        let exists = |path: &PathBuf| self.fs.exists(path).map_err(unusable(path));
        let path = self.image_path(image);
        if exists(&path)? {
            if image.index < boot.snapshot_index || check_received(&self.fs, &path).is_err() {
                return Ok(false);
            }
            return self.install(database, boot, image, journal).map(|()| true);
        }
        // The image disappears only by becoming the database.
        if image.index < boot.snapshot_index || database.current_path()?.is_none() {
            return Ok(false);
        }
        let snap = &self.dir.snap;
        self.fs.sync_dir(snap).map_err(unusable(snap))?;
        self.remove_scratch().map(|()| true)
    }

    pub(super) fn remove_scratch(&self) -> Result<(), StartError> {
        let scratch = self.scratch();
        match self.fs.remove_dir_all(&scratch) {
            Err(error) if error.kind() != NotFound => Err(unusable(&scratch)(error)),
            _ => Ok(()),
        }
    }
}
