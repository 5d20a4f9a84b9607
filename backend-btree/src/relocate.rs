//! Chooses nodes to move, so that the end of the file becomes free.
//!
//! A corrupt node is never chosen. The reads and commits that need it report it.
use bytes::Bytes;
use varve_backend::Result;

use crate::cursor::Cursor;
use crate::freelist::{FreeList, Run};
use crate::live::LivePages;
use crate::page::{MAX_DEPTH, Node, Pages};
use crate::read_ahead::BATCH_PAGES;
use crate::readers::State;
use crate::rewrites::{Rewrite, Rewrites};

/// Pages examined per node that an ordinary commit may move.
const LOOKS_PER_MOVE: usize = 4;
/// Free pages needed per moved node, for the node and its ancestors.
const PAGES_PER_MOVE: u64 = 4;
/// The number of buckets that are searched for a page's owner.
const MAX_BUCKETS: usize = 64;
/// Closing holes is not worth it while at most one in this many pages is free.
pub(crate) const HOLE_DIVISOR: u64 = 64;

/// A node and the path to it.
struct Placement {
    /// Empty for the root bucket.
    bucket: Bytes,
    ancestors: Vec<u64>,
    run: Run,
}

/// Plans the moves of one commit.
pub(crate) struct Planner<'a> {
    state: &'a State,
    live: &'a LivePages,
    free: &'a mut FreeList,
    rewrites: &'a mut Rewrites,
    /// Trial allocations, which keep two nodes from counting on the same free run. They are undone on drop.
    reserved: Vec<Run>,
}

/// The result of [`Planner::drain_end`].
pub(crate) enum Drain {
    /// The number of pages that move.
    Moves(u64),
    /// The last node has several pages, and no free run below it is long enough.
    Blocked,
    Done,
}

/// The result of [`Planner::slide`].
pub(crate) struct Slide {
    /// The page at which the next slide starts.
    pub(crate) end: u64,
    pub(crate) pages: u64,
    /// The number of pages of the largest node.
    pub(crate) largest: u64,
    pub(crate) nodes: usize,
}

impl<'a> Planner<'a> {
    pub(crate) fn new(
        state: &'a State,
        live: &'a LivePages,
        free: &'a mut FreeList,
        rewrites: &'a mut Rewrites,
    ) -> Self {
        Self {
            state,
            live,
            free,
            rewrites,
            reserved: Vec::new(),
        }
    }

    /// Moves up to `nodes` of the nodes from page `from` down to page `goal`, skipping those that fit nowhere lower.
    /// Returns where the search continues, or `None` if it reached `goal`.
    pub(crate) fn move_some(mut self, from: u64, goal: u64, nodes: usize) -> Option<u64> {
        let affordable = self.free.free_pages() / PAGES_PER_MOVE;
        let nodes = nodes.min(usize::try_from(affordable).unwrap_or(usize::MAX));
        let (mut at, mut moved, mut looks) = (from, 0, 0);
        self.load((goal..from).rev().take(nodes));
        while at > goal && moved < nodes && looks < nodes * LOOKS_PER_MOVE {
            at -= 1;
            if let Some(run) = self.free.run_at(at) {
                at = run.start;
                continue;
            }
            looks += 1;
            if let Some(node) = self.locate(at) {
                moved += usize::from(self.move_down(&node));
            }
        }
        (at > goal).then_some(at)
    }

    /// Moves about `budget` pages from the end of the file, up to the first node that fits nowhere lower.
    pub(crate) fn drain_end(mut self, budget: u64) -> Drain {
        let mut moved = 0;
        for (looks, at) in (2..self.live.end()).rev().enumerate() {
            if looks.is_multiple_of(BATCH_PAGES) {
                self.load((2..=at).rev());
            }
            let Some(node) = self.locate(at) else {
                continue;
            };
            if !self.move_down(&node) {
                if moved == 0 && node.run.len > 1 {
                    return Drain::Blocked;
                }
                break;
            }
            moved += node.run.len;
            if moved >= budget || self.free.free_pages() < PAGES_PER_MOVE {
                break;
            }
        }
        match moved {
            0 => Drain::Done,
            pages => Drain::Moves(pages),
        }
    }

