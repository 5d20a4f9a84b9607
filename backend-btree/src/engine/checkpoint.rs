//! A copy of the store as a directory: the exported image, written to a file.
//!
//! # Failure model
//! The directory gets its name when all of it is durable. Before that a crash leaves one that begins with `tmp.`, which the
//! next attempt removes.
use std::path::Path;
use std::sync::Arc;

use varve_backend::bbolt::META_LEN;
use varve_backend::{Checkpoint, Error, Export, Result};
use varve_vfs::{OpenOptions, durable};

use super::BtreeEngine;
use crate::checksums::file::ChecksumFile;
use crate::export::FileExport;
use crate::readers::State;

/// Bytes that are copied together.
const COPY_BYTES: usize = 256 << 10;

impl BtreeEngine {
    /// Copies the newest commit into the directory `to`, as a file with the name of this one.
    pub(super) fn copy_to(&self, to: &Path) -> Result<Checkpoint> {
        let snapshot = self.btree_snapshot();
        let mut image =
            FileExport::new(Arc::clone(&self.file), self.path.clone(), snapshot.clone());
        let staged = durable::StagedDir::create(&*self.fs, to, 0o700);
        let staged = staged.map_err(|e| Error::io("create", to, e))?;
        let name = self.path.file_name().unwrap_or("db".as_ref());
        let path = staged.path().join(name);
        let token = self.copy_stamp(&snapshot.state, &path)?;
        self.write_image(&mut image, token, &path)?;
        let placed = staged.place();
        placed.map_err(|e| Error::io("install checkpoint", to, e))?;
        Ok(Checkpoint {
            total_bytes: image.len(),
            shared_bytes: 0,
        })
    }

    /// Gives the copy at `path` a checksum file if it has a stamp to store there. Returns its token, or 0.
    fn copy_stamp(&self, state: &State, path: &Path) -> Result<u64> {
        let Some((table, stamp)) = state.pages.checksums.as_ref().zip(state.stamp) else {
            return Ok(0);
        };
        let file = ChecksumFile::new(self.fs.clone(), path, false);
        file.create(table, state.meta.high_water, stamp)
    }

    fn write_image(&self, image: &mut dyn Export, token: u64, path: &Path) -> Result<()> {
        let io = |op| move |e| Error::io(op, path, e);
        let file = self.fs.open(path, OpenOptions::create_new());
        let file = file.map_err(io("create"))?;
        let (mut buf, mut at) = (vec![0; COPY_BYTES], 0);
        loop {
            let n = image.read(&mut buf)?;
            if n == 0 {
                break;
            }
            file.write_all_at(&buf[..n], at).map_err(io("write"))?;
            at += n as u64;
        }
        for page in [0, self.page_size].into_iter().filter(|_| token != 0) {
            let written = file.write_all_at(&token.to_le_bytes(), page + META_LEN as u64);
            written.map_err(io("write"))?;
        }
        file.sync_data().map_err(io("sync"))
    }
}
