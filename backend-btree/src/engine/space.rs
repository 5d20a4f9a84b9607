//! Finds the free pages of a file that was opened for writing.
//!
//! They come from the checksum log, from the freelist sidecar, or else from a walk of the tree.
use varve_backend::bbolt::{Meta, NO_FREELIST};
use varve_backend::{Error, Result};

use super::{BtreeEngine, Writer};
use crate::checksums::space::Summary;
use crate::freelist::{FreeList, Run};
use crate::live::LivePages;
use crate::options::FreelistType;
use crate::page::{Node, Pages};
use crate::readers::Registry;
use crate::single_child::has_single_child;
use crate::slack::{self, Slack};
use crate::walk::{PageSet, claim, each_run, freelist_run};

#[derive(Default)]
pub(super) struct Space {
    pub(super) free: FreeList,
    pub(super) slack: Slack,
    pub(super) freelist_page: Option<Run>,
    /// Whether a branch has a single child.
    pub(super) needs_merging: bool,
}

impl Space {
    /// Without the free pages.
    pub(super) fn of(summary: &Summary) -> Self {
        Self {
            slack: summary.slack,
            needs_merging: summary.needs_merging,
            ..Self::default()
        }
    }
}

/// Walks the tree: what it does not reach is free. A persisted list is not believed, but its own pages
/// are in use until the next commit lets go of them.
pub(super) fn walk(pages: &Pages, meta: &Meta, kind: FreelistType) -> Result<Space> {
    walk_with(pages, meta, kind, |_, _| ())
}

/// Like [`walk`], and calls `visit` once for each node.
pub(super) fn walk_with(
    pages: &Pages,
    meta: &Meta,
    kind: FreelistType,
    mut visit: impl FnMut(Run, &Node<'_>),
) -> Result<Space> {
    let mut seen = PageSet::new(meta.high_water);
    let freelist_page = match meta.freelist {
        NO_FREELIST => None,
        id => Some(freelist_run(pages, id)?),
    };
    if let Some(run) = freelist_page {
        claim(pages, &mut seen, run)?;
    }
    let (mut slack, mut needs_merging) = (0, false);
    each_run(pages, meta.root, &mut |run, node| {
        slack += slack::of_node(node, pages.page_size);
        needs_merging |= has_single_child(node);
        claim(pages, &mut seen, run)?;
        visit(run, node);
        Ok(())
    })?;
    Ok(Space {
        free: FreeList::new(kind, seen.gaps().into_iter()),
        slack: Slack::new(slack),
        freelist_page,
        needs_merging,
    })
}

/// Any page that is free at opening may belong to a commit that another process still reads.
pub(super) fn keep_for_earlier_readers(free: &mut FreeList, registry: &Registry) {
    let txid = registry.newest().meta.txid;
    if registry.is_pinned(0..txid) {
        let runs = free.take_range(0..u64::MAX);
        free.commit(txid, &[], &runs);
    }
}

impl Writer {
    pub(super) fn live_pages(&self) -> u64 {
        let stored = self.unread_space.as_ref();
        stored.map_or(self.live.count(), |space| space.summary.live_pages)
    }

    /// For the newest commit, which has this meta page.
    pub(super) fn summary(&self, meta: &Meta) -> Summary {
        Summary {
            root: meta.root,
            high_water: meta.high_water,
            live_pages: self.live_pages(),
            needs_merging: self.needs_merging,
            slack: self.density.slack,
        }
    }
}

impl BtreeEngine {
    /// Call this before using the writer's free or live pages.
    pub(super) fn read_space(&self, writer: &mut Writer) -> Result<()> {
        let Some(stored) = &writer.unread_space else {
            return Ok(());
        };
        let (state, kind) = (self.registry.newest(), self.options.freelist_type);
        let high_water = state.meta.high_water;
        if let Some(live) = stored.read() {
            writer.free = FreeList::new(kind, live.gaps(high_water).into_iter());
            writer.live = live;
        } else {
            writer.free = walk(&state.pages, &state.meta, kind)?.free;
            writer.live = LivePages::new(high_water, writer.free.runs());
            if let Some(checksums) = &mut writer.checksums {
                checksums.distrust_checkpoint();
            }
        }
        keep_for_earlier_readers(&mut writer.free, &self.registry);
        writer.unread_space = None;
        self.estimates.update(writer);
        Ok(())
    }

    /// Makes the pages reusable that no reader can see any more. If the readers are unknown, a later call does that.
    pub(super) fn release_pages(&self, writer: &mut Writer) {
        if let Ok(open) = self.registry.open() {
            writer.free.release(&open);
        }
    }

    /// The bytes of the replaced pages that readers in other processes can see.
    #[doc(hidden)]
    pub fn bytes_pinned_by_readers(&self) -> Result<u64> {
        let pinned = self.registry.pinned();
        let pinned = pinned.map_err(|error| Error::io("query the locks of", &self.path, error))?;
        if pinned.is_empty() {
            return Ok(0);
        }
        let mut writer = self.writer.lock();
        self.read_space(&mut writer)?;
        Ok(writer.free.pages_of(&pinned) * self.page_size)
    }

    /// Makes one more commit if that speeds up the next opening.
    pub(super) fn commit_for_reopening(&self, writer: &mut Writer) -> Result<()> {
        let meta = self.registry.newest().meta;
        let summary = writer.summary(&meta);
        let checksums = writer.checksums.as_mut();
        // With `freelist_sync`, opening walks the tree anyway.
        if self.options.freelist_sync
            || !checksums.is_some_and(|file| file.prepare_last_commit(summary))
        {
            return Ok(());
        }
        match self.commit_meta(writer) {
            Err(error) if error.is_shortage() && writer.failure.is_none() => Ok(()),
            committed => committed,
        }
    }
}
