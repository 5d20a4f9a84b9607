//! Finds the branches with a single child that Varve 0.2 and earlier could write, and on which bbolt panics.
//!
//! Rewriting such a branch merges it (`commit/single_child.rs`).
use bytes::Bytes;
use varve_backend::Result;
use varve_backend::bbolt::BRANCH;

use crate::cursor::Cursor;
use crate::page::{MAX_DEPTH, Node, Pages};
use crate::readers::State;
use crate::rewrites::{Rewrite, Rewrites};

pub(crate) fn has_single_child(node: &Node<'_>) -> bool {
    node.is_branch() && node.count() == 1
}

/// Adds those of the root bucket and the top-level buckets to `rewrites`. Varve writes no others.
pub(crate) fn plan(state: &State, rewrites: &mut Rewrites) -> Result<()> {
    let pages = &state.pages;
    let root = pages.node(state.meta.root)?;
    plan_below(pages, &Bytes::new(), &root, &mut Vec::new(), rewrites)?;
    let mut cursor = Cursor::at_or_after(pages, root, &[])?;
    while let Some((node, index)) = cursor.current() {
        let name = Bytes::copy_from_slice(node.key(index)?);
        if let Some(root) = state.bucket(&name)? {
            plan_below(pages, &name, &root, &mut Vec::new(), rewrites)?;
        }
        cursor.forward()?;
    }
    Ok(())
}

fn plan_below(
    pages: &Pages,
    bucket: &Bytes,
    node: &Node<'_>,
    ancestors: &mut Vec<u64>,
    rewrites: &mut Rewrites,
) -> Result<()> {
    if has_single_child(node) {
        rewrites.add(bucket, ancestors, node.id(), Rewrite::Move);
    }
    if !node.is_branch() || pages.header(node.branch(0)?.1)?.flags != BRANCH {
        return Ok(());
    }
    if ancestors.len() >= MAX_DEPTH {
        return Err(node.corrupt(0, "tree depth", format!("at most {MAX_DEPTH}"), "more"));
    }
    ancestors.push(node.id());
    for index in 0..node.count() {
        let child = pages.node(node.next_child(index)?)?;
        plan_below(pages, bucket, &child, ancestors, rewrites)?;
    }
    ancestors.pop();
    Ok(())
}
