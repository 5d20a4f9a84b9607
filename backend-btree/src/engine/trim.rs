//! Shortens the file in ordinary commits.
//!
//! Each commit moves a few nodes from the end of the file to lower free pages. When the last pages are free, the next meta
//! page gets a lower high-water mark, and the file is truncated after what both meta pages need.
//!
//! # Failure model
//! Truncation removes only bytes that no valid meta page and no reader can reach. A crash before it leaves them there.
use std::sync::atomic::Ordering;

use varve_backend::{Error, Result};

use super::{BtreeEngine, Writer};
use crate::options::Checksums;
use crate::out::grown_len;
use crate::readers::State;
use crate::relocate::Planner;
use crate::rewrites::Rewrites;

/// Moving starts when at least this percentage of the pages is free. Below it, the next commits need the free pages.
const WORTH_MOVING_PERCENT: u64 = 6;
/// Files with fewer free pages are left alone.
const MIN_FREE_PAGES: u64 = 16;
/// Bytes that one step removes from the file. Truncating a GiB at once blocks commits for half a second.
pub(super) const TRIM_BYTES: u64 = 16 << 20;
const NEARLY_FULL_BYTES: u64 = 16 << 20;

impl BtreeEngine {
    /// The nodes worth moving with the next commit. Half of the free pages stay free for later commits.
    pub(super) fn pick_moves(&self, state: &State, writer: &mut Writer) -> Rewrites {
        let mut rewrites = Rewrites::default();
        let (free, all) = (writer.free.free_pages(), state.meta.high_water);
        let nodes = self.options.move_pages_per_commit;
        if nodes > 0 && free >= MIN_FREE_PAGES && free * 100 >= all * WORTH_MOVING_PERCENT {
            let from = writer.search_below.map_or(all, |at| at.min(all));
            let planner = Planner::new(state, &writer.live, &mut writer.free, &mut rewrites);
            writer.search_below = planner.move_some(from, all - free / 2, nodes);
        }
        rewrites
    }

    /// Shortens the file by about [`TRIM_BYTES`] if a good part of it lies past both metas' marks. Returns whether
    /// there is more to remove.
    pub(super) fn trim_if_worth_it(&self, writer: &mut Writer) -> bool {
        let newest = self.registry.newest().meta.high_water;
        let need = newest.max(writer.previous_high_water) * self.page_size;
        let room = grown_len(need, self.options.grow_bytes);
        // Twice the room: a file at rest is not cut and grown in turns.
        let tolerated = room + (room - need).max(self.page_size);
        let len = self.file_len.load(Ordering::Relaxed);
        if len <= tolerated || self.must_keep_space() {
            return false;
        }
        let partial = Some(len.saturating_sub(TRIM_BYTES)).filter(|len| *len > tolerated);
        // The commit itself stands; a file that could not be cut is only longer than needed.
        self.cut(writer, partial.unwrap_or(room)).is_ok() && partial.is_some()
    }

    /// Whether space that the file gives up may not come back. The program that has filled the disk would take it, and
    /// only a standalone file has a reserve.
    pub(super) fn must_keep_space(&self) -> bool {
        self.checksums != Checksums::Required
            && matches!(
                varve_vfs::available_bytes(&*self.file),
                Ok(Some(..NEARLY_FULL_BYTES))
            )
    }

    pub(super) fn cut(&self, writer: &mut Writer, len: u64) -> Result<()> {
        if self.file_len.load(Ordering::Relaxed) <= len {
            return Ok(());
        }
        self.sync_opened(writer)?;
        // Readers stop looking there before the bytes go away.
        self.file_len.store(len, Ordering::Relaxed);
        self.file.set_len(len).map_err(|e| {
            let error = Error::io("truncate", &self.path, e);
            match self.file.len() {
                // The file is only longer than needed.
                Ok(len) if error.is_shortage() => {
                    self.file_len.store(len, Ordering::Relaxed);
                }
                _ => writer.failure = Some(error.clone()),
            }
            error
        })
    }
}
