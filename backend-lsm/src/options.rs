//! How a store is opened, and what it may take.
use std::time::Duration;

use crate::seeded::Seeded;

/// The smallest log; below it a store would consist of names.
const MIN_SEGMENT_BYTES: u64 = 4096;

/// Options of [`LsmEngine::open`](crate::LsmEngine::open).
///
/// ```
/// # let scratch = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&scratch).unwrap();
/// # drop(varve_backend_lsm::LsmEngine::open_dir("colors")?);
/// use varve_backend_lsm::{LsmEngine, LsmOptions};
/// use varve_vfs::RealFs;
///
/// let options = LsmOptions { read_only: true, ..LsmOptions::default() };
/// let db = LsmEngine::open(RealFs::shared(), "colors", options)?; // a tool that only looks
/// println!("{} pairs", db.check().pairs);
/// # Ok::<(), varve_backend::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct LsmOptions {
    /// Bytes of a file before the next one begins. A commit that is larger gets a file of its size. Space comes back
    /// a file at a time, and opening reads at most about two of them.
    pub segment_bytes: u64,
    /// Memory for pairs that were overwritten or came out of order; beyond it they are written to sorted files. While
    /// that happens it may be taken twice.
    pub memory_bytes: usize,
    /// Memory for blocks that were unpacked lately.
    pub cache_bytes: usize,
    /// Level of zstd (1 to 22) for what is rewritten; 0 leaves it as it is.
    pub compression: i32,
    /// How much of all files may be dead, in percent (5 to 90), before living pairs are moved out of the emptiest ones.
    pub dead_percent: u8,
    /// How many bytes of living pairs are moved in a second at most, beside other work. `None`: as fast as it goes.
    pub rewrite_bytes_per_second: Option<u64>,
    /// Maintain the store on a thread of its own. Otherwise each commit does what has become due, in an order that
    /// depends on nothing else: for simulations.
    pub background: bool,
    /// Read through memory maps. Without, or on a file system without real files, positioned reads are used.
    pub mmap: bool,
    /// Refuse commits and write nothing.
    pub read_only: bool,
    /// How long to wait for another process to unlock the store before giving up with `Locked`.
    pub lock_wait: Duration,
    /// Mistakes to be made, for tests that shall find them.
    pub seeded: Seeded,
}

impl Default for LsmOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            memory_bytes: 16 << 20,
            cache_bytes: 16 << 20,
            compression: 1,
            dead_percent: 15,
            rewrite_bytes_per_second: Some(64 << 20),
            background: true,
            mmap: true,
            read_only: false,
            lock_wait: Duration::ZERO,
            seeded: Seeded::default(),
        }
    }
}

impl LsmOptions {
    /// Whether the numbers make sense; the text says which one does not.
    pub(crate) fn validate(&self) -> Result<(), String> {
        if self.segment_bytes < MIN_SEGMENT_BYTES {
            let (have, least) = (self.segment_bytes, MIN_SEGMENT_BYTES);
            return Err(format!(
                "segment size of {have} bytes is below the minimum of {least}"
            ));
        }
        if !(0..=22).contains(&self.compression) {
            return Err(format!(
                "compression level {} must be between 0 and 22",
                self.compression
            ));
        }
        if !(5..=90).contains(&self.dead_percent) {
            return Err(format!(
                "dead data threshold of {} percent must be between 5 and 90",
                self.dead_percent
            ));
        }
        if self.rewrite_bytes_per_second == Some(0) {
            return Err(
                "the rewrite rate limit must be at least 1 byte per second, or unset".into(),
            );
        }
        Ok(())
    }
}
