//! Finds windows of adjacent siblings that would fit into fewer pages.
//!
//! A pass visits every top-level bucket level by level, leaves first. Its position is a key, so it can continue after
//! other commits. The commit does the packing (`commit/merge.rs`).
use bytes::Bytes;
use varve_backend::Result;
use varve_backend::bbolt::BRANCH;

use crate::content::{Content, dense_pages};
use crate::cursor::Cursor;
use crate::options::BtreeOptions;
use crate::page::{MAX_DEPTH, Node, Pages};
use crate::read_ahead::BATCH_PAGES;
use crate::readers::State;
use crate::rewrites::{Rewrite, Rewrites};
use crate::split::{Fill, MAX_PAIR, saves};

/// Where a pass continues. The default is its start.
#[derive(Clone, Debug, Default)]
pub(crate) struct Position {
    /// Empty for the root bucket.
    bucket: Bytes,
    /// The level, counted from the leaves.
    height: usize,
    key: Bytes,
}

/// The limits of one step of a pass.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The number of pages to read. The last node may exceed it.
    pub(crate) pages: u64,
    /// A window is rewritten if that saves at least one in this many pages.
    pub(crate) saving_divisor: usize,
}

/// The result of one step of a pass.
#[derive(Debug)]
pub(crate) struct Step {
    /// `None` at the end of the pass.
    pub(crate) next: Option<Position>,
    pub(crate) saved_pages: u64,
}

/// Branches from a bucket's root downwards, each with the index of the child to follow.
type Path<'a> = Vec<(Node<'a>, usize)>;

/// Adjacent children of one branch.
#[derive(Default)]
struct Window {
    ids: Vec<u64>,
    pages: usize,
    element_lens: Vec<usize>,
    /// The child at which the next window starts.
    next: usize,
}

/// Adds the next windows that are worth repacking to `rewrites`.
pub(crate) fn plan(
    state: &State,
    options: &BtreeOptions,
    from: Position,
    limits: Limits,
    rewrites: &mut Rewrites,
) -> Result<Step> {
    let mut step = Step {
        next: Some(from),
        saved_pages: 0,
    };
    let mut budget = usize::try_from(limits.pages).unwrap_or(usize::MAX);
    while budget > 0
        && let Some(at) = step.next.take()
    {
        let path = path_to(state, &at)?;
        let Some((parent, first)) = path.last() else {
            step.next = next_bucket(state, &at.bucket)?;
            budget -= 1;
            continue;
        };
        let are_branches = at.height > 0;
        let window = read_window(&state.pages, parent, *first, are_branches, budget)?;
        budget = budget.saturating_sub(window.pages.max(1));
        let fill = Fill {
            page_size: state.pages.page_size,
            append_percent: options.fill_percent(&at.bucket).into(),
        };
        let packed = dense_pages(window.element_lens.iter().copied(), are_branches, fill);
        if saves(window.pages, packed, limits.saving_divisor) {
            let ancestors: Vec<u64> = path.iter().map(|(node, _)| node.id()).collect();
            for id in &window.ids {
                rewrites.add(&at.bucket, &ancestors, *id, Rewrite::Repack);
            }
            step.saved_pages += (window.pages - packed) as u64;
        }
        // The comparison ends the level even if the keys of a corrupt file are out of order.
        if let Some(key) = next_key(&path, window.next)?.filter(|key| *key > at.key) {
            step.next = Some(Position { key, ..at });
            continue;
        }
        step.next = Some(Position {
            height: at.height + 1,
            key: Bytes::new(),
            ..at
        });
        // The next level depends on the result of this step.
        if step.saved_pages > 0 {
            break;
        }
    }
    Ok(step)
}

/// The path to the parent of the node at `at`. Empty if the bucket is missing or has no such level below its root.
fn path_to<'a>(state: &'a State, at: &Position) -> Result<Path<'a>> {
    let pages = &state.pages;
    let root = if at.bucket.is_empty() {
        Some(pages.node(state.meta.root)?)
    } else {
        state.bucket(&at.bucket)?
    };
    let (mut path, mut next) = (Path::new(), root.filter(Node::is_branch));
    while let Some(node) = next.take() {
        if path.len() >= MAX_DEPTH {
            return Err(node.corrupt(0, "tree depth", format!("at most {MAX_DEPTH}"), "more"));
        }
        let index = node.child_for(&at.key)?;
        let (_, child) = node.branch(index)?;
        if pages.header(child)?.flags == BRANCH {
            next = Some(pages.node(child)?);
        }
        path.push((node, index));
    }
    path.truncate(path.len().saturating_sub(at.height));
    Ok(path)
}

/// Reads children from `first` on, until the budget is used up or a node is too large to share pages.
fn read_window(
    pages: &Pages,
    parent: &Node<'_>,
    first: usize,
    are_branches: bool,
    budget: usize,
) -> Result<Window> {
    let mut window = Window::default();
    for index in first..parent.count() {
        if window.pages >= budget && window.ids.len() >= 2 {
            // The windows overlap, so that the next one fills this one's last node.
            window.next = index - 1;
            break;
        }
        window.next = index + 1;
        if (index - first).is_multiple_of(BATCH_PAGES) {
            parent.load_children((index..).take(budget));
        }
        let (_, id) = parent.branch(index)?;
        let overflow = usize::try_from(pages.header(id)?.overflow).unwrap_or(usize::MAX);
        if overflow >= MAX_PAIR {
            break;
        }
        let node = pages.node(id)?;
        if node.is_branch() != are_branches {
            return Err(node.corrupt(8, "tree level", "siblings of one type", "both types"));
        }
        let content = Content::unchanged(&node, Rewrite::Repack)?;
        window.element_lens.extend(content.element_lens());
        window.ids.push(id);
        window.pages += overflow + 1;
    }
    Ok(window)
}

/// The separator of the child `next` of the path's last branch, or else that of the following branch.
fn next_key(path: &Path<'_>, next: usize) -> Result<Option<Bytes>> {
    for (height, (node, index)) in path.iter().rev().enumerate() {
        let next = if height == 0 { next } else { index + 1 };
        if next < node.count() {
            return Ok(Some(Bytes::copy_from_slice(node.key(next)?)));
        }
    }
    Ok(None)
}

fn next_bucket(state: &State, after: &[u8]) -> Result<Option<Position>> {
    let root = state.pages.node(state.meta.root)?;
    let cursor = Cursor::at_or_after(&state.pages, root, &[after, &[0]].concat())?;
    let Some((node, index)) = cursor.current() else {
        return Ok(None);
    };
    let name = node.key(index)?;
    Ok((name > after).then(|| Position {
        bucket: Bytes::copy_from_slice(name),
        ..Position::default()
    }))
}
