//! The file operations that differ on Linux and Android.
//!
//! An open-file-description lock (`F_OFD_SETLK`, Linux 3.15) belongs to the open file and goes with
//! its last descriptor; unlike a POSIX record lock it does not vanish when the process closes some
//! other descriptor of the same file. Kernels without it answer `EINVAL`, and then etcd, and we,
//! take a BSD `flock` instead.
use std::fs::File;
use std::io;
use std::mem::offset_of;
use std::ops::Range;

use nix::errno::Errno as NixErrno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use rustix::fs::FallocateFlags;
use rustix::io::Errno;

use super::platform::{Lock, Platform, extend};
use super::portable::Portable;
use super::unix::retry;
use crate::fs::{LockKind, RangeLock, no_range_locks};

/// The kernel reads an open-file-description lock's range as two 64-bit offsets. Where `libc::flock` has narrower ones, as
/// on 32-bit glibc and Android, only some C libraries convert them.
const HAS_KERNEL_LAYOUT: bool = size_of::<libc::off_t>() == size_of::<u64>();
const _: () = assert!(
    HAS_KERNEL_LAYOUT == (offset_of!(libc::flock, l_pid) - offset_of!(libc::flock, l_start) == 16)
);

#[expect(
    clippy::cast_possible_truncation,
    reason = "constants of the kernel ABI, 0 to 2"
)]
const F_WRLCK: libc::c_short = libc::F_WRLCK as libc::c_short;
#[expect(
    clippy::cast_possible_truncation,
    reason = "constants of the kernel ABI, 0 to 2"
)]
const F_RDLCK: libc::c_short = libc::F_RDLCK as libc::c_short;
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

#[derive(Debug, Default)]
pub(super) struct Linux;

impl Platform for Linux {
    fn sync_all(file: &File) -> io::Result<()> {
        Portable::sync_all(file)
    }

    fn sync_data(file: &File) -> io::Result<()> {
        retry(|| rustix::fs::fdatasync(file))
    }

    fn allocate(file: &File, len_bytes: u64) -> io::Result<()> {
        match retry(|| rustix::fs::fallocate(file, FallocateFlags::empty(), 0, len_bytes)) {
            // A file system without fallocate: the length is right, the space is not reserved.
            Err(e)
                if matches!(
                    Errno::from_io_error(&e),
                    Some(Errno::OPNOTSUPP | Errno::NOSYS)
                ) =>
            {
                extend(file, len_bytes)
            }
            other => other,
        }
    }

    fn try_lock(&self, file: &File, lock: Lock) -> io::Result<()> {
        if lock != Lock::Exclusive(LockKind::OpenFileDescription) {
            return Portable.try_lock(file, lock);
        }
        match set_ofd_lock(file, F_WRLCK) {
            Ok(()) => Ok(()),
            Err(NixErrno::EACCES | NixErrno::EAGAIN) => Err(io::ErrorKind::WouldBlock.into()),
            Err(NixErrno::EINVAL) => Portable.try_lock(file, lock),
            Err(e) => Err(e.into()),
        }
    }

    fn try_lock_range(file: &File, bytes: Range<u64>, lock: RangeLock) -> io::Result<()> {
        match fcntl(file, FcntlArg::F_OFD_SETLK(&range_lock(bytes, lock)?)) {
            Err(NixErrno::EACCES | NixErrno::EAGAIN) => Err(io::ErrorKind::WouldBlock.into()),
            set => Ok(set.map(drop)?),
        }
    }

    fn find_lock(
        file: &File,
        bytes: Range<u64>,
        lock: RangeLock,
    ) -> io::Result<Option<Range<u64>>> {
        let mut found = range_lock(bytes, lock)?;
        fcntl(file, FcntlArg::F_OFD_GETLK(&mut found))?;
        let [start, len] = [found.l_start, found.l_len].map(|n| u64::try_from(n).unwrap_or(0));
        let end = if len == 0 { u64::MAX } else { start + len };
        Ok((found.l_type != F_UNLCK).then_some(start..end))
    }

    /// A range lock may explain why the `flock` is held, so it goes last.
    fn unlock(&self, file: &File) {
        Portable.unlock(file);
        drop(set_ofd_lock(file, F_UNLCK).map_err(io::Error::from));
    }
}

fn range_lock(bytes: Range<u64>, lock: RangeLock) -> io::Result<libc::flock> {
    if !HAS_KERNEL_LAYOUT {
        return Err(no_range_locks());
    }
    // A length of 0 would mean the rest of the file.
    let len = bytes.end.checked_sub(bytes.start).filter(|len| *len > 0);
    let offset = |n: Option<u64>| n?.try_into().ok();
    let range = offset(Some(bytes.start)).zip(offset(len));
    let (l_start, l_len) = range.ok_or(io::ErrorKind::InvalidInput)?;
    let l_type = match lock {
        RangeLock::Unlocked => F_UNLCK,
        RangeLock::Shared => F_RDLCK,
        RangeLock::Exclusive => F_WRLCK,
    };
    Ok(libc::flock {
        l_start,
        l_len,
        ..whole_file(l_type)
    })
}

fn set_ofd_lock(file: &File, l_type: libc::c_short) -> nix::Result<()> {
    if !HAS_KERNEL_LAYOUT {
        return Err(NixErrno::EINVAL);
    }
    loop {
        match fcntl(file, FcntlArg::F_OFD_SETLK(&whole_file(l_type))) {
            Err(NixErrno::EINTR) => {}
            other => return other.map(drop),
        }
    }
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
