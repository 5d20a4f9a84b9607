//! An open file of the simulated disk.
use std::io;
use std::ops::Range;
use std::path::Path;

use super::SimFs;
use super::fault::Op;
use super::inode::FileNode;
use super::names::Ino;
use super::range_locks::RangeLocks;
use super::windows::access_denied;
use crate::fs::{File, LockKind, OpenOptions, RangeLock, no_range_locks};
use crate::real::os;

#[derive(Debug)]
pub(super) struct SimFile {
    fs: SimFs,
    ino: Ino,
    /// Tells handles of one file apart for locks.
    handle: u64,
    read: bool,
    write: bool,
}

impl SimFile {
    pub(super) fn open(fs: &SimFs, path: &Path, options: OpenOptions) -> io::Result<Self> {
        let mut disk = fs.disk();
        let ino = disk.open(path, options)?;
        Ok(Self {
            fs: fs.clone(),
            ino,
            handle: disk.add_handle(ino, path)?,
            read: options.read,
            write: options.write,
        })
    }

    fn look<T>(&self, at: impl FnOnce(&FileNode) -> T) -> io::Result<T> {
        let disk = self.fs.disk();
        disk.faults.check_power()?;
        Ok(at(disk.file(self.ino)))
    }

    fn range_locks<T>(&self, with: impl FnOnce(&mut RangeLocks) -> T) -> io::Result<T> {
        let mut disk = self.fs.disk();
        disk.faults.check_power()?;
        if disk.is_windows {
            return Err(no_range_locks());
        }
        Ok(with(&mut disk.file_mut(self.ino).range_locks))
    }

    fn need_write(&self) -> io::Result<()> {
        if self.write {
            Ok(())
        } else {
            Err(io::Error::from_raw_os_error(os::WRONG_ACCESS))
        }
    }
}

impl File for SimFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        if !self.read {
            return Err(io::Error::from_raw_os_error(os::WRONG_ACCESS));
        }
        self.look(|file| file.read(buf, offset))
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.need_write()?;
        self.fs.pass(Op::Write, buf.len());
        self.fs.disk().write(self.ino, buf, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.look(|file| file.current.len_bytes())
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.need_write()?;
        self.fs.pass(Op::Other, 0);
        self.fs.disk().set_len(self.ino, len_bytes)
    }

    fn allocate(&self, len_bytes: u64) -> io::Result<()> {
        self.need_write()?;
        self.fs.pass(Op::Other, 0);
        self.fs.disk().allocate(self.ino, len_bytes)
    }

    fn allocated_bytes(&self) -> io::Result<Option<u64>> {
        self.look(FileNode::space_bytes).map(Some)
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.fs.disk().is_windows && !self.write {
            return Err(access_denied("sync a read-only handle"));
        }
        self.fs.pass(Op::FileSync, 0);
        self.fs.disk().sync_file(self.ino)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn try_lock(&self, mut kind: LockKind) -> io::Result<()> {
        if self.fs.disk().is_windows {
            kind = LockKind::Flock;
        }
        if kind == LockKind::OpenFileDescription {
            // The kernel asks for a descriptor open for writing before it gives a write lock.
            self.need_write()?;
        }
        self.fs.disk().lock(self.ino, kind, self.handle)
    }

    fn try_lock_shared(&self) -> io::Result<()> {
        self.fs.disk().lock_shared(self.ino, self.handle)
    }

    fn try_lock_range(&self, bytes: Range<u64>, lock: RangeLock) -> io::Result<()> {
        if lock == RangeLock::Exclusive {
            self.need_write()?;
        }
        self.range_locks(|locks| locks.set(self.handle, bytes, lock))?
    }

    fn find_lock(&self, bytes: Range<u64>, lock: RangeLock) -> io::Result<Option<Range<u64>>> {
        self.range_locks(|locks| locks.find(self.handle, &bytes, lock))
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        self.fs.disk().drop_handle(self.ino, self.handle);
    }
}
