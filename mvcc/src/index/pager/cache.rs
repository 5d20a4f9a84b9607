//! The nodes of readers that cannot keep them in their tree, such as old snapshots.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::index::page::Page;

/// Otherwise, the inner nodes of snapshots that have ended would never leave.
const EVICTIONS_PER_INNER_NODE: usize = 4;

#[derive(Debug, Default)]
pub(in crate::index) struct NodeCache(Mutex<Nodes>);

#[derive(Debug, Default)]
struct Nodes {
    by_page: BTreeMap<Key, Cached>,
    bytes: usize,
    evictions: usize,
}

#[derive(Debug)]
struct Cached {
    page: Arc<Page>,
    node: Arc<dyn Any + Send + Sync>,
    bytes: usize,
}

/// A page's height and a hash of its contents. Its address would change whenever its parent is read again.
type Key = (u8, u64);

fn key(page: &Page) -> Key {
    // Pages with different buffers share an extent.
    let hash = (u64::from(page.extent.checksum) << 32) ^ page.span.written.cast_unsigned();
    (page.height, hash)
}

impl NodeCache {
    pub(in crate::index) fn get<N: Any + Send + Sync>(&self, page: &Arc<Page>) -> Option<Arc<N>> {
        let nodes = self.0.lock();
        let cached = nodes.by_page.get(&key(page))?;
        let node = (cached.page == *page).then(|| Arc::clone(&cached.node))?;
        node.downcast().ok()
    }

    /// A full cache evicts arbitrary nodes, mostly leaves, because only those that are read often come back quickly.
    pub(in crate::index) fn insert(
        &self,
        page: &Arc<Page>,
        node: Arc<dyn Any + Send + Sync>,
        bytes: usize,
        capacity: usize,
    ) {
        let mut nodes = self.0.lock();
        // A reader with a lower capacity must not evict what the others have cached.
        let (key, capacity) = (key(page), capacity.max(nodes.bytes));
        let page = Arc::clone(page);
        let replaced = nodes.by_page.insert(key, Cached { page, node, bytes });
        nodes.bytes = nodes.bytes + bytes - replaced.map_or(0, |cached| cached.bytes);
        while nodes.bytes > capacity
            && let Some(victim) = nodes.victim(key.1)
        {
            nodes.bytes -= nodes
                .by_page
                .remove(&victim)
                .map_or(0, |cached| cached.bytes);
        }
    }
}

impl Nodes {
    /// Chooses the node that follows `hash`, which is as good as a random one.
    fn victim(&mut self, hash: u64) -> Option<Key> {
        self.evictions += 1;
        let lowest = u8::from(self.evictions.is_multiple_of(EVICTIONS_PER_INNER_NODE));
        let first = self.by_page.range((lowest, 0)..).next();
        let (first @ (height, _), _) = first.or_else(|| self.by_page.first_key_value())?;
        let mut later = self
            .by_page
            .range((*height, hash.wrapping_add(1))..(height + 1, 0));
        Some(*later.next().map_or(first, |(key, _)| key))
    }
}
