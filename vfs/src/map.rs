//! A read-only memory map of a file.
//!
//! Made by the storage engines when they open a file or outgrow a map; read on any thread. docs/UNSAFE.md
//! lists the claims.
//!
//! A read that the disk cannot serve ends the process by SIGBUS; `last_word` has it name file and offset first.
//!
//! # Invariants
//! The type cannot hold these two; every engine that makes maps does, and docs/UNSAFE.md says how.
//! 1. While a map lives, the file is locked exclusively, or its writer honors the pin. No other process truncates a range in use.
//! 2. Callers ask only for ranges that are inside the file, and that nobody writes to while a slice of them lives.
#![expect(
    unsafe_code,
    reason = "turning a map into slices is what this file is for"
)]
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

#[cfg(unix)]
use memmap2::Advice;
use memmap2::{MmapOptions, MmapRaw};

#[cfg(unix)]
mod last_word;
#[cfg(target_os = "linux")]
mod residency;
#[cfg(test)]
#[cfg(all(unix, target_pointer_width = "64"))]
mod tests;

static MINCORE_ALLOWED: AtomicBool = AtomicBool::new(false);

/// Lets this process call `mincore` on Linux, to find out whether a read would wait for the disk.
///
/// A store then reads several cold pages at once, and a server moves cold reads off its event loops. It is off by default,
/// because systemd's `SystemCallFilter=@system-service` kills a process that makes this call.
pub fn allow_mincore() {
    MINCORE_ALLOWED.store(true, Relaxed);
}

/// Bytes of a cache line.
#[cfg(target_arch = "x86_64")]
const LINE: usize = 64;

/// Linux limits one `MADV_WILLNEED` call to the device's read-ahead window, which is at least this by default.
#[cfg(unix)]
const ADVICE_BYTES: usize = 128 << 10;

/// More than a minor page fault takes, and less than a read from an SSD.
const DISK_WAIT: Duration = Duration::from_micros(15);

/// A read-only memory map of a file.
///
/// The caller must ensure that a range is neither truncated nor written while a slice of it is borrowed. The type
/// system cannot enforce this. Varve's engines lock their files and write only to ranges that have no readers.
///
/// ```
/// # let scratch = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&scratch).unwrap();
/// use std::path::Path;
/// use varve_vfs::{Fs, Map, OpenOptions, RealFs};
///
/// let path = Path::new("log");
/// let file = RealFs.open(path, OpenOptions::create())?;
/// file.write_all_at(b"first line", 0)?;
/// let map = Map::new(file.as_real().expect("a real file"), 10, path)?;
/// assert_eq!(map.slice(6, 4), Some(&b"line"[..]));
/// assert_eq!(map.slice(6, 5), None);
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Debug)]
pub struct Map {
    /// Dropped before the map itself.
    #[cfg(unix)]
    _known: last_word::Known,
    raw: MmapRaw,
    #[cfg(target_os = "linux")]
    residency: residency::Residency,
}

impl Map {
    /// Maps the first `len` bytes of the file at `path`; the map may be longer than the file, except on Windows.
    pub fn new(file: &File, len: usize, path: &Path) -> io::Result<Self> {
        let raw = MmapOptions::new().len(len).map_raw_read_only(file);
        let raw = raw.map_err(crate::real::name_missing("memory maps"))?;
        #[cfg(not(unix))]
        let _ = path;
        Ok(Self {
            #[cfg(unix)]
            _known: last_word::Known::new(raw.as_ptr().addr(), raw.len(), path),
            raw,
            #[cfg(target_os = "linux")]
            residency: residency::Residency::default(),
        })
    }

    /// Locks the map in memory. The first `filled` bytes are loaded now, and the rest are locked on first access.
    /// Systems other than Linux lock only the first `filled` bytes.
    ///
    /// # Errors
    /// The process would exceed its locked-memory limit, or runs on Windows.
    pub fn lock(&self, filled: usize) -> io::Result<()> {
        self.lock_pages(filled)
    }

