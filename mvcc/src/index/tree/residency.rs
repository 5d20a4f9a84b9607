//! Which nodes are in memory: measuring, evicting and loading them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use smallvec::SmallVec;

use super::child::Child;
use super::locators::Locators;
use super::weight::Weight;
use super::{Node, Tree, Value};
use crate::index::page::Page;
use crate::index::pager::{Loaded, Pin};

/// A changed leaf that needs more memory is split, so that loading one key does not load many long histories.
const HEAVY_LEAF_BYTES: usize = 32 << 10;

/// Each thread that loads a tree gets at least this many keys.
const KEYS_PER_THREAD: usize = 64 << 10;
const MAX_THREADS: usize = 4;

/// The result of a walk over the resident nodes.
#[derive(Default)]
pub(in crate::index) struct Measurement {
    pub heap_bytes: usize,
    /// Includes the locators that readers may still allocate.
    pub budgeted_bytes: usize,
    /// The first key of each leaf that should be split.
    pub heavy: Vec<Vec<u8>>,
}

/// One sweep in key order. Sweeps continue where the last one ended, so each node stays for about one round.
pub(in crate::index) struct Eviction {
    /// The position of the first entry that the sweep has not passed.
    pub cursor: usize,
    /// The memory that remains to be freed.
    pub excess: usize,
    /// A larger page would be loaded and evicted again by every operation on it.
    pub max_page_bytes: usize,
}

impl<V: Value> Node<V> {
    /// The memory of this node alone.
    fn heap_bytes(&self) -> usize {
        // Two reference counts precede a shared allocation.
        let (shared, page) = (2 * size_of::<usize>(), size_of::<Page>());
        let own = size_of::<Self>() + self.key_bytes() + 2 * shared + page;
        own + match self {
            Self::Leaf(leaf) => {
                let histories: usize = leaf.values.iter().map(V::heap_bytes).sum();
                histories
                    + leaf.values.capacity() * size_of::<V>()
                    + leaf.weights.capacity() * size_of::<Weight>()
            }
            Self::Inner(inner) => {
                let stored = inner.children.iter().filter(|c| c.resident().is_none());
                inner.children.capacity() * size_of::<Child<V>>() + stored.count() * (shared + page)
            }
        }
    }

    pub(super) fn budgeted_bytes(&self) -> usize {
        self.heap_bytes() + usize::from(matches!(self, Self::Leaf(_))) * Locators::BYTES
    }

    fn measure(&self, sum: &mut Measurement) {
        let bytes = self.heap_bytes();
        sum.heap_bytes += bytes;
        sum.budgeted_bytes += bytes;
        match self {
            Self::Leaf(leaf) => {
                sum.heap_bytes += leaf.locators.heap_bytes();
                sum.budgeted_bytes += Locators::BYTES;
                if bytes > HEAVY_LEAF_BYTES && self.len() > 1 && self.clean_page().is_none() {
                    sum.heavy.push(leaf.keys.to_vec(0));
                }
            }
            Self::Inner(inner) => {
                for child in inner.children.iter().filter_map(Child::resident) {
                    child.measure(sum);
                }
            }
        }
    }
}

impl Eviction {
    /// The replacement of a child whose first entry is at `position`, if anything in it is evicted.
    fn sweep<V: Value>(&mut self, child: &Child<V>, mut position: usize) -> Option<Child<V>> {
        let end = position + child.counts.keys;
        let node = child.resident();
        let node = node.filter(|_| self.excess > 0 && end > self.cursor)?;
        let mut replaced: SmallVec<[_; 4]> = SmallVec::new();
        let mut has_resident_child = false;
        if let Node::Inner(inner) = node {
            for (i, child) in inner.children.iter().enumerate() {
                let swept = self.sweep(child, position);
                has_resident_child |= swept.as_ref().unwrap_or(child).resident().is_some();
                replaced.extend(swept.map(|swept| (i, swept)));
                position += child.counts.keys;
            }
        }
        let page = node.clean_page();
        let is_evictable = |page: &&Arc<Page>| {
            !has_resident_child
                && self.excess > 0
                && page.extent.len as usize <= self.max_page_bytes
        };
        if let Some(page) = page.as_ref().filter(is_evictable) {
            self.excess = self.excess.saturating_sub(node.budgeted_bytes());
            self.cursor = end;
            return Some(Child::stored(Arc::clone(page)));
        }
        let Node::Inner(inner) = node else {
            return None;
        };
        let mut copy = (!replaced.is_empty()).then(|| inner.clone())?;
        for (i, swept) in replaced {
            copy.children[i] = swept;
        }
        *copy.origin.0.get_mut() = page;
        Some(Child::of(Node::Inner(copy)))
    }
}

impl<V: Value> Tree<V> {
    pub(in crate::index) fn measure(&self) -> Measurement {
        let mut sum = Measurement::default();
        if let Some(root) = self.root.resident() {
            root.measure(&mut sum);
        }
        sum
    }

    /// Evicts unchanged nodes from the cursor on. Snapshots keep theirs.
    pub(in crate::index) fn evict(&mut self, eviction: &mut Eviction) {
        if let Some(root) = eviction.sweep(&self.root, 0) {
            self.root = root;
        }
    }

    /// Snapshots that are taken afterwards share the root, and with it every node that one of them loads.
    pub(in crate::index) fn load_root(&self) -> Loaded<()> {
        self.root.load(&self.pin).map(drop)
    }

    /// Loads every node. A large tree uses several threads.
    pub(in crate::index) fn load_all(&self) -> Loaded<()> {
        let pin = &*self.pin;
        let mut subtrees = vec![&self.root];
        while let Some(first) = subtrees
            .first()
            .filter(|_| subtrees.len() < 16 * MAX_THREADS)
            && matches!(first.load(pin)?, Node::Inner(_))
        {
            for child in std::mem::take(&mut subtrees) {
                if let Node::Inner(inner) = child.load(pin)? {
                    subtrees.extend(&inner.children);
                }
            }
        }
        let next = AtomicUsize::new(0);
        let work = || {
            while let Some(child) = subtrees.get(next.fetch_add(1, Ordering::Relaxed)) {
                load_subtree(child, pin)?;
            }
            Ok(())
        };
        let mut threads = MAX_THREADS.min(self.counts().keys / KEYS_PER_THREAD);
        if threads > 1 {
            threads = threads.min(thread::available_parallelism().map_or(1, usize::from));
        }
        thread::scope(|scope| {
            for _ in 1..threads {
                // If this fails, the calling thread does the work.
                let builder = thread::Builder::new().name("mvcc-restore".into());
                drop(builder.spawn_scoped(scope, work));
            }
            work()
        })?;
        // Another thread's failure shows in the pager.
        pin.pager.verified((!pin.pager.is_broken()).then_some(()))
    }

    /// Loads every node and marks it as changed, so that the next flush writes the whole tree.
    pub(in crate::index) fn touch_all(&mut self) -> Loaded<()> {
        fn touch<V: Value>(child: &mut Child<V>, pin: &Pin) -> Loaded<()> {
            child.load(pin)?;
            match child.edit() {
                Node::Leaf(_) => Ok(()),
                Node::Inner(inner) => inner.children.iter_mut().try_for_each(|c| touch(c, pin)),
            }
        }
        touch(&mut self.root, &self.pin)
    }
}

fn load_subtree<V: Value>(child: &Child<V>, pin: &Pin) -> Loaded<()> {
    match child.load(pin)? {
        Node::Leaf(_) => Ok(()),
        Node::Inner(inner) => inner.children.iter().try_for_each(|c| load_subtree(c, pin)),
    }
}
