//! Marks every live entry of a key range as not live, in one pass.

use std::sync::Arc;

use super::{Bounds, KeyParts, Node, Span, Stamped, Tree};

impl<V: Clone + Stamped> Tree<V> {
    /// Replaces each live entry in `bounds`, in ascending order, by the result of `retire`, with weight 0.
    pub(in crate::index) fn retire(
        &mut self,
        bounds: Bounds<'_>,
        retire: &mut dyn FnMut(KeyParts<'_>, &V) -> V,
    ) {
        // Also rejects an inverted range, and avoids copying shared nodes when there is nothing to do.
        if self.live(bounds, 1).count > 0 {
            Node::retire(&mut self.root, Some(bounds.start), bounds.end, retire);
        }
    }
}

impl<V: Clone + Stamped> Node<V> {
    fn retire(
        this: &mut Arc<Self>,
        start: Option<&[u8]>,
        end: Option<&[u8]>,
        retire: &mut dyn FnMut(KeyParts<'_>, &V) -> V,
    ) -> Span {
        match Arc::make_mut(this) {
            Self::Leaf(leaf) => {
                let (first, after) = leaf.range(start, end);
                for i in first..after {
                    if leaf.weights[i].get() != 0 {
                        let value = retire(leaf.key(i), &leaf.values[i]);
                        leaf.replace(i, value, 0);
                    }
                }
            }
            Self::Inner(inner) => {
                let (first, last) = inner.range(start, end);
                for i in first..=last {
                    let child = &mut inner.children[i];
                    if child.counts.live > 0 {
                        let start = start.filter(|_| i == first);
                        let end = end.filter(|_| i == last);
                        let span = Self::retire(&mut child.node, start, end, retire);
                        child.count();
                        inner.stamps.widen(span);
                    }
                }
            }
        }
        this.stamps().get()
    }
}
