//! Merges and repacks the children of a branch before they are written.
use varve_backend::Result;

use super::Tx;
use crate::content::{Child, Content, dense_pages};
use crate::page::corrupt;
use crate::rewrites::Rewrite;
use crate::split::{Fill, SAVING_DIVISOR, saves};

/// A child while its parent is rebuilt.
pub(super) enum Slot<'c> {
    Clean(Child<'c>),
    Dirty(Content<'c>),
    /// A leaf that this commit has written. It cannot be read yet, so it is never merged.
    Written(Child<'c>),
}

impl<'a> Tx<'a> {
    /// Drops empty nodes, merges each thin node with a sibling, and repacks adjacent nodes that are rewritten anyway.
    pub(super) fn merge<'c>(&mut self, slots: Vec<Slot<'c>>, fill: u8) -> Result<Vec<Slot<'c>>>
    where
        'a: 'c,
    {
        let mut merged: Vec<Slot<'c>> = Vec::with_capacity(slots.len());
        for slot in slots {
            if let Slot::Dirty(content) = &slot
                && content.len() == 0
            {
                continue;
            }
            match merged.pop() {
                Some(left) if self.should_merge(&left, &slot) => {
                    let (left, right) = (self.take_slot(left)?, self.take_slot(slot)?);
                    merged.push(Slot::Dirty(self.join(left, right)?));
                }
                Some(left) => merged.extend([left, slot]),
                None => merged.push(slot),
            }
        }
        let is_packable = |slot: &Slot<'_>| matches!(slot, Slot::Dirty(c) if c.is_packable());
        if !merged.iter().any(is_packable) {
            return Ok(merged);
        }
        let (mut packed, mut run) = (Vec::with_capacity(merged.len()), Vec::new());
        for slot in merged {
            match slot {
                Slot::Dirty(content) if content.is_packable() => run.push(content),
                other => {
                    self.pack(&mut run, self.fill(fill), &mut packed)?;
                    packed.push(other);
                }
            }
        }
        self.pack(&mut run, self.fill(fill), &mut packed)?;
        Ok(packed)
    }

    /// Moves `run` to `out`, as one sequence of elements if that needs fewer pages.
    fn pack<'c>(
        &self,
        run: &mut Vec<Content<'c>>,
        fill: Fill,
        out: &mut Vec<Slot<'c>>,
    ) -> Result<()> {
        let is_worth_it = run.len() > 1 && packing_saves(run, fill);
        let mut nodes = run.drain(..);
        if is_worth_it && let Some(first) = nodes.next() {
            let mut all = nodes.try_fold(first, |left, right| self.join(left, right))?;
            all.rewrite = Some(Rewrite::Repack);
            out.push(Slot::Dirty(all));
        } else {
            out.extend(nodes.map(Slot::Dirty));
        }
        Ok(())
    }

    fn should_merge(&self, left: &Slot<'_>, right: &Slot<'_>) -> bool {
        if matches!(left, Slot::Written(_)) || matches!(right, Slot::Written(_)) {
            return false;
        }
        let is_thin = |slot: &Slot<'_>| match slot {
            Slot::Clean(_) | Slot::Written(_) => false,
            Slot::Dirty(content) => {
                (content.shrunk && content.size() <= self.pages.page_size / 4)
                    || (content.is_branch() && content.len() < 2)
            }
        };
        is_thin(left) || is_thin(right)
    }

    pub(super) fn join<'c>(
        &self,
        mut left: Content<'c>,
        right: Content<'c>,
    ) -> Result<Content<'c>> {
        if left.append(right) {
            return Ok(left);
        }
        Err(corrupt(
            &self.pages.path,
            0,
            "tree level",
            "sibling pages of the same type",
            "both leaf and branch pages",
        ))
    }

    fn take_slot<'c>(&mut self, slot: Slot<'c>) -> Result<Content<'c>>
    where
        'a: 'c,
    {
        match slot {
            Slot::Dirty(content) => Ok(content),
            Slot::Clean(child) => self.take_child(child.page),
            Slot::Written(_) => unreachable!("written leaves are never merged"),
        }
    }
}

fn packing_saves(run: &[Content<'_>], fill: Fill) -> bool {
    let separate = run.iter().map(|node| node.pages(fill)).sum();
    let bytes: usize = run.iter().map(Content::element_bytes).sum();
    // The lower bound usually avoids the pass over the elements.
    saves(separate, bytes.div_ceil(fill.page_size), SAVING_DIVISOR) && {
        let lens = run.iter().flat_map(Content::element_lens);
        let packed = dense_pages(lens, run[0].is_branch(), fill);
        saves(separate, packed, SAVING_DIVISOR)
    }
}
