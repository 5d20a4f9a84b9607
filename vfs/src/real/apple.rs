//! The file operations that differ on macOS and iOS.
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;

use nix::fcntl::{FcntlArg, fcntl};
use rustix::io::Errno;

use super::platform::{Lock, Platform, extend};
use super::portable::Portable;
use super::unix::retry;

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

#[derive(Debug, Default)]
pub(super) struct Apple;

impl Platform for Apple {
    /// `fsync` leaves data in the drive's cache. Only `F_FULLFSYNC` flushes it, for files and directories alike.
    /// There is no fallback: a file system that rejects the call cannot make writes durable.
    fn sync_all(file: &File) -> io::Result<()> {
        retry(|| rustix::fs::fcntl_fullfsync(file))
    }

    /// rustix's `fallocate` is not usable here, because it truncates a file that is longer than `len_bytes`.
    fn allocate(file: &File, len_bytes: u64) -> io::Result<()> {
        // `F_PREALLOCATE` adds to the allocated space, and does not change the length.
        let allocated = file.metadata()?.blocks().saturating_mul(BLOCK_BYTES);
        if allocated < len_bytes {
            let mut request = libc::fstore_t {
                fst_flags: libc::F_ALLOCATEALL,
                fst_posmode: libc::F_PEOFPOSMODE,
                fst_offset: 0,
                fst_length: i64::try_from(len_bytes - allocated).map_err(|_| Errno::FBIG)?,
                fst_bytesalloc: 0,
            };
            retry(
                || match fcntl(file, FcntlArg::F_PREALLOCATE(&mut request)) {
                    Ok(_) | Err(nix::Error::ENOTSUP) => Ok(()),
                    Err(error) => Err(Errno::from_raw_os_error(error as i32)),
                },
            )?;
        }
        extend(file, len_bytes)
    }

    /// etcd locks WAL segments with `flock` on macOS.
    fn try_lock(&self, file: &File, lock: Lock) -> io::Result<()> {
        Portable.try_lock(file, lock)
    }

    fn unlock(&self, file: &File) {
        Portable.unlock(file);
    }
}
