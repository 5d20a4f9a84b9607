//! Builds a new database in the scratch directory by applying the WAL. The old one is not touched.
use std::error::Error;

use varve_archive::Chain;
use varve_machine::StartError;
use varve_proto::raftpb::Entry;
use varve_vfs::durable;
use varve_wal::outline::Outline;

use super::difference::difference;
use crate::archive_replay::outcome::ReplayError;
use crate::archive_replay::rebuild::{EntrySource, Rebuild};
use crate::evidence::{Depth, Examination, Files, Image, LogScan};

/// Why a source is unusable.
pub type Failure = Box<dyn Error + Send + Sync>;

/// The state that the WAL's entries are applied to.
#[derive(Debug)]
pub enum Base<'a> {
    Empty,
    Peer(&'a Image),
    Archive(&'a mut Chain),
}

/// The entries of `scan` up to `last`, which are read from the WAL again.
#[derive(Debug)]
struct StoredEntries<'a> {
    files: &'a Files,
    scan: LogScan,
    last: u64,
}

impl EntrySource for StoredEntries<'_> {
    fn each(
        &self,
        visit: &mut dyn FnMut(&Entry) -> Result<(), ReplayError>,
    ) -> Result<(), ReplayError> {
        let Some(mut next) = self.scan.first_index() else {
            return Ok(());
        };
        let mut outcome = Ok(());
        let read = Outline::scan(&self.files.fs, &self.files.dir.wal, |_, added| {
            if let Some(entry) = added.entry
                && entry.index == next
                && next <= self.last
                && self.scan.has(&entry)
            {
                outcome = visit(&entry);
                next += 1;
            }
            outcome.is_err() || next > self.last
        });
        read.map_err(|error| StartError::Raft(error.into()))?;
        outcome
    }
}

impl Files {
    /// Returns a database at the examination's target.
    pub fn replay(&self, found: &Examination, base: Base<'_>) -> Result<Image, Failure> {
        self.replay_to(found, base, found.target.0)
    }

    /// The membership is known only at the target, so a database at another index is good only for a comparison.
    pub(super) fn replay_to(
        &self,
        found: &Examination,
        base: Base<'_>,
        index: u64,
    ) -> Result<Image, Failure> {
        let scratch = self.dir.repair_scratch();
        let image = Image {
            index,
            snapshot: None,
        };
        self.remove_scratch()?;
        durable::create_dir_all(&*self.fs, &scratch, 0o700)?;
        let chain = match base {
            Base::Empty => None,
            Base::Peer(received) => {
                let (from, to) = (self.image_path(received), self.image_path(&image));
                self.fs.rename(&from, &to)?;
                None
            }
            Base::Archive(chain) => Some(chain),
        };
        let entries = StoredEntries {
            files: self,
            scan: self.scan(Depth::Fingerprints)?,
            last: found.commit.max(index),
        };
        let rebuild = Rebuild {
            fs: &self.fs,
            dir: &scratch,
            entries: &entries,
            index,
            members: (index == found.target.0).then_some(&found.target.1),
        };
        rebuild.run(chain)?;
        self.fs.sync_dir(&scratch)?;
        Ok(image)
    }

    /// Replays the whole WAL, and compares the result with the old database's intact rows.
    pub fn rebuild_from_wal(&self, found: &Examination) -> Result<Image, Failure> {
        self.compare(found, self.replay(found, Base::Empty)?)
    }

    pub(super) fn compare(&self, found: &Examination, image: Image) -> Result<Image, Failure> {
        match difference(&found.database, &self.image_path(&image))? {
            None => Ok(image),
            Some(what) => Err(format!(
                "its replay differs from the intact part of the database in {what}"
            )
            .into()),
        }
    }
}
