//! A preallocated file that holds disk space for the engine.
//!
//! The store cannot roll back a write that turns out not to fit. Each write therefore first claims the space that the
//! engine may need for it, and is rejected if the file cannot grow accordingly. A put must also leave a margin, which
//! deletions and compactions use on a full disk. The file is emptied when the engine runs out of space.

use std::collections::VecDeque;

use parking_lot::Mutex;
use varve_backend::{Engine, Result};

use super::write_set::WriteSet;

/// The base margin is that of an empty database plus a multiple of the data, up to a limit. A commit rewrites at most all
/// pages, and a small file grows by doubling.
const MIN_BASE_BYTES: u64 = 48 << 10;
const BASE_PER_BYTE: u64 = 3;
const MAX_BASE_BYTES: u64 = 256 << 10;
/// The file is at least this much larger than necessary if possible, so that most claims need no system call.
const MIN_HEADROOM_BYTES: u64 = 16 << 10;
/// The file shrinks after a commit if it exceeds twice the need by this much.
const MAX_SURPLUS_BYTES: u64 = 1 << 20;

/// A row's revision, header and metadata.
const PUT_OVERHEAD_BYTES: u64 = 96;
const TOMBSTONE_OVERHEAD_BYTES: u64 = 48;
/// A row can waste its own size, up to a page.
const PAGE_BYTES: u64 = 4096;

/// The size of an LSM log, which can hold all of a smaller database.
const LSM_FILE_BYTES: u64 = 64 << 20;

/// Deletions leave half of it to the compaction that frees their space.
fn base_margin(database_bytes: u64) -> u64 {
    MAX_BASE_BYTES.min(MIN_BASE_BYTES + BASE_PER_BYTE * database_bytes)
}

/// The base, plus an eighth of a small database, or 4 MiB and 0.4% of a large one.
///
/// The LSM engine frees a file only after copying its live rows, for which its own reserve provides some space.
fn margin_for(database_bytes: u64, relocation_bytes: u64, reserve_percent: u64) -> u64 {
    let deletions = (database_bytes / 8).min((4 << 20) + database_bytes / 256);
    let copies = relocation_bytes.min(LSM_FILE_BYTES);
    base_margin(database_bytes)
        + deletions
        + copies.saturating_sub(database_bytes * reserve_percent / 100)
}

/// An upper estimate of the space that a commit needs in the engine.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    bytes: u64,
    /// The unused space in a B+tree's pages.
    slack: u64,
    has_puts: bool,
}

impl Claim {
    /// For a commit that adds no rows.
    pub(super) const NONE: Self = Self {
        bytes: 0,
        slack: 0,
        has_puts: false,
    };

    pub(super) fn of(writes: &WriteSet) -> Self {
        if !writes.has_puts() {
            return Self::for_deletes(writes.len(), writes.bytes());
        }
        let (rows, bytes) = (writes.len() as u64, writes.bytes() as u64);
        Self {
            bytes: bytes + rows * PUT_OVERHEAD_BYTES,
            slack: bytes.min(rows * PAGE_BYTES),
            has_puts: true,
        }
    }

    pub(super) fn for_deletes(keys: usize, key_bytes: usize) -> Self {
        Self {
            bytes: key_bytes as u64 + keys as u64 * TOMBSTONE_OVERHEAD_BYTES,
            slack: 0,
            has_puts: false,
        }
    }
}

trait Allocation: Send {
    fn grow(&self, held: u64, len: u64) -> Result<()>;
    fn truncate(&self, len: u64) -> Result<()>;
}

/// The default has no file, and grants every claim.
#[derive(Default)]
pub(super) struct Reserve(Mutex<Option<State>>);

struct State {
    file: Box<dyn Allocation>,
    len: u64,
    is_lsm: bool,
    /// The live data in the engine.
    database_bytes: u64,
    /// See [`varve_backend::SpaceEstimates::relocation_bytes`].
    relocation_bytes: u64,
    /// See [`varve_backend::SpaceEstimates::reserve_percent`].
    reserve_percent: u64,
    /// False for a database that was opened on a full disk without a margin.
    has_had_margin: bool,
    /// The claim of each revision that the engine lacks, oldest first.
    claims: VecDeque<(u64, u64)>,
    /// Their sum.
    claimed: u64,
}

impl State {
    /// The length that leaves a full margin after the engine has committed `claimed` bytes. The engine may preallocate an
    /// eighth more.
    fn need(&self, claimed: u64) -> u64 {
        let relocation = self.relocation_bytes + if self.is_lsm { claimed } else { 0 };
        claimed
            + claimed / 8
            + margin_for(
                self.database_bytes + claimed,
                relocation,
                self.reserve_percent,
            )
    }

    fn grow(&mut self, len: u64) -> Result<()> {
        if len > self.len {
            // A failed allocation can keep what it got.
            let undo = |_: &_| drop(self.file.truncate(self.len));
            self.file.grow(self.len, len).inspect_err(undo)?;
            self.len = len;
        }
        self.has_had_margin |= self.len >= self.need(0);
        Ok(())
    }

    fn ensure(&mut self, need: u64) -> Result<()> {
        if need <= self.len {
            return Ok(());
        }
        self.grow(need + (need / 4).max(MIN_HEADROOM_BYTES))
            .or_else(|_| self.grow(need))
    }

