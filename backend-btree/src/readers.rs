//! Who still reads which commit.
//!
//! A snapshot registers when it is taken and leaves when it and all bytes that borrow from it are gone.
//! The writer asks which commits are still read, here or by [other processes](crate::pins), before it reuses a page.
//!
//! # Invariants
//! 1. Taking the newest state and registering for it is one step, under the lock under which a commit
//!    publishes its state: there is no moment in which a reader holds a state the writer cannot see.
use std::io;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;
use varve_backend::bbolt::Meta;
use varve_backend::{Bucket, Result, Stamp};
use varve_vfs::File;

use crate::page::{Node, Pages};
use crate::pins;

/// A commit as readers need it.
#[derive(Debug)]
pub(crate) struct State {
    pub(crate) meta: Meta,
    pub(crate) pages: Pages,
    /// Pages below the high-water mark that are free for use.
    pub(crate) free_pages: u64,
    pub(crate) stamp: Option<Stamp>,
    /// Names and root pages of buckets with a tree of their own, once somebody asked.
    roots: OnceLock<Vec<(Bytes, u64)>>,
    /// The same pages with deferred verification.
    lookup_pages: Pages,
}

/// Buckets remembered by name; a file with more of them is read without.
const MAX_ROOTS: usize = 32;

impl State {
    pub(crate) fn new(meta: Meta, pages: Pages, free_pages: u64, stamp: Option<Stamp>) -> Self {
        Self {
            lookup_pages: Pages {
                defers_verification: true,
                ..pages.clone()
            },
            meta,
            pages,
            free_pages,
            stamp,
            roots: OnceLock::new(),
        }
    }

    /// The root node of a bucket.
    pub(crate) fn bucket(&self, name: &[u8]) -> Result<Option<Node<'_>>> {
        match self.root_page(name) {
            Some(root) => self.pages.node(root).map(Some),
            None => self.pages.bucket(self.meta.root, name),
        }
    }

    /// Runs `search` from the root of `bucket`, if that exists. `search` returns `None` if a key is missing, and must
    /// call [`Node::verify_element`] for each element that it finds.
    ///
    /// Verified child pointers lead only to this bucket's pages in this commit, where each key occurs once. A verified
    /// element with the wanted key is therefore the right one, whatever else is corrupt. A miss proves nothing, so the
    /// search is then repeated with every node verified in full.
    pub(crate) fn lookup<'a, T>(
        &'a self,
        bucket: Bucket,
        mut search: impl FnMut(&'a Pages, Node<'a>) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        if let Some(root) = self.root_page(bucket.as_bytes()) {
            let pages = &self.lookup_pages;
            let found = pages.node(root).and_then(|root| search(pages, root));
            if pages.checksums.is_none() || matches!(found, Ok(Some(_))) {
                return found;
            }
        }
        match self.bucket(bucket.as_bytes())? {
            Some(root) => search(&self.pages, root),
            None => Ok(None),
        }
    }

    fn root_page(&self, name: &[u8]) -> Option<u64> {
        // Damage on the way is for the lookup that follows to report.
        if self.roots.get().is_none() {
            // `get_or_init` would make other readers wait for this one's page fault.
            drop(self.roots.set(self.roots().ok()?));
        }
        self.roots
            .get()?
            .iter()
            .find(|(n, _)| n[..] == *name)
            .map(|(_, root)| *root)
    }

    fn roots(&self) -> Result<Vec<(Bytes, u64)>> {
        let mut roots = Vec::new();
        let node = self.pages.node(self.meta.root)?;
        if node.is_branch() || node.count() > MAX_ROOTS {
            return Ok(roots);
        }
        for index in 0..node.count() {
            let entry = node.leaf(index)?;
            if !entry.is_bucket() {
                continue;
            }
            let root = node.bucket_header(&entry)?.root;
            if root != 0 {
                roots.push((Bytes::copy_from_slice(node.bytes(&entry.key)), root));
            }
        }
        Ok(roots)
    }
}

#[derive(Debug)]
pub(crate) struct Registry {
    inner: Mutex<Inner>,
    /// The database, if other processes can pin its commits.
    shared: Option<Arc<dyn File>>,
}

#[derive(Debug)]
struct Inner {
    newest: Arc<State>,
    /// Commits that are read, ascending, with the number of their readers. New ones come at the end, and
    /// there are few: a list that keeps its memory beats a tree here.
    open: Vec<(u64, u64)>,
}

impl Registry {
    pub(crate) fn new(state: State, shared: Option<Arc<dyn File>>) -> Arc<Self> {
        let inner = Inner {
            newest: Arc::new(state),
            open: Vec::new(),
        };
        Arc::new(Self {
            inner: Mutex::new(inner),
            shared,
        })
    }

    pub(crate) fn newest(&self) -> Arc<State> {
        Arc::clone(&self.inner.lock().newest)
    }

    pub(crate) fn enter(self: &Arc<Self>) -> (Arc<State>, Reader) {
        let mut inner = self.inner.lock();
        let state = Arc::clone(&inner.newest);
        let txid = state.meta.txid;
        match inner.open.last_mut() {
            Some((newest, count)) if *newest == txid => *count += 1,
            _ => inner.open.push((txid, 1)),
        }
        let reader = Reader {
            registry: Arc::clone(self),
            txid: state.meta.txid,
        };
        (state, reader)
    }

    pub(crate) fn publish(&self, state: State) {
        let state = Arc::new(state);
        let old = std::mem::replace(&mut self.inner.lock().newest, state);
        // Unmapping an outgrown map takes time: not under the lock.
        drop(old);
    }

    /// The commits that are read now, ascending.
    pub(crate) fn open(&self) -> io::Result<Vec<u64>> {
        let mut open = self.pinned()?;
        open.extend(self.inner.lock().open.iter().map(|(txid, _)| *txid));
        open.sort_unstable();
        Ok(open)
    }

    /// The oldest commit that may be read now.
    pub(crate) fn oldest(&self) -> Option<u64> {
        self.open().map_or(Some(0), |open| open.first().copied())
    }

    pub(crate) fn is_shared(&self) -> bool {
        self.shared.is_some()
    }

    /// The commits that other processes read, in no order.
    pub(crate) fn pinned(&self) -> io::Result<Vec<u64>> {
        self.shared.as_deref().map_or(Ok(Vec::new()), pins::pinned)
    }

    /// Whether another process may be reading one of the commits.
    pub(crate) fn is_pinned(&self, commits: Range<u64>) -> bool {
        let is_pinned = |file| pins::is_pinned(file, commits).unwrap_or(true);
        self.shared.as_deref().is_some_and(is_pinned)
    }

    /// The snapshots of this process.
    pub(crate) fn count(&self) -> u64 {
        self.inner.lock().open.iter().map(|(_, count)| count).sum()
    }
}

/// One registration; dropping it ends it.
#[derive(Debug)]
pub(crate) struct Reader {
    registry: Arc<Registry>,
    txid: u64,
}

impl Drop for Reader {
    fn drop(&mut self) {
        let mut inner = self.registry.inner.lock();
        if let Ok(at) = inner
            .open
            .binary_search_by_key(&self.txid, |(txid, _)| *txid)
        {
            inner.open[at].1 -= 1;
            if inner.open[at].1 == 0 {
                inner.open.remove(at);
            }
        }
    }
}