    #[cfg(not(unix))]
    #[expect(clippy::unused_self, reason = "the same signature as on Unix")]
    fn lock_pages(&self, _: usize) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    #[cfg(unix)]
    fn lock_pages(&self, filled: usize) -> io::Result<()> {
        let filled = filled.min(self.raw.len());
        // Android has `mlock2` only from API level 30.
        #[cfg(target_os = "linux")]
        {
            // SAFETY: the range is the whole of one map, which stays mapped; locking changes no byte of it.
            let on_fault = unsafe {
                libc::mlock2(
                    self.raw.as_ptr().cast(),
                    self.raw.len(),
                    libc::MLOCK_ONFAULT,
                )
            };
            if on_fault != 0 {
                return Err(io::Error::last_os_error());
            }
        }
        // SAFETY: the range is the beginning of the map, which is backed by the file; locking changes no byte of it.
        let now = unsafe { libc::mlock(self.raw.as_ptr().cast(), filled) };
        if now == 0 {
            Ok(())
        } else {
            Err(io::Error::last_os_error())
        }
    }

    /// Makes a page fault read one page instead of the kernel's read-ahead window. Sequential readers then need
    /// [`will_need`](Self::will_need).
    pub fn disable_read_ahead(&self) {
        // Without the advice, reads are slower but still correct.
        #[cfg(unix)]
        drop(self.raw.advise(Advice::Random));
    }

    /// Starts loading a range from disk, without waiting for it. It costs a system call per 128 KiB, even if the range
    /// is cached. The part outside the map or the file is ignored.
    pub fn will_need(&self, offset: usize, len: usize) {
        let end = offset.saturating_add(len).min(self.raw.len());
        #[cfg(not(unix))]
        let _ = end;
        #[cfg(unix)]
        for start in (offset..end).step_by(ADVICE_BYTES) {
            let len = (end - start).min(ADVICE_BYTES);
            drop(self.raw.advise_range(Advice::WillNeed, start, len));
        }
    }

    /// Reads the bytes at a few `offsets`, which must be in the file, and guesses from the elapsed time whether one came
    /// from disk. Use it to call [`will_need`](Self::will_need) only for cold data.
    pub fn waits_for_disk(&self, offsets: impl IntoIterator<Item = usize>) -> bool {
        let start = Instant::now();
        for offset in offsets {
            std::hint::black_box(self.slice(offset, 1).and_then(<[u8]>::first).copied());
        }
        start.elapsed() > DISK_WAIT
    }

    /// The address of the first page of a range that is not in the page cache. With `starts_read`, this also starts
    /// loading the range from there. Every page counts as cached without [`allow_mincore`], and on systems other than Linux.
    #[doc(hidden)]
    pub fn first_uncached(&self, offset: usize, len: usize, starts_read: bool) -> Option<usize> {
        if !MINCORE_ALLOWED.load(Relaxed) {
            return None;
        }
        let end = offset.saturating_add(len).min(self.raw.len());
        #[cfg(target_os = "linux")]
        let missing = self.residency.first_missing(&self.raw, offset..end);
        #[cfg(not(target_os = "linux"))]
        let missing = None::<usize>;
        let missing = missing?;
        if starts_read {
            self.will_need(missing, end - missing);
        }
        Some(self.raw.as_ptr().addr() + missing)
    }

    /// Bytes mapped.
    pub fn len(&self) -> usize {
        self.raw.len()
    }

    /// Whether nothing is mapped.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Prefetches a range into the CPU cache. It never blocks or causes a page fault.
    #[inline]
    pub fn prefetch(&self, offset: usize, len: usize) {
        #[cfg(target_arch = "x86_64")]
        for at in (offset & !(LINE - 1)..offset.saturating_add(len)).step_by(LINE) {
            use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};

            let line = self.raw.as_ptr().wrapping_add(at);
            // SAFETY: the instruction accesses no memory that the program could tell of and faults at no
            // address; every x86-64 processor has it.
            unsafe { _mm_prefetch::<_MM_HINT_T0>(line.cast()) };
        }
        #[cfg(not(target_arch = "x86_64"))]
        let _ = (offset, len);
    }

    /// Returns a range of the map, or `None` if it is out of bounds.
    #[inline]
    pub fn slice(&self, offset: usize, len: usize) -> Option<&[u8]> {
        let end = offset.checked_add(len)?;
        if end > self.raw.len() {
            return None;
        }
        // SAFETY: `offset <= end <= raw.len()`, so the pointer stays inside the one mapped object.
        let start = unsafe { self.raw.as_ptr().add(offset) };
        // SAFETY: the range is mapped for as long as `self` is borrowed (checked above; the map is only
        // unmapped on drop), it is backed by the file (module invariant 2: else SIGBUS, not undefined
        // behaviour), u8 has no alignment or validity demands, and nobody writes to it while it
        // is borrowed (the same invariant).
        Some(unsafe { std::slice::from_raw_parts(start, len) })
    }
}