    /// Returns whether it freed any space.
    fn shrink(&mut self, len: u64) -> bool {
        let has_shrunk = len < self.len && self.file.truncate(len).is_ok();
        if has_shrunk {
            self.len = len;
        }
        has_shrunk
    }

    /// Leaves a small surplus, so that a session without writes does not change the file.
    fn trim(&mut self) {
        let len = self.need(self.claimed) + MIN_HEADROOM_BYTES;
        if self.len > len + MIN_HEADROOM_BYTES {
            self.shrink(len);
        }
    }

    fn drop_claims_up_to(&mut self, revision: u64) {
        while let Some((_, bytes)) = self.claims.pop_front_if(|(of, _)| *of <= revision) {
            self.claimed -= bytes;
        }
    }
}

impl Reserve {
    /// Claims space for the commit that would create `revision`.
    pub(super) fn claim(&self, revision: u64, claim: Claim) -> Result<()> {
        let mut state = self.0.lock();
        let Some(state) = state.as_mut().filter(|_| claim.bytes > 0) else {
            return Ok(());
        };
        // The previous commit changed nothing if it has the same revision.
        if let Some((_, unused)) = state.claims.pop_back_if(|(of, _)| *of == revision) {
            state.claimed -= unused;
        }
        let bytes = claim.bytes + if state.is_lsm { 0 } else { claim.slack };
        let claimed = state.claimed + bytes;
        if claim.has_puts {
            state.ensure(state.need(claimed))?;
        } else if let Err(error) = state.ensure(claimed + base_margin(state.database_bytes) / 2) {
            // Without a margin, the engine's own free space is the only way to delete anything.
            if state.has_had_margin || claimed > MAX_BASE_BYTES {
                return Err(error);
            }
        }
        state.claims.push_back((revision, bytes));
        state.claimed = claimed;
        Ok(())
    }

    /// Drops the claims up to `in_engine`, and adjusts the file. On a full disk, it takes as much of the margin as it
    /// can, before another program does.
    pub(super) fn settle(&self, in_engine: u64, engine: &dyn Engine) {
        let (sizes, estimates) = (engine.sizes(), engine.space_estimates());
        let mut state = self.0.lock();
        let Some(state) = state.as_mut() else {
            return;
        };
        state.drop_claims_up_to(in_engine);
        state.database_bytes = sizes.in_use_bytes;
        state.relocation_bytes = estimates.relocation_bytes;
        state.reserve_percent = estimates.reserve_percent;
        let need = state.need(state.claimed);
        if state.len > 2 * need + MAX_SURPLUS_BYTES {
            state.trim();
        }
        let mut step = need.saturating_sub(state.len);
        // A failure here is reported by the next claim.
        if state.ensure(need).is_err() {
            while step >= 2 * PAGE_BYTES {
                step /= 2;
                drop(state.grow(state.len + step));
            }
        }
        state.has_had_margin |= state.len >= state.need(0);
    }

    /// Gives all of the space to the engine. Returns whether there was any.
    pub(super) fn release(&self) -> bool {
        self.0.lock().as_mut().is_some_and(|state| state.shrink(0))
    }

    /// Returns the space that is not needed now.
    pub(super) fn trim(&self) {
        self.0.lock().iter_mut().for_each(State::trim);
    }

    /// Closes the file, which keeps the margin for the next session.
    pub(super) fn close(&self) {
        self.0.lock().take().iter_mut().for_each(State::trim);
    }
}

#[cfg(any(feature = "btree", feature = "lsm"))]
mod file {
    use std::path::PathBuf;

    use varve_backend::Error;
    use varve_vfs::{File, Fs, OpenOptions, grow_reserve};

    use super::{Allocation, Mutex, Reserve, Result, State, VecDeque};

    struct ReserveFile(Box<dyn File>, PathBuf);

    impl Allocation for ReserveFile {
        fn grow(&self, held: u64, len: u64) -> Result<()> {
            let allocated = grow_reserve(&*self.0, held, len);
            allocated.map_err(|error| Error::io("reserve disk space in", &self.1, error))
        }

        fn truncate(&self, len: u64) -> Result<()> {
            let truncated = self.0.set_len(len);
            truncated.map_err(|error| Error::io("truncate", &self.1, error))
        }
    }

    impl Reserve {
        /// Opens or creates the file. If a shortage prevents that, the database runs without one.
        pub(in crate::db) fn open(fs: &dyn Fs, path: PathBuf, is_lsm: bool) -> Result<Self> {
            let opened = fs.open(&path, OpenOptions::create());
            let opened = opened.and_then(|file| Ok((file.len()?, file)));
            let (len, file) = match opened.map_err(|error| Error::io("open", &path, error)) {
                Err(error) if error.is_shortage() => return Ok(Self::default()),
                opened => opened?,
            };
            let mut state = State {
                file: Box::new(ReserveFile(file, path)),
                len: 0,
                is_lsm,
                database_bytes: 0,
                relocation_bytes: 0,
                reserve_percent: 0,
                has_had_margin: false,
                claims: VecDeque::new(),
                claimed: 0,
            };
            // A copy of the file may be sparse. If this fails, the file is empty.
            drop(state.grow(len));
            Ok(Self(Mutex::new(Some(state))))
        }
    }
}
