//! Online defragmentation, in a series of ordinary commits. Other commits run in between.
//!
//! 1. **Repack** every window of siblings that fits into fewer pages.
//! 2. **Drain** the end of the file into lower free pages. If a multi-page node fits into no hole, **slide** the nodes
//!    between the lowest holes away to make a longer one.
//! 3. **Truncate** the file, [`TRIM_BYTES`] at a time.
//!
//! Steps use free pages if they can. The file grows only by a bounded amount, and only if no reader would keep it from
//! shrinking again.
//!
//! # Failure model
//! The file is a valid bbolt database after every step. A step that finds the disk full has written only to free pages,
//! and is repeated with fewer nodes.
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::MutexGuard;
use varve_backend::{Batch, Engine as _, Reclaimed, Result};

use super::trim::TRIM_BYTES;
use super::write::{Outcome, Request};
use super::{BtreeEngine, Writer};
use crate::checksums::file::ChecksumFile;
use crate::readers::State;
use crate::relocate::{Drain, HOLE_DIVISOR, Planner};
use crate::repack::{self, Limits, Position};
use crate::rewrites::Rewrites;
use crate::single_child;
use crate::split::SAVING_DIVISOR;

/// A step rewrites this fraction of the file, within the following bounds in pages.
const STEP_DIVISOR: u64 = 32;
const MIN_STEP_PAGES: u64 = 64;
const MAX_STEP_PAGES: u64 = 1024;
/// Every commit frees about this many pages, so a file with fewer free pages is not fragmented.
const COMMIT_PAGES: u64 = 8;
/// Draining ends after this many moves of a single node that did not lower the last live page.
const MAX_FRUITLESS_MOVES: u32 = 3;
/// On a full disk, a pass ends after this many consecutive steps without space, and runs at most this often.
const MAX_FAILED_STEPS: u32 = 256;
const MAX_PASSES: u32 = 4;
/// On a nearly full disk, this fraction of the data stays free in the file, for the next commits.
const HEADROOM_DIVISOR: u64 = 8;
/// Readers are polled at this interval, at most once per page of the file: little is at stake in a small one.
const POLL: Duration = Duration::from_millis(1);

struct Reclaim<'a> {
    engine: &'a BtreeEngine,
    refresh: &'a mut dyn FnMut() -> Result<()>,
    max_wait: Duration,
    /// The commit of a reader that outlasted `max_wait`.
    long_reader: Option<u64>,
    step_pages: u64,
    /// The size in pages to which the file may grow temporarily.
    page_limit: u64,
}

/// How a repacking pass ended.
#[derive(PartialEq, Eq)]
enum Pass {
    Complete,
    /// It skipped nodes for lack of space, and freed some.
    Partial,
    Stuck,
}

impl BtreeEngine {
    pub(super) fn reclaim_space(
        &self,
        max_wait: Duration,
        refresh: &mut dyn FnMut() -> Result<()>,
    ) -> Result<Reclaimed> {
        let bytes_before = self.file_len.load(Ordering::Relaxed);
        let pages = self.registry.newest().meta.high_water;
        let step_pages = (pages / STEP_DIVISOR).clamp(MIN_STEP_PAGES, MAX_STEP_PAGES);
        let mut reclaim = Reclaim {
            engine: self,
            refresh,
            max_wait: max_wait.min(POLL * u32::try_from(pages).unwrap_or(u32::MAX)),
            long_reader: None,
            step_pages,
            page_limit: pages + (2 * step_pages).max(pages / STEP_DIVISOR),
        };
        if self.registry.oldest().is_some() {
            // This makes a long reader recognizable before the file grows.
            reclaim.commit_meta(&mut *reclaim.lock()?, true)?;
        }
        reclaim.repack()?;
        reclaim.merge_single_child_branches()?;
        reclaim.shrink()?;
        let pinned_bytes = reclaim
            .long_reader
            .map_or(0, |_| self.space_estimates().reclaimable_bytes);
        self.estimates
            .pinned_bytes
            .store(pinned_bytes, Ordering::Relaxed);
        Ok(Reclaimed {
            bytes_before,
            bytes_after: self.file_len.load(Ordering::Relaxed),
        })
    }
}

