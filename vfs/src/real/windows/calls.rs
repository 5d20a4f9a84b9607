//! Safe wrappers of the Windows calls that `std` lacks. docs/UNSAFE.md lists the claims.
//!
//! # Invariants
//! `RealFs` opens no file with `FILE_FLAG_OVERLAPPED`, so each call is complete when it returns and keeps no pointer.
#![expect(unsafe_code, reason = "calls into the operating system")]
use std::fs::File;
use std::io;
use std::os::windows::io::AsRawHandle as _;

use windows_sys::Wdk::Storage::FileSystem::{
    FileFsFullSizeInformation, NtQueryVolumeInformationFile,
};
use windows_sys::Wdk::System::SystemServices::FILE_FS_FULL_SIZE_INFORMATION;
use windows_sys::Win32::Foundation::{RtlNtStatusToDosError, STATUS_PENDING};
use windows_sys::Win32::Storage::FileSystem::{
    BY_HANDLE_FILE_INFORMATION, GetFileInformationByHandle, LOCKFILE_EXCLUSIVE_LOCK,
    LOCKFILE_FAIL_IMMEDIATELY, LockFileEx, UnlockFileEx,
};
use windows_sys::Win32::System::IO::{IO_STATUS_BLOCK, OVERLAPPED, OVERLAPPED_0, OVERLAPPED_0_0};

fn check(succeeded: windows_sys::core::BOOL) -> io::Result<()> {
    if succeeded == 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// The last possible byte. bbolt locks the same one, so the two exclude each other.
fn locked_byte() -> OVERLAPPED {
    let offset = OVERLAPPED_0_0 {
        Offset: u32::MAX,
        OffsetHigh: u32::MAX,
    };
    OVERLAPPED {
        Anonymous: OVERLAPPED_0 { Anonymous: offset },
        ..OVERLAPPED::default()
    }
}

pub(super) fn try_lock(file: &File, is_exclusive: bool) -> io::Result<()> {
    let mut flags = LOCKFILE_FAIL_IMMEDIATELY;
    if is_exclusive {
        flags |= LOCKFILE_EXCLUSIVE_LOCK;
    }
    let mut start = locked_byte();
    // SAFETY: the handle is open, and `start` outlives the call (module invariant).
    check(unsafe { LockFileEx(file.as_raw_handle(), flags, 0, 1, 0, &raw mut start) })
}

pub(super) fn unlock(file: &File) -> io::Result<()> {
    let mut start = locked_byte();
    // SAFETY: the handle is open, and `start` outlives the call (module invariant).
    check(unsafe { UnlockFileEx(file.as_raw_handle(), 0, 1, 0, &raw mut start) })
}

pub(super) fn information(file: &File) -> io::Result<BY_HANDLE_FILE_INFORMATION> {
    let mut found = BY_HANDLE_FILE_INFORMATION::default();
    // SAFETY: the handle is open, and `found` has the type that the call writes.
    check(unsafe { GetFileInformationByHandle(file.as_raw_handle(), &raw mut found) })?;
    Ok(found)
}

/// `GetDiskFreeSpaceExW` makes the same query, but needs a directory's path.
pub(crate) fn available_bytes(file: &File) -> io::Result<u64> {
    let mut progress = IO_STATUS_BLOCK::default();
    let mut disk = FILE_FS_FULL_SIZE_INFORMATION::default();
    let len = u32::try_from(size_of_val(&disk)).map_err(io::Error::other)?;
    // SAFETY: the handle is open, `disk` has the type and length of the requested class, and both locals outlive the
    // call (module invariant).
    let status = unsafe {
        NtQueryVolumeInformationFile(
            file.as_raw_handle(),
            &raw mut progress,
            (&raw mut disk).cast(),
            len,
            FileFsFullSizeInformation,
        )
    };
    if status == STATUS_PENDING {
        // A foreign `File::as_real` returned an overlapped handle. Returning would free memory that Windows will write.
        std::process::abort();
    }
    if status < 0 {
        // SAFETY: it only converts a number.
        let code = unsafe { RtlNtStatusToDosError(status) };
        return Err(io::Error::from_raw_os_error(code.cast_signed()));
    }
    let unit = u64::from(disk.SectorsPerAllocationUnit) * u64::from(disk.BytesPerSector);
    let units = disk.CallerAvailableAllocationUnits.cast_unsigned();
    Ok(units.saturating_mul(unit))
}
