//! Opens the file of the caller's key index.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use varve_backend::{IndexAccess, IndexFile};
use varve_vfs::{FileMaps, OpenOptions, ScatteredFile};

use super::{HINT, LsmEngine};

#[derive(Debug)]
struct Opened {
    file: ScatteredFile,
    may_map: bool,
}

pub(super) fn open(engine: &LsmEngine, access: IndexAccess) -> io::Result<Box<dyn IndexFile>> {
    static TEMPORARIES: AtomicU64 = AtomicU64::new(0);
    let is_writable = engine.keeper.is_some();
    let (fs, path) = (&engine.store.fs, LsmEngine::index_file(&engine.store.dir));
    let may_map = engine.store.options.mmap && is_writable;
    let file = match access {
        IndexAccess::Existing if is_writable => fs.open(&path, OpenOptions::read_write())?,
        IndexAccess::Existing => fs.open(&path, OpenOptions::read_only())?,
        IndexAccess::Empty if is_writable => {
            // The index replaces the hint of earlier releases, which is harmless if it stays.
            drop(fs.remove_file(&engine.store.dir.join(HINT)));
            engine.index_maps.unmap();
            let create = || fs.open(&path, OpenOptions::create_truncate());
            // A run as another user leaves a file that this one can only replace.
            create().or_else(|error| fs.remove_file(&path).map_or(Err(error), |()| create()))?
        }
        IndexAccess::Temporary if is_writable => {
            let number = TEMPORARIES.fetch_add(1, Ordering::Relaxed);
            let path = path.with_added_extension(format!("tmp{number}"));
            let file = fs.open(&path, OpenOptions::create_truncate())?;
            fs.remove_file(&path)?;
            let file = ScatteredFile::new(file, &path, &FileMaps::default());
            return Ok(Box::new(Opened { file, may_map }));
        }
        _ => return Err(io::ErrorKind::Unsupported.into()),
    };
    if access == IndexAccess::Empty {
        fs.sync_dir(&varve_vfs::parent_dir(&path))?;
    }
    let file = ScatteredFile::new(file, &path, &engine.index_maps);
    Ok(Box::new(Opened { file, may_map }))
}

impl IndexFile for Opened {
    fn available_bytes(&self) -> Option<u64> {
        varve_vfs::available_bytes(self.file.file()).ok()?
    }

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
}