impl<'a> Reclaim<'a> {
    fn lock(&self) -> Result<MutexGuard<'a, Writer>> {
        let mut writer = self.engine.writer.lock();
        self.engine.refuse_if_unusable(&writer)?;
        self.engine.read_space(&mut writer)?;
        self.engine.release_pages(&mut writer);
        Ok(writer)
    }

    /// Waits for the readers of older commits. Returns `false` if one remains, and may pin what the next step frees.
    fn await_readers(&mut self) -> Result<bool> {
        let registry = &self.engine.registry;
        let (txid, mut waited) = (registry.newest().meta.txid, Duration::ZERO);
        loop {
            (self.refresh)()?;
            let Some(oldest) = registry.oldest().filter(|r| *r < txid) else {
                return Ok(true);
            };
            if waited >= self.max_wait || self.long_reader == Some(oldest) {
                self.long_reader = Some(oldest);
                return Ok(false);
            }
            std::thread::sleep(POLL);
            waited += POLL;
        }
    }

    /// Returns `false` if the rewrites fit neither into the free pages nor below `page_limit`, or the disk is full.
    fn commit(&self, writer: &mut Writer, rewrites: &Rewrites, page_limit: u64) -> Result<bool> {
        let request = Request {
            batch: &Batch::new(),
            rewrites,
            is_forced: false,
            page_limit: Some(page_limit.max(self.high_water())),
        };
        let outcome = self.engine.commit_with(writer, request)?;
        Ok(!matches!(outcome, Outcome::NoSpace))
    }

    /// Commits the current tree, if that lowers the high-water mark or `is_forced` is set.
    fn commit_meta(&self, writer: &mut Writer, is_forced: bool) -> Result<()> {
        let request = Request {
            batch: &Batch::new(),
            rewrites: &Rewrites::default(),
            is_forced,
            page_limit: Some(self.high_water()),
        };
        self.engine.commit_with(writer, request).map(drop)
    }

    fn high_water(&self) -> u64 {
        self.engine.registry.newest().meta.high_water
    }

    fn repack(&mut self) -> Result<()> {
        let writer = self.lock()?;
        let Some(started_at) = writer.density.start_repacking(writer.live.count()) else {
            return Ok(());
        };
        drop(writer);
        for _ in 0..MAX_PASSES {
            match self.repack_pass()? {
                Pass::Complete => {
                    let mut writer = self.lock()?;
                    let live_pages = writer.live.count();
                    writer.density.finish_repacking(started_at, live_pages);
                    self.engine.estimates.update(&writer);
                    break;
                }
                Pass::Partial => {}
                Pass::Stuck => break,
            }
        }
        Ok(())
    }

    fn repack_pass(&mut self) -> Result<Pass> {
        let (mut position, mut max_pages) = (Some(Position::default()), self.step_pages);
        let (mut has_skipped, mut has_saved, mut may_shrink, mut failures) =
            (false, false, true, 0);
        while let Some(from) = &position {
            if failures > MAX_FAILED_STEPS || !self.await_readers()? {
                return Ok(Pass::Stuck);
            }
            let free_pages = self.lock()?.free.free_pages();
            let pages = max_pages.min(free_pages.max(MIN_STEP_PAGES));
            let (step, fits) = self.repack_step(from, pages)?;
            if fits {
                if step.saved_pages > 0 {
                    (has_saved, may_shrink, failures) = (true, true, 0);
                } else {
                    // A longer window might have saved a page.
                    has_skipped |= pages < MIN_STEP_PAGES;
                }
                (position, max_pages) = (step.next, self.step_pages.min(2 * pages));
                continue;
            }
            failures += 1;
            if free_pages >= 2 * pages && std::mem::take(&mut may_shrink) {
                // There are enough free pages, but they are too scattered for multi-page nodes.
                self.shrink()?;
            } else if pages > 2 {
                max_pages = pages / 2;
            } else {
                (position, has_skipped) = (step.next, true);
            }
        }
        Ok(match (has_skipped, has_saved) {
            (false, _) => Pass::Complete,
            (true, true) => Pass::Partial,
            (true, false) => Pass::Stuck,
        })
    }

    /// Repacks the next `pages` pages. Also returns whether there was space for that.
    fn repack_step(&self, from: &Position, pages: u64) -> Result<(repack::Step, bool)> {
        let plan = |state: &State| {
            let limits = Limits {
                pages,
                saving_divisor: SAVING_DIVISOR,
            };
            let (options, mut rewrites) = (&self.engine.options, Rewrites::default());
            repack::plan(state, options, from.clone(), limits, &mut rewrites)
                .map(|step| (step, rewrites))
        };
        // Without the lock, so that other commits do not wait while cold leaves are read.
        let snapshot = self.engine.btree_snapshot();
        let (txid, (mut step, mut rewrites)) = (snapshot.txid(), plan(&snapshot.state)?);
        drop(snapshot);
        if rewrites.is_empty() {
            return Ok((step, true));
        }
        let mut writer = self.lock()?;
        let state = self.engine.registry.newest();
        if state.meta.txid != txid {
            (step, rewrites) = plan(&state)?;
        }
        Ok((step, self.commit(&mut writer, &rewrites, self.page_limit)?))
    }

    fn merge_single_child_branches(&self) -> Result<()> {
        let writer = &mut *self.lock()?;
        if writer.needs_merging {
            let mut rewrites = Rewrites::default();
            single_child::plan(&self.engine.registry.newest(), &mut rewrites)?;
            writer.needs_merging = !self.commit(writer, &rewrites, u64::MAX)?;
        }
        Ok(())
    }

    fn shrink(&mut self) -> Result<()> {
        let mut slid_to = 0;
        while self.drain()? && self.slide(&mut slid_to)? {}
        self.await_readers()?;
        let mut writer = self.lock()?;
        self.commit_meta(&mut writer, false)?;
        if writer.previous_high_water > self.high_water() {
            // The other meta page still has the higher mark.
            self.commit_meta(&mut writer, true)?;
        }
        // The first step frees enough space to change the result.
        let keeps_space = self.engine.must_keep_space();
        #[cfg(feature = "failpoints")]
        fail::fail_point!("defragBeforeRename");
        let mut len = self.engine.file_len.load(Ordering::Relaxed);
        loop {
            // A commit between two steps may have raised the mark.
            let mut mark = self.high_water().max(writer.previous_high_water);
            if keeps_space {
                mark += (mark / HEADROOM_DIVISOR).max(MIN_STEP_PAGES);
            }
            let needed = mark * self.engine.page_size;
            len = len.saturating_sub(TRIM_BYTES).max(needed);
            self.engine.cut(&mut writer, len)?;
            if len == needed {
                break;
            }
            MutexGuard::unlock_fair(writer);
            (self.refresh)()?;
            writer = self.lock()?;
        }
        if writer.checksums.as_mut().is_some_and(ChecksumFile::resume) {
            self.commit_meta(&mut writer, true)?;
        }
        Ok(())
    }

    /// Moves the last nodes to lower pages while that helps. Returns whether the last one needs a longer hole.
    fn drain(&mut self) -> Result<bool> {
        let (mut budget, mut fruitless) = (self.step_pages, 0);
        let mut lowest_end = self.lock()?.live.end();
        while fruitless < MAX_FRUITLESS_MOVES {
            let has_long_reader = !self.await_readers()?;
            let writer = &mut *self.lock()?;
            let end = writer.live.end();
            if has_long_reader && writer.free.pending_runs().any(|run| run.start >= end) {
                break;
            }
            let (state, mut rewrites) = (self.engine.registry.newest(), Rewrites::default());
            let planner = Planner::new(&state, &writer.live, &mut writer.free, &mut rewrites);
            let pages = match planner.drain_end(budget) {
                Drain::Moves(pages) => pages,
                Drain::Blocked => return Ok(true),
                Drain::Done => break,
            };
            self.commit(writer, &rewrites, 0)?;
            if writer.live.end() < lowest_end {
                lowest_end = writer.live.end();
                (budget, fruitless) = (self.step_pages.min(2 * pages), 0);
            } else {
                // The commit allocates in key order, so nodes can take the runs that were planned for others.
                fruitless += u32::from(budget == 1);
                budget = (budget.min(pages) / 4).max(1);
            }
        }
        Ok(false)
    }

    /// Joins the next holes from page `from` on. Returns `false` if there is nothing more to gain.
    fn slide(&mut self, from: &mut u64) -> Result<bool> {
        let mut budget = self.step_pages;
        while self.await_readers()? {
            let writer = &mut *self.lock()?;
            let end = writer.live.end();
            if end - writer.live.count() <= end / HOLE_DIVISOR + COMMIT_PAGES {
                break;
            }
            let (state, mut rewrites) = (self.engine.registry.newest(), Rewrites::default());
            let planner = Planner::new(&state, &writer.live, &mut writer.free, &mut rewrites);
            // Other commits may keep growing the file.
            let slide = planner.slide(*from, budget);
            let Some(slide) = slide.filter(|_| *from < self.page_limit) else {
                break;
            };
            if !rewrites.is_empty() {
                if self.commit(writer, &rewrites, self.page_limit + slide.largest)? {
                    *from = slide.end;
                    return Ok(true);
                }
                if slide.nodes > 1 {
                    budget = (budget.min(slide.pages) / 2).max(1);
                    continue;
                }
            }
            *from = slide.end;
        }
        Ok(false)
    }
}
