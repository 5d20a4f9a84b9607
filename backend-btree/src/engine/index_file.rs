//! Opens the file of the caller's key index.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use varve_backend::{IndexAccess, IndexFile};
use varve_vfs::{FileMaps, OpenOptions, ScatteredFile};

use super::{BtreeEngine, sidecar};
use crate::files::Sidecar;
use crate::readers::Registry;

#[derive(Debug)]
struct Opened {
    file: ScatteredFile,
    may_map: bool,
    /// Weak, because it keeps the database locked.
    registry: Weak<Registry>,
}

pub(super) fn open(engine: &BtreeEngine, access: IndexAccess) -> io::Result<Box<dyn IndexFile>> {
    static TEMPORARIES: AtomicU64 = AtomicU64::new(0);
    // A replaced file must not touch the index of its successor.
    let is_writable = !engine.options.read_only;
    if !engine.options.sidecars || (is_writable && !sidecar::has_its_name(engine)?) {
        return Err(io::ErrorKind::Unsupported.into());
    }
    let (fs, path) = (&engine.fs, Sidecar::Index.of(&engine.path));
    // Another process may truncate the file of a reader.
    let may_map = engine.options.mmap && is_writable;
    let file = match access {
        IndexAccess::Existing if is_writable => fs.open(&path, OpenOptions::read_write())?,
        IndexAccess::Existing => fs.open(&path, OpenOptions::read_only())?,
        IndexAccess::Empty if is_writable => {
            // The index replaces the hint of earlier releases, which is harmless if it stays.
            drop(fs.remove_file(&Sidecar::Hint.of(&engine.path)));
            engine.index_maps.unmap();
            // Readers in other processes keep the old file.
            if engine.registry.is_pinned(0..u64::MAX) && fs.exists(&path)? {
                fs.remove_file(&path)?;
            }
            let create = || fs.open(&path, OpenOptions::create_truncate());
            // A run as another user leaves a file that this one can only replace.
            create().or_else(|error| fs.remove_file(&path).map_or(Err(error), |()| create()))?
        }
        IndexAccess::Temporary if is_writable => {
            let number = TEMPORARIES.fetch_add(1, Ordering::Relaxed);
            let path = path.with_added_extension(format!("tmp{number}"));
            let file = fs.open(&path, OpenOptions::create_truncate())?;
            fs.remove_file(&path)?;
            return Ok(Box::new(Opened {
                file: ScatteredFile::new(file, &path, &FileMaps::default()),
                may_map,
                registry: Weak::new(),
            }));
        }
        _ => return Err(io::ErrorKind::Unsupported.into()),
    };
    if access == IndexAccess::Empty {
        fs.sync_dir(&varve_vfs::parent_dir(&path))?;
    }
    Ok(Box::new(Opened {
        file: ScatteredFile::new(file, &path, &engine.index_maps),
        may_map,
        registry: Arc::downgrade(&engine.registry),
    }))
}

impl IndexFile for Opened {
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buf, offset)
    }

    fn read_written_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        if self.may_map {
            return self.file.read_mapped_at(buf, offset);
        }
        self.file.read_exact_at(buf, offset)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.file.file().write_all_at(buf, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_step(&self) -> io::Result<()> {
        varve_vfs::IoBudget::shared().sync_step(self.file.file())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.file().sync_data()
    }

    fn available_bytes(&self) -> Option<u64> {
        varve_vfs::available_bytes(self.file.file()).ok()?
    }

    fn newest_commit(&self) -> Option<u64> {
        let registry = self
            .registry
            .upgrade()
            .filter(|registry| registry.is_shared())?;
        Some(registry.newest().meta.txid)
    }

    fn is_pinned(&self, commits: Range<u64>) -> bool {
        self.registry
            .upgrade()
            .is_none_or(|it| it.is_pinned(commits))
    }
}
