//! A copy of the store as a directory: the exported image, written to a file.
//!
//! # Failure model
//! The directory gets its name when all of it is durable. Before that a crash leaves one that begins with `tmp.`, which the
//! next attempt removes.
use std::path::Path;

use varve_backend::{Checkpoint, Engine, Error, Export, Result};
use varve_vfs::{OpenOptions, durable};

use super::BtreeEngine;

/// Bytes that are copied together.
const COPY_BYTES: usize = 256 << 10;

impl BtreeEngine {
    /// Copies the newest commit into the directory `to`, as a file with the name of this one.
    pub(super) fn copy_to(&self, to: &Path) -> Result<Checkpoint> {
        let mut image = self.export()?;
        let staged = durable::StagedDir::create(&*self.fs, to, 0o700);
        let staged = staged.map_err(|e| Error::io("create", to, e))?;
        let name = self.path.file_name().unwrap_or("db".as_ref());
        self.write_image(&mut *image, &staged.path().join(name))?;
        let placed = staged.place();
        placed.map_err(|e| Error::io("install checkpoint", to, e))?;
        Ok(Checkpoint {
            total_bytes: image.len(),
            shared_bytes: 0,
        })
    }

    fn write_image(&self, image: &mut dyn Export, path: &Path) -> Result<()> {
        let io = |op| move |e| Error::io(op, path, e);
        let file = self.fs.open(path, OpenOptions::create_new());
        let file = file.map_err(io("create"))?;
        let (mut buf, mut at) = (vec![0; COPY_BYTES], 0);
        loop {
            let n = image.read(&mut buf)?;
            if n == 0 {
                return file.sync_data().map_err(io("sync"));
            }
            file.write_all_at(&buf[..n], at).map_err(io("write"))?;
            at += n as u64;
        }
    }
}
