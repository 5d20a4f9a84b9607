//! Overwrites the free pages, which still hold deleted values, with zeros. Other commits run between the steps.
//!
//! # Failure model
//! A step writes only to pages that the next commit could write to, so a crash is like one during that commit.
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::MutexGuard;
use varve_backend::{Erasure, Error, Result};

use super::{BtreeEngine, Writer};
use crate::files::Sidecar;

const STEP_PAGES: usize = 256;

impl BtreeEngine {
    pub(super) fn erase_deleted(
        &self,
        max_wait: Duration,
        refresh: &mut dyn FnMut() -> Result<()>,
    ) -> Result<Erasure> {
        let txid = self.registry.newest().meta.txid;
        self.reclaim_space(max_wait, refresh)?;
        // Only the reader of an earlier commit can keep a page that was freed before this call.
        let is_pinned = self.registry.oldest().is_some_and(|oldest| oldest < txid);
        self.erase_free_pages()?;
        Ok(if is_pinned {
            Erasure::Pinned
        } else {
            Erasure::Complete
        })
    }

    fn erase_free_pages(&self) -> Result<()> {
        // The older meta page must not be left with a tree of zeros.
        self.mirror_meta()?;
        let end = self.file_pages();
        let mut page = 0;
        while page < end {
            let mut writer = self.writer.lock();
            page = self.erase_step(&mut writer, page)?.unwrap_or(end);
            MutexGuard::unlock_fair(writer);
        }
        // An index that is in use is erased by its user.
        let index = (!self.index_maps.has_been_opened()).then_some(Sidecar::Index);
        for path in index
            .into_iter()
            .chain([Sidecar::Hint])
            .map(|it| it.of(&self.path))
        {
            varve_vfs::remove_hint(&*self.fs, &path).map_err(|e| Error::io("remove", path, e))?;
        }
        Ok(())
    }

    fn file_pages(&self) -> u64 {
        self.file_len.load(Ordering::Relaxed) / self.page_size
    }

    /// Returns the page at which to continue.
    fn erase_step(&self, writer: &mut Writer, from: u64) -> Result<Option<u64>> {
        self.refuse_if_unusable(writer)?;
        self.sync_opened(writer)?;
        self.release_pages(writer);
        let (state, target) = (self.registry.newest(), self.target());
        let next_free = |from: u64| {
            let run = writer.free.run_from(from);
            let page = from.max(run.map_or(state.meta.high_water, |run| run.start));
            (page < self.file_pages()).then_some(page)
        };
        let mut pages = std::iter::successors(next_free(from), |page| next_free(page + 1));
        let mut bytes = vec![0; state.pages.page_size];
        for page in pages.by_ref().take(STEP_PAGES) {
            let offset = page * self.page_size;
            let read = self.file.read_exact_at(&mut bytes, offset);
            // Filling a hole would take space.
            if read.is_err() || bytes.iter().any(|byte| *byte != 0) {
                bytes.fill(0);
                target.write("write", &bytes, offset)?;
            }
        }
        // The system reports a failed write to only one sync, so this one must not overlap with a commit.
        target.sync("sync")?;
        Ok(pages.next())
    }
}
