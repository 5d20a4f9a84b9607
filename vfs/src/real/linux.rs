//! The file operations that differ on Linux.
//!
//! An open-file-description lock (`F_OFD_SETLK`, Linux 3.15) belongs to the open file and goes with
//! its last descriptor; unlike a POSIX record lock it does not vanish when the process closes some
//! other descriptor of the same file. Kernels without it answer `EINVAL`, and then etcd, and we,
//! take a BSD `flock` instead.
use std::fs::File;
use std::io;

use nix::errno::Errno as NixErrno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use rustix::fs::FallocateFlags;
use rustix::io::Errno;

use super::{extend, retry, try_flock, unlock_flock};

#[expect(
    clippy::cast_possible_truncation,
    reason = "constants of the kernel ABI, 0 to 2"
)]
const F_WRLCK: libc::c_short = libc::F_WRLCK as libc::c_short;
#[expect(
    clippy::cast_possible_truncation,
    reason = "constants of the kernel ABI, 0 to 2"
)]
const F_UNLCK: libc::c_short = libc::F_UNLCK as libc::c_short;
#[expect(
    clippy::cast_possible_truncation,
    reason = "constants of the kernel ABI, 0 to 2"
)]
const SEEK_SET: libc::c_short = libc::SEEK_SET as libc::c_short;

pub(super) fn sync_all(file: &File) -> io::Result<()> {
    retry(|| rustix::fs::fsync(file))
}

pub(super) fn sync_data(file: &File) -> io::Result<()> {
    retry(|| rustix::fs::fdatasync(file))
}

pub(super) fn allocate(file: &File, len_bytes: u64) -> io::Result<()> {
    match retry(|| rustix::fs::fallocate(file, FallocateFlags::empty(), 0, len_bytes)) {
        // A file system without fallocate: the length is right, the space is not reserved.
        Err(e) if e.raw_os_error() == Some(Errno::OPNOTSUPP.raw_os_error()) => {
            extend(file, len_bytes)
        }
        other => other,
    }
}

/// Takes an exclusive open-file-description lock; `WouldBlock` when it is taken.
pub(super) fn try_ofd(file: &File) -> io::Result<()> {
    let request = whole_file(F_WRLCK);
    loop {
        return match fcntl(file, FcntlArg::F_OFD_SETLK(&request)) {
            Ok(_) => Ok(()),
            Err(NixErrno::EINTR) => continue,
            Err(NixErrno::EACCES | NixErrno::EAGAIN) => Err(io::ErrorKind::WouldBlock.into()),
            Err(NixErrno::EINVAL) => try_flock(file),
            Err(e) => Err(e.into()),
        };
    }
}

/// Releases both kinds of lock. After a failure, closing the file releases them.
pub(super) fn unlock(file: &File) {
    let unlocked = fcntl(file, FcntlArg::F_OFD_SETLK(&whole_file(F_UNLCK)));
    drop(unlocked.map_err(io::Error::from));
    unlock_flock(file);
}

/// Start 0 and length 0 mean the whole file, however long it grows.
fn whole_file(l_type: libc::c_short) -> libc::flock {
    libc::flock {
        l_type,
        l_whence: SEEK_SET,
        l_start: 0,
        l_len: 0,
        l_pid: 0,
    }
}
