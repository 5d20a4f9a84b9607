//! Readers in other processes, which announce their commit with a lock (`docs/formats/btree.md`).
//!
//! The locks are on bytes far beyond the end of the file. The system releases them when a process dies, and the writer only
//! queries them, so no reader can block it.
//!
//! # Invariants
//! 1. A reader's commit was still the newest one after the reader had locked it. Every query that can release its pages
//!    comes after a later commit, and so finds the lock.
//! 2. A writer that holds `WRITER` treats each such lock like a snapshot, including the locks from before it opened.
use std::io;
use std::ops::Range;
use std::path::Path;

use varve_backend::bbolt::Meta;
use varve_backend::{Error, Result};
use varve_vfs::{File, LockKind, RangeLock};

use crate::metas::choose_meta;

/// The byte of commit 0.
const PINS: u64 = 1 << 62;
/// The end of the bytes that can be locked.
const END: u64 = i64::MAX.cast_unsigned();
/// A writer that honors pins locks this exclusively. A reader without a pin shares it, which excludes that writer.
const WRITER: Range<u64> = PINS - 2..PINS - 1;
/// A reader shares this for as long as it shares the `flock`, which shows a new writer that it may start.
const READERS: Range<u64> = PINS - 4..PINS - 3;
/// A reader pins two commits if it may recover the second one.
const MAX_PIN_COMMITS: u64 = 2;
/// An attempt takes a few system calls, and fails only if a commit ends meanwhile.
const MAX_ATTEMPTS: usize = 1000;

/// How an engine deals with readers in other processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sharing {
    /// It uses only bbolt's lock.
    #[default]
    Off,
    /// A writer also honors pins, if the file system has the locks for them. A reader excludes such a writer.
    Pins,
    /// The writer must honor pins, and leaves a shared `flock` to its readers, with which they exclude older writers.
    Readers,
}

/// Locks the file for an engine, or fails with `WouldBlock`. Returns whether the engine must honor pins.
pub(crate) fn try_lock(file: &dyn File, sharing: Sharing, read_only: bool) -> io::Result<bool> {
    let is_busy = |error: &io::Error| error.kind() == io::ErrorKind::WouldBlock;
    match (sharing, file.try_lock(LockKind::Flock)) {
        (Sharing::Off, locked) => locked.map(|()| false),
        (Sharing::Pins, locked) if read_only => {
            locked?;
            match file.try_lock_range(WRITER, RangeLock::Shared) {
                Err(error) if is_busy(&error) => Err(error),
                // Without these locks, no writer shares the `flock`.
                _ => Ok(false),
            }
        }
        (Sharing::Pins, locked) => {
            locked?;
            // Readers do not rely on a writer that lacks this lock.
            Ok(file.try_lock_range(WRITER, RangeLock::Exclusive).is_ok())
        }
        (Sharing::Readers, locked) => {
            match locked {
                Err(error) if is_busy(&error) && has_readers(file)? => {}
                locked => locked?,
            }
            file.try_lock_shared()?;
            file.try_lock_range(WRITER, RangeLock::Exclusive)?;
            Ok(true)
        }
    }
}

fn has_readers(file: &dyn File) -> io::Result<bool> {
    Ok(file.find_lock(READERS, RangeLock::Exclusive)?.is_some())
}

/// Excludes all writers but those with [`Sharing::Readers`], or fails with `WouldBlock`.
pub fn try_lock_as_reader(file: &dyn File) -> io::Result<()> {
    file.try_lock_range(READERS, RangeLock::Shared)?;
    file.try_lock_shared()
}

fn bytes_of(commits: Range<u64>) -> Range<u64> {
    let byte = |txid: u64| PINS.saturating_add(txid).min(END);
    byte(commits.start)..byte(commits.end)
}

/// Whether another handle has pinned one of the commits.
pub(crate) fn is_pinned(file: &dyn File, commits: Range<u64>) -> io::Result<bool> {
    let bytes = bytes_of(commits);
    Ok(!bytes.is_empty() && file.find_lock(bytes, RangeLock::Exclusive)?.is_some())
}

/// The commits that other handles have pinned, in no order. It takes one system call if there are none.
pub(crate) fn pinned(file: &dyn File) -> io::Result<Vec<u64>> {
    let (mut commits, mut unsearched) = (Vec::new(), vec![bytes_of(0..u64::MAX)]);
    while let Some(bytes) = unsearched.pop() {
        if !bytes.is_empty()
            && let Some(lock) = file.find_lock(bytes.clone(), RangeLock::Exclusive)?
        {
            let lock = lock.start.max(bytes.start)..lock.end.min(bytes.end);
            if lock.is_empty() || lock.end - lock.start > MAX_PIN_COMMITS {
                return Err(io::Error::other("another program has locked the file"));
            }
            unsearched.extend([bytes.start..lock.start, lock.end..bytes.end]);
            commits.extend(lock.map(|byte| byte - PINS));
        }
    }
    Ok(commits)
}

/// Whether a writer that honors pins has the file open.
pub fn has_writer(file: &dyn File) -> io::Result<bool> {
    Ok(file.find_lock(WRITER, RangeLock::Shared)?.is_some())
}

/// Pins the newest commit until `file` is closed, and returns both meta pages as they were then. The commit may not be
/// durable yet.
///
/// Also returns the result of a call of `meanwhile` during which that commit was the newest one.
pub fn pin_newest<T>(
    file: &dyn File,
    path: &Path,
    mut meanwhile: impl FnMut() -> Result<T>,
) -> Result<(Vec<u8>, T)> {
    let failed = |op| move |error| Error::io(op, path, error);
    let len = file.len().map_err(failed("stat"))?;
    let page_size = choose_meta(file, path, len)?.page_size;
    let page_size = usize::try_from(page_size.min(1 << 16)).unwrap_or_default();
    let read_metas = || {
        let mut pages = vec![0; 2 * page_size];
        let read = file.read_exact_at(&mut pages, 0);
        read.map(|()| pages).map_err(failed("read"))
    };
    for _ in 0..MAX_ATTEMPTS {
        let pages = read_metas()?;
        let commits = match [0, page_size].map(|at| Meta::decode(&pages[at..]).map(|it| it.txid)) {
            [Ok(a), Ok(b)] => a.max(b)..a.max(b).saturating_add(1),
            [Ok(txid), _] | [_, Ok(txid)] => txid..txid.saturating_add(MAX_PIN_COMMITS),
            _ => continue,
        };
        let bytes = bytes_of(commits);
        let locked = file.try_lock_range(bytes.clone(), RangeLock::Shared);
        locked.map_err(failed("lock"))?;
        let result = meanwhile();
        if read_metas()? == pages {
            return Ok((pages, result?));
        }
        let unlocked = file.try_lock_range(bytes, RangeLock::Unlocked);
        unlocked.map_err(failed("unlock"))?;
    }
    let cause = io::Error::other("its meta pages keep changing");
    Err(failed("pin a commit of")(cause))
}
