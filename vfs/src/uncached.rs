//! Reads that bypass the page cache, so that a scrub checks the disk and not a copy in memory.
use std::io;

use crate::fs::File;

/// Fills `buf` from `offset`, reading from the disk itself on Linux. Falls back to an ordinary read on other systems and
/// on file systems without direct I/O.
///
/// # Errors
/// As for [`File::read_exact_at`].
pub fn read_uncached(file: &dyn File, buf: &mut [u8], offset: u64) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if let Some(direct) = file.as_real().and_then(|real| linux::reopen(real).ok()) {
        match linux::read(&direct, buf, offset) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
            result => return result,
        }
    }
    file.read_exact_at(buf, offset)
}

/// Asks Linux to read the file from the disk the next time. Pages that are dirty or mapped stay in the cache.
#[doc(hidden)]
pub fn drop_cached_pages(file: &dyn File) {
    #[cfg(target_os = "linux")]
    if let Some(real) = file.as_real() {
        let _only_advice = rustix::fs::fadvise(real, 0, None, rustix::fs::Advice::DontNeed);
    }
    #[cfg(not(target_os = "linux"))]
    let _ = file;
}

#[cfg(target_os = "linux")]
mod linux {
    use std::fs::File;
    use std::io;
    use std::os::fd::AsRawFd as _;
    use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};

    /// Direct I/O requires this alignment of the buffer, the offset and the length.
    const ALIGN: usize = 4096;

    /// Opens the same file, even if it has been renamed or replaced.
    pub(super) fn reopen(file: &File) -> io::Result<File> {
        File::options()
            .read(true)
            .custom_flags(libc::O_DIRECT)
            .open(format!("/proc/self/fd/{}", file.as_raw_fd()))
    }

    pub(super) fn read(file: &File, buf: &mut [u8], offset: u64) -> io::Result<()> {
        let skip = usize::try_from(offset % ALIGN as u64).map_err(io::Error::other)?;
        let (start, needed) = (offset - skip as u64, skip + buf.len());
        let mut storage = vec![0; needed.next_multiple_of(ALIGN) + ALIGN];
        let padding = storage.as_ptr().align_offset(ALIGN);
        let aligned = &mut storage[padding..padding + needed.next_multiple_of(ALIGN)];
        let mut filled = 0;
        while filled < needed {
            match file.read_at(&mut aligned[filled..], start + filled as u64)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                read => filled += read,
            }
        }
        buf.copy_from_slice(&aligned[skip..needed]);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Fs as _, OpenOptions, RealFs};

    #[test]
    fn reads_unaligned_ranges_up_to_the_end_of_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealFs
            .open(&dir.path().join("file"), OpenOptions::create())
            .unwrap();
        let content: Vec<u8> = (0..=250).cycle().take(10_000).collect();
        file.write_all_at(&content, 0).unwrap();
        for range in [0..10_000, 1..2, 4095..4097, 9000..10_000] {
            let mut buf = vec![0; range.len()];
            read_uncached(&*file, &mut buf, range.start as u64).unwrap();
            assert_eq!(buf, content[range]);
        }
        let error = read_uncached(&*file, &mut [0; 2], 9999).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }
}
