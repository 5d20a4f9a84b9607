//! Opens the B+tree's file for a concurrent reader, with the lock that keeps an older release from starting as the writer.

use std::io;
use std::path::Path;
use std::time::Duration;

use varve_backend_btree::pins;
use varve_vfs::{DynFs, File, OpenOptions};

use crate::error::{Error, Result};

/// A writer that is starting holds the exclusive lock for a moment.
const LOCK_POLLS: usize = 20;
const LOCK_POLL: Duration = Duration::from_millis(10);

pub(in crate::db) fn open_locked(fs: &DynFs, path: &Path) -> Result<Box<dyn File>> {
    let failed = |op| move |error| Error::from(varve_backend::Error::io(op, path, error));
    let file = open(fs, path)?;
    for _ in 0..LOCK_POLLS {
        match pins::try_lock_as_reader(&*file) {
            Ok(()) => return Ok(file),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(failed("lock")(error)),
        }
        std::thread::sleep(LOCK_POLL);
    }
    let reason = if pins::has_writer(&*file).map_err(failed("lock"))? {
        "its writer does not allow readers; open that one with `concurrent_readers(true)` too"
    } else {
        "it is locked by a program that does not support concurrent readers, such as a server or Varve 0.4"
    };
    Err(Error::Open {
        path: path.to_owned(),
        reason: reason.to_owned(),
    })
}

pub(in crate::db) fn open(fs: &DynFs, path: &Path) -> Result<Box<dyn File>> {
    let file = fs.open(path, OpenOptions::read_only());
    Ok(file.map_err(|error| varve_backend::Error::io("open", path, error))?)
}
