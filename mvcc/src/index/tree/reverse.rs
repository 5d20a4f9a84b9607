//! Visits a range of the tree in descending key order.

use std::ops::ControlFlow;

use super::{Bounds, KeyParts, Node, Tree};

impl<V> Tree<V> {
    /// Like [`visit`](Self::visit), starting at the last key.
    pub(in crate::index) fn visit_reverse<'t>(
        &'t self,
        bounds: Bounds<'_>,
        f: &mut dyn FnMut(KeyParts<'t>, &'t V, u32) -> ControlFlow<()>,
    ) {
        if bounds.end.is_some_and(|end| end <= bounds.start) {
            return;
        }
        let _stopped: ControlFlow<()> = self.root.visit_reverse(Some(bounds.start), bounds.end, f);
    }
}

impl<V> Node<V> {
    fn visit_reverse<'t>(
        &'t self,
        start: Option<&[u8]>,
        end: Option<&[u8]>,
        f: &mut dyn FnMut(KeyParts<'t>, &'t V, u32) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        match self {
            Self::Leaf(leaf) => {
                let (first, after) = leaf.range(start, end);
                let prefix = leaf.keys.prefix();
                for i in (first..after).rev() {
                    let suffix = leaf.keys.suffix(i);
                    let key = KeyParts { prefix, suffix };
                    f(key, &leaf.values[i], leaf.weights[i].get())?;
                }
            }
            Self::Inner(inner) => {
                let (first, last) = inner.range(start, end);
                for i in (first..=last).rev() {
                    let start = start.filter(|_| i == first);
                    let end = end.filter(|_| i == last);
                    inner.children[i].node.visit_reverse(start, end, f)?;
                }
            }
        }
        ControlFlow::Continue(())
    }
}