    /// Moves about `budget` pages that follow the first hole at or after page `from`, which joins the holes between them
    /// into one. Moves nothing if those holes are too small. `None` if no node follows a hole.
    pub(crate) fn slide(self, from: u64, budget: u64) -> Option<Slide> {
        let end = self.live.end();
        let hole = self.free.run_from(from.saturating_sub(1));
        let hole = hole.filter(|hole| hole.end() < end)?;
        let (mut at, mut pages, mut unused) = (hole.end(), 0, hole.len);
        let (mut nodes, mut loaded) = (Vec::new(), at);
        while at < end && pages < budget {
            if at >= loaded {
                self.load(at..end);
                loaded = at + BATCH_PAGES as u64;
            }
            if !self.live.contains(at) {
                let next = self.free.run_at(at).map_or(at + 1, Run::end);
                unused += next - std::mem::replace(&mut at, next);
            } else if let Some(node) = self.locate(at) {
                (at, pages) = (node.run.end(), pages + node.run.len);
                nodes.push(node);
            } else {
                at += 1;
                break;
            }
        }
        unused += self.free.run_at(at).map_or(0, |run| run.len);
        if unused * HOLE_DIVISOR >= pages {
            self.rewrites.avoid = hole.end()..at + 1;
            for node in &nodes {
                node.add_to(self.rewrites);
            }
        }
        Some(Slide {
            end: at,
            pages,
            largest: nodes.iter().map(|node| node.run.len).max().unwrap_or(0),
            nodes: nodes.len(),
        })
    }

    /// Plans the move if the node fits below its current position.
    fn move_down(&mut self, node: &Placement) -> bool {
        if self.rewrites.contains(node.run.start) {
            return true;
        }
        let len = node.run.len;
        let Some(start) = self.free.allocate(len) else {
            return false;
        };
        if start > node.run.start {
            self.free.release_run(Run { start, len });
            return false;
        }
        self.reserved.push(Run { start, len });
        for ancestor in &node.ancestors {
            if !self.rewrites.contains(*ancestor)
                && let Some(start) = self.free.allocate(1)
            {
                self.reserved.push(Run { start, len: 1 });
            }
        }
        node.add_to(self.rewrites);
        true
    }

    /// Prefetches the live pages among the first of `ids`.
    fn load(&self, ids: impl Iterator<Item = u64>) {
        let live = ids.take(BATCH_PAGES).filter(|id| self.live.contains(*id));
        self.state.pages.load(live);
    }

    fn locate(&self, page: u64) -> Option<Placement> {
        if !self.live.contains(page) {
            return None;
        }
        locate(self.state, page).ok().flatten()
    }
}

impl Drop for Planner<'_> {
    fn drop(&mut self) {
        for run in self.reserved.drain(..) {
            self.free.release_run(run);
        }
    }
}

impl Placement {
    fn add_to(&self, rewrites: &mut Rewrites) {
        rewrites.add(&self.bucket, &self.ancestors, self.run.start, Rewrite::Move);
    }
}

/// Finds the node that starts at `page` by searching each top-level bucket for its first key. An overflow page can hold
/// any bytes, so it causes an error or is not found. Nodes of nested buckets are not found either.
fn locate(state: &State, page: u64) -> Result<Option<Placement>> {
    let pages = &state.pages;
    let node = pages.node(page)?;
    let key = if node.count() == 0 { &[] } else { node.key(0)? };
    let placement = |bucket: &[u8], ancestors| Placement {
        bucket: Bytes::copy_from_slice(bucket),
        ancestors,
        run: Run {
            start: page,
            len: node.page_count(),
        },
    };
    let root = pages.node(state.meta.root)?;
    if let Some(ancestors) = ancestors(pages, root.clone(), key, page)? {
        return Ok(Some(placement(&[], ancestors)));
    }
    let mut cursor = Cursor::at_or_after(pages, root, &[])?;
    for _ in 0..MAX_BUCKETS {
        let Some((leaf, index)) = cursor.current() else {
            break;
        };
        let entry = leaf.leaf(index)?;
        if entry.is_bucket()
            && leaf.bucket_header(&entry)?.root != 0
            && let Some(ancestors) = ancestors(pages, leaf.bucket_root(&entry)?, key, page)?
        {
            return Ok(Some(placement(leaf.bytes(&entry.key), ancestors)));
        }
        cursor.forward()?;
    }
    Ok(None)
}

/// The branches above `page`, if the path from `root` to `key` includes it.
fn ancestors(pages: &Pages, root: Node<'_>, key: &[u8], page: u64) -> Result<Option<Vec<u64>>> {
    let (mut node, mut path) = (root, Vec::new());
    if node.id() == page {
        return Ok(Some(path));
    }
    while node.is_branch() && path.len() < MAX_DEPTH {
        path.push(node.id());
        let (_, child) = node.branch(node.child_for(key)?)?;
        if child == page {
            return Ok(Some(path));
        }
        node = pages.node(child)?;
    }
    Ok(None)
}
