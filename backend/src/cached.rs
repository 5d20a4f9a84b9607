//! Lookups that fail instead of waiting for the disk.
//!
//! An event loop tries a read with [`attempt`], and moves it to another thread if that fails. The mode belongs to the
//! thread, because it must reach every layer between a request and a page, including those that tolerate read errors.
//!
//! An engine calls [`check`] before each read of a lookup, and says so with [`Snapshot::checks_cache`]. For any other
//! engine, all data counts as cold.
use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;

use crate::bucket::Bucket;
use crate::engine::Snapshot;
use crate::error::{ErrorKind, Result};

/// The reads that all batches of lookups have in flight together, or one each if there are more batches. This saturates a
/// cloud volume, and a WAL sync waits behind them all.
const QUEUE_DEPTH: usize = 8;

/// Each batch that is reading from a disk holds a clone.
static BATCHES: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

/// Why a read would block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Miss {
    /// The page at this address is not cached.
    Page(usize),
    /// The engine cannot tell what is cached.
    Unknown,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Blocking,
    Cached {
        starts_read: bool,
    },
    /// The attempt has failed, and so do its remaining reads.
    Missed(Miss),
}

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::Blocking) };
}

/// Runs `read`, or returns `None` if it needs the disk. It may stop at any lookup, so it must have no side effects.
pub fn attempt<T>(read: impl FnOnce() -> T) -> Option<T> {
    run(false, read).ok()
}

fn run<T>(starts_read: bool, read: impl FnOnce() -> T) -> std::result::Result<T, Miss> {
    /// Also restores the mode after a panic.
    struct Restore(Mode);
    impl Drop for Restore {
        fn drop(&mut self) {
            MODE.set(self.0);
        }
    }
    let _restore = Restore(MODE.replace(Mode::Cached { starts_read }));
    let result = read();
    match MODE.get() {
        Mode::Missed(miss) => Err(miss),
        _ => Ok(result),
    }
}

/// Whether this thread may wait for the disk.
#[inline]
pub fn may_block() -> bool {
    MODE.get() == Mode::Blocking
}

/// Within an [`attempt`], fails if `find` reports a miss. Its argument is whether it should also start the read.
#[inline]
pub fn check(find: impl FnOnce(bool) -> Option<Miss>) -> Result<()> {
    let miss = match MODE.get() {
        Mode::Blocking => None,
        Mode::Cached { starts_read } => find(starts_read),
        Mode::Missed(miss) => Some(miss),
    };
    miss.map_or(Ok(()), |miss| {
        MODE.set(Mode::Missed(miss));
        Err(ErrorKind::WouldBlock.into())
    })
}

/// Fails if the current [`attempt`] has failed. Call it before acting on an error, which may only stem from that.
pub fn check_not_missed() -> Result<()> {
    check(|_| None)
}

/// Fails within an [`attempt`].
#[inline]
pub fn require_blocking() -> Result<()> {
    check(|_| Some(Miss::Unknown))
}

/// Like [`Snapshot::get_many`], but reads only the pages that the keys need, several at a time.
///
/// While one lookup waits for the disk, each of the next ones has advanced to its first cold page, and requested it.
pub(crate) fn get_many(
    snapshot: &dyn Snapshot,
    bucket: Bucket,
    keys: &[&[u8]],
) -> Result<Vec<Option<Bytes>>> {
    let all = || snapshot.get_many(bucket, keys);
    if !may_block() || !snapshot.checks_cache() {
        return all();
    }
    match run(false, all) {
        Ok(values) => return values,
        Err(Miss::Unknown) => return all(),
        Err(Miss::Page(_)) => {}
    }
    let mut values = vec![None; keys.len()];
    let mut waiting: VecDeque<usize> = (0..keys.len()).collect();
    // Keys that share a page then follow each other, and count as one read.
    waiting.make_contiguous().sort_by_key(|at| keys[*at]);
    let batches = Arc::clone(&BATCHES);
    loop {
        let depth = QUEUE_DEPTH.div_ceil(Arc::strong_count(&batches) - 1);
        let (mut next, mut in_flight, mut last_miss) = (0, 0, None);
        while let Some(&at) = waiting.get(next).filter(|_| in_flight < depth) {
            match run(true, || snapshot.get(bucket, keys[at])) {
                Ok(value) => {
                    values[at] = value?;
                    waiting.remove(next);
                }
                Err(miss) => {
                    in_flight += usize::from(last_miss.replace(miss) != Some(miss));
                    next += 1;
                }
            }
        }
        let Some(oldest) = waiting.pop_front() else {
            return Ok(values);
        };
        values[oldest] = snapshot.get(bucket, keys[oldest])?;
    }
}
