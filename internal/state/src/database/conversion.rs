//! A database under another engine: written aside, compared, then put in the place of the old one.
//!
//! A single rename is the commit point. A crash before it leaves the old database in use, and a crash after it leaves
//! a redundant copy, which the next conversion verifies and removes.
use std::path::PathBuf;
use std::sync::Arc;

use varve_backend::Engine;
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_machine::EngineKind;
use varve_machine::StartError;
use varve_mvcc::store::hash_snapshot;

use super::leftovers::unusable;
use super::{Database, copy_with_stamp, exists};
use crate::layout::{CONVERTED_DB, DB, REPLACED_LSM, checksums_of};

#[cfg(test)]
mod tests;

/// How far a conversion is.
#[derive(Clone, Copy, Debug)]
pub enum ConversionStep {
    /// Keys and values are copied.
    Copying {
        /// Bytes that were.
        bytes: u64,
    },
    /// The hash of both is computed; each is read once.
    Comparing,
}

/// What a conversion did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Converted {
    /// The engine before.
    pub from: EngineKind,
    /// Hash of the content, the same before and after.
    pub hash: u32,
    /// Bytes that the old database took.
    pub bytes_before: u64,
    /// Bytes that the new one takes.
    pub bytes_after: u64,
}

impl Database {
    /// Puts the same content under another engine. `observe` is told how far it is.
    ///
    /// # Errors
    /// What reading and writing report; the database is as it was then.
    pub fn convert(
        &self,
        to: EngineKind,
        observe: &mut dyn FnMut(ConversionStep),
    ) -> Result<Converted, StartError> {
        // Open for writing: no other process has it.
        let old = self.open()?;
        self.remove_leftovers(&*old)?;
        if to == EngineKind::Btree {
            self.stores().check_no_foreign_files()?;
        }
        let mut fill = |new: &dyn Engine| -> Result<(), StartError> {
            let mut copied = |bytes| observe(ConversionStep::Copying { bytes });
            copy_with_stamp(&*old.snapshot()?, new, to, &mut copied)
        };
        let written = match to {
            EngineKind::Btree => self.open_new_file().and_then(|new| fill(&new)),
            _ => self.stores().write_new(fill),
        };
        let compared = written.and_then(|()| {
            observe(ConversionStep::Comparing);
            let new = self.open_new(to)?;
            let hash = hash_snapshot(&*old.snapshot()?)?;
            let found = hash_snapshot(&*new.snapshot()?)?;
            if found != hash {
                let what = format!(
                    "failed to verify the copy: its hash is {found:08x}, expected {hash:08x}. The original \
                     database is unchanged"
                );
                let path = self.path();
                return Err(StartError::Mismatch { path, what });
            }
            // etcd does not honor the LSM lock, so it may have created its file during the copy.
            self.remove_redundant_file(&*old)?;
            Ok(Converted {
                from: self.kind,
                hash,
                bytes_before: old.sizes().total_bytes,
                bytes_after: new.sizes().total_bytes,
            })
        });
        let outcome = match compared {
            Ok(outcome) => outcome,
            Err(error) => {
                // A disk that is full shall not stay so. What cannot be removed goes with the next start.
                drop(self.discard_new(to));
                return Err(error);
            }
        };
        match to {
            EngineKind::Btree => {
                self.install_file()?;
                drop(old);
                self.remove_names(&[REPLACED_LSM])?;
            }
            _ => {
                let _locked = self.stores().install_new()?;
                // Unlink the file while it is still locked: it is known to equal the copy only until then.
                self.remove_names(&[DB])?;
                drop(old);
                self.remove_sidecars()?;
            }
        }
        Ok(outcome)
    }

    /// The checksum file, which holds the stamp, is its only side file.
    fn open_new_file(&self) -> Result<BtreeEngine, StartError> {
        let options = BtreeOptions {
            sidecars: false,
            ..self.options.btree.clone()
        };
        Ok(BtreeEngine::open_with_checksums(
            self.fs.clone(),
            self.new_file(),
            options,
        )?)
    }

    /// The copy, read from its files.
    fn open_new(&self, kind: EngineKind) -> Result<Arc<dyn Engine>, StartError> {
        Ok(match kind {
            EngineKind::Btree => Arc::new(self.open_new_file()?),
            _ => self.stores().open_new()?,
        })
    }

    fn discard_new(&self, kind: EngineKind) -> Result<(), StartError> {
        match kind {
            EngineKind::Btree => self.remove_converted_files().map(drop),
            _ => self.stores().discard_new(),
        }
    }

    /// The new file takes its place, and then the stores lose theirs: as long as they have it, they count.
    fn install_file(&self) -> Result<(), StartError> {
        let (new, path) = (self.new_file(), self.dir.join(DB));
        let steps = [
            (checksums_of(&new), checksums_of(&path)),
            (new, path),
            (self.stores().dir, self.dir.join(REPLACED_LSM)),
        ];
        // A database without buckets has had no commit, and so has no checksum file.
        let has_checksums = exists(&self.fs, &steps[0].0)?;
        for (from, to) in &steps[usize::from(!has_checksums)..] {
            let renamed = self.fs.rename(from, to);
            renamed
                .and_then(|()| self.fs.sync_dir(&self.dir))
                .map_err(|e| unusable(from, e))?;
        }
        Ok(())
    }

    fn new_file(&self) -> PathBuf {
        self.dir.join(CONVERTED_DB)
    }
}
