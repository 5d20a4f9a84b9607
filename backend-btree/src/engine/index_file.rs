//! Opens the file of the caller's key index.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use varve_backend::{IndexAccess, IndexFile};
use varve_vfs::{File, OpenOptions, ReadAhead};

use super::{BtreeEngine, sidecar};
use crate::files::Sidecar;

#[derive(Debug)]
struct Opened(Box<dyn File>, ReadAhead);

pub(super) fn open(engine: &BtreeEngine, access: IndexAccess) -> io::Result<Box<dyn IndexFile>> {
    static TEMPORARIES: AtomicU64 = AtomicU64::new(0);
    // A replaced file must not touch the index of its successor.
    let is_writable = !engine.options.read_only;
    if !engine.options.sidecars || (is_writable && !sidecar::has_its_name(engine)?) {
        return Err(io::ErrorKind::Unsupported.into());
    }
    let (fs, path) = (&engine.fs, Sidecar::Index.of(&engine.path));
    let file = match access {
        IndexAccess::Existing if is_writable => fs.open(&path, OpenOptions::read_write())?,
        IndexAccess::Existing => fs.open(&path, OpenOptions::read_only())?,
        IndexAccess::Empty if is_writable => {
            // The index replaces the hint of earlier releases, which is harmless if it stays.
            drop(fs.remove_file(&Sidecar::Hint.of(&engine.path)));
            let create = || fs.open(&path, OpenOptions::create_truncate());
            // A run as another user leaves a file that this one can only replace.
            create().or_else(|error| fs.remove_file(&path).map_or(Err(error), |()| create()))?
        }
        IndexAccess::Temporary if is_writable => {
            let number = TEMPORARIES.fetch_add(1, Ordering::Relaxed);
            let path = path.with_added_extension(format!("tmp{number}"));
            let file = fs.open(&path, OpenOptions::create_truncate())?;
            fs.remove_file(&path)?;
            return Ok(Box::new(Opened(file, ReadAhead::default())));
        }
        _ => return Err(io::ErrorKind::Unsupported.into()),
    };
    if access == IndexAccess::Empty {
        fs.sync_dir(&varve_vfs::parent_dir(&path))?;
    }
    let ahead = ReadAhead::new(&*file);
    Ok(Box::new(Opened(file, ahead)))
}

impl IndexFile for Opened {
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.1.before_read(&*self.0, offset);
        self.0.read_exact_at(buf, offset)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(buf, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_step(&self) -> io::Result<()> {
        varve_vfs::IoBudget::shared().sync_step(&*self.0)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn available_bytes(&self) -> Option<u64> {
        varve_vfs::available_bytes(&*self.0).ok()?
    }
}
