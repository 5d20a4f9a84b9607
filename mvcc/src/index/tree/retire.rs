//! Marks every live entry of a key range as not live, in one pass.

use super::child::Child;
use super::{Bounds, KeyParts, Node, Tree, Value};
use crate::index::pager::{Loaded, Pin};

impl<V: Value> Tree<V> {
    /// Replaces each live entry in `bounds`, in ascending order, by the result of `retire`, with weight 0.
    ///
    /// After an error, the tree is valid and has the changes so far.
    pub(in crate::index) fn retire(
        &mut self,
        bounds: Bounds<'_>,
        retire: &mut dyn FnMut(KeyParts<'_>, &V, u32) -> V,
    ) -> Loaded<()> {
        // Also rejects an inverted range, and avoids copying shared nodes when there is nothing to do.
        if self.live(bounds, 1)?.count == 0 {
            return Ok(());
        }
        self.root
            .retire(&self.pin, Some(bounds.start), bounds.end, retire)
    }
}

impl<V: Value> Child<V> {
    fn retire(
        &mut self,
        pin: &Pin,
        start: Option<&[u8]>,
        end: Option<&[u8]>,
        retire: &mut dyn FnMut(KeyParts<'_>, &V, u32) -> V,
    ) -> Loaded<()> {
        self.load(pin)?;
        let mut retired = Ok(());
        match self.edit() {
            Node::Leaf(leaf) => {
                let (first, after) = leaf.range(start, end);
                for i in first..after {
                    if leaf.weights[i].get() != 0 {
                        let value = retire(leaf.key(i), &leaf.values[i], leaf.weights[i].get());
                        leaf.replace(i, value, 0);
                    }
                }
            }
            Node::Inner(inner) => {
                let (first, last) = inner.range(start, end);
                for i in first..=last {
                    let child = &mut inner.children[i];
                    if retired.is_ok() && child.counts.live > 0 {
                        let start = start.filter(|_| i == first);
                        let end = end.filter(|_| i == last);
                        retired = child.retire(pin, start, end, retire);
                        inner.stamps.widen(child.span());
                    }
                }
            }
        }
        self.count();
        retired
    }
}
