//! Reads what is left of a corrupt file, for inspection and recovery tools.
//!
//! Structural corruption is reported as a gap. A changed byte inside a key or value is returned as if it were valid, and
//! only [`BtreeSalvage::mismatches`] reveals it.
//!
//! # Invariants
//! 1. A walk enters each page at most once, so it ends on any input.
//! 2. A walk returns keys in strictly ascending order, and reports a gap wherever it skipped data.
use std::collections::HashSet;
use std::path::Path;

use bytes::Bytes;
use varve_backend::bbolt::{BUCKET_LEN, BucketHeader, Meta};
use varve_backend::{Error, Stamp};
use varve_vfs::DynFs;

use crate::page::MAX_DEPTH;

mod file;
mod node;

use file::PageFile;
use node::{Item, Node, Target};

/// A read-only view of a database file that may be corrupt. It takes no lock.
///
/// ```
/// # use varve_backend::{Batch, Bucket, Engine as _};
/// # let scratch = tempfile::tempdir().unwrap();
/// # std::env::set_current_dir(&scratch).unwrap();
/// # let mut batch = Batch::new();
/// # batch.put(Bucket::new("colors"), "sky".into(), "blue".into());
/// # varve_backend_btree::BtreeEngine::open_file("colors.db")?.commit(&batch)?;
/// use varve_backend_btree::BtreeSalvage;
/// use varve_backend_btree::vfs::RealFs;
///
/// let mut db = BtreeSalvage::open(&RealFs::shared(), "colors.db".as_ref())?;
/// let root = db.metas()[0].root;
/// let mut values = Vec::new();
/// db.read_bucket(root, b"colors", &mut |pair| {
///     values.push(pair?.1); // or note the gap and return `Ok` to continue
///     Ok::<(), varve_backend_btree::backend::Error>(())
/// })?;
/// assert_eq!(values, ["blue"]);
/// # Ok::<(), varve_backend::Error>(())
/// ```
#[derive(Debug)]
pub struct BtreeSalvage {
    file: PageFile,
    /// Pages whose pairs `read_bucket` has returned in full.
    consumed: HashSet<u64>,
    mismatches: Mismatches,
}

/// Pages with a wrong checksum, and their keys.
type Mismatches = Vec<(Error, Vec<Bytes>)>;

/// The key range that a branch assigns to a child.
#[derive(Clone, Default)]
struct Bounds {
    from: Option<Bytes>,
    before: Option<Bytes>,
}

impl Bounds {
    fn contains(&self, key: &Bytes) -> bool {
        self.from.as_ref().is_none_or(|from| from <= key)
            && self.before.as_ref().is_none_or(|before| key < before)
    }
}

/// The state of one walk over a tree.
struct Walk<'a, E> {
    file: &'a PageFile,
    entered: HashSet<u64>,
    intact: Vec<std::ops::Range<u64>>,
    mismatches: Mismatches,
    last_key: Bytes,
    visit: &'a mut dyn FnMut(Result<Item, Error>) -> Result<(), E>,
}

impl BtreeSalvage {
    /// Opens a file. Fails if it has neither a valid meta page nor recognizable tree pages.
    pub fn open(fs: &DynFs, path: &Path) -> Result<Self, Error> {
        Ok(Self {
            file: PageFile::open(fs, path)?,
            consumed: HashSet::new(),
            mismatches: Vec::new(),
        })
    }

    /// Like [`open`](Self::open), and compares pages with the checksums in `<path>.sums`.
    pub fn open_with_checksums(fs: &DynFs, path: &Path) -> Result<Self, Error> {
        let mut this = Self::open(fs, path)?;
        this.file.checksums = this.file.load_checksums(fs);
        Ok(this)
    }

    /// Whether pages are compared with checksums. Fails if the file was written with checksums that are now unusable.
    pub fn has_checksums(&self) -> Result<bool, Error> {
        Ok(self.file.checksums.clone().transpose()?.is_some())
    }

    /// The stamp of the first commit in [`metas`](Self::metas), if the file [has checksums](Self::has_checksums).
    pub fn stamp(&self) -> Option<Stamp> {
        self.file.checksums.as_ref()?.as_ref().ok()?.1
    }

    /// The pages with a wrong checksum that the last complete [`read_bucket`](Self::read_bucket) depended on, each with
    /// the keys that it holds. A branch or a root page has no keys, and puts the whole bucket in doubt.
    pub fn mismatches(&self) -> &[(Error, Vec<Bytes>)] {
        &self.mismatches
    }

    /// The valid meta pages, newest first. With fewer than two, the newest commit may be missing.
    pub fn metas(&self) -> &[Meta] {
        &self.file.metas
    }

    /// Corruption that was found on open: invalid meta pages and truncation.
    pub fn errors(&self) -> &[Error] {
        &self.file.errors
    }

    /// Scans the file for leaves that hold only buckets. Each is the root of some commit, or part of it.
    pub fn scan_roots(&self) -> Vec<u64> {
        let is_root = |id: &u64| {
            self.file.node(*id).is_ok_and(|node| {
                let is_bucket = |item: &Item| matches!(item.target, Target::Bucket(_));
                let mut items = node.items.iter().flatten().peekable();
                items.peek().is_some() && items.all(is_bucket)
            })
        };
        self.file.ids().filter(is_root).collect()
    }

    /// The bucket names under a root page, and an error for each part that is unreadable.
    pub fn buckets(&self, root: u64) -> Vec<Result<Bytes, Error>> {
        let items = self.root_items(root).0.into_iter();
        let name = |item: Item| match item.target {
            Target::Bucket(_) => Ok(item.key),
            _ => Err(self
                .file
                .corrupt(item.offset, "root bucket", "a bucket", "a value")),
        };
        items.map(|item| item.and_then(name)).collect()
    }

    /// Calls `visit` with a bucket's pairs in ascending order, and with an error in place of each gap.
    /// A bucket that is not under `root` is one gap. Only errors from `visit` end the walk.
    pub fn read_bucket<E>(
        &mut self,
        root: u64,
        name: &[u8],
        visit: &mut impl FnMut(Result<(Bytes, Bytes), Error>) -> Result<(), E>,
    ) -> Result<(), E> {
        let file = &self.file;
        let (items, mut root_mismatches) = self.root_items(root);
        root_mismatches
            .retain(|(_, names)| names.is_empty() || names.iter().any(|held| held == name));
        let errors = root_mismatches.into_iter();
        self.mismatches = errors.map(|(error, _)| (error, Vec::new())).collect();
        let mut items = items.into_iter().flatten();
        let Some(Item {
            offset,
            target: Target::Bucket(value),
            ..
        }) = items.find(|item| item.key == name)
        else {
            let expected = format!("bucket \"{}\"", name.escape_ascii());
            return visit(Err(file.corrupt(
                file.offset(root),
                "root bucket",
                expected,
                "none",
            )));
        };
        let mut visit_pair = |item: Result<Item, Error>| {
            visit(item.and_then(|item| match item.target {
                Target::Value(value) => Ok((item.key, value)),
                _ => Err(file.corrupt(item.offset, "element", "a value", "a bucket")),
            }))
        };
        let mut walk = Walk::new(file, &mut visit_pair);
        match BucketHeader::decode(&value) {
            // A bucket with its own tree has no inline page.
            Some(header) if header.root != 0 && value.len() == BUCKET_LEN => {
                walk.page(header.root, &Bounds::default(), 0)?;
            }
            _ => match Node::inline(file, offset, &value) {
                Ok(node) => drop(walk.leaf(node, &Bounds::default())?),
                Err(gap) => (walk.visit)(Err(gap))?,
            },
        }
        self.mismatches.extend(walk.mismatches);
        self.consumed.extend(walk.intact.into_iter().flatten());
        Ok(())
    }

    /// Calls `visit` with the pairs of every leaf that [`read_bucket`](Self::read_bucket) has not returned
    /// in full. They include the children of corrupt branches, but also free pages, so a pair may be
    /// deleted, outdated, repeated or from any bucket.
    pub fn read_unreferenced<E>(
        &self,
        visit: &mut dyn FnMut(Bytes, Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        let ids = self.file.ids().filter(|id| !self.consumed.contains(id));
        self.read_nodes(ids.filter_map(|id| self.file.node(id).ok()), visit)
    }

    /// Calls `visit` with the pairs of every leaf that matches its checksum, whether the tree reaches it or not. A page
    /// keeps its checksum when it is freed, so a pair was committed, but may be outdated, repeated or from any bucket.
    #[doc(hidden)]
    pub fn read_verified<E>(
        &self,
        visit: &mut dyn FnMut(Bytes, Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        let nodes = self.file.ids().filter_map(|id| self.file.verified_node(id));
        self.read_nodes(nodes, visit)
    }

    fn read_nodes<E>(
        &self,
        nodes: impl Iterator<Item = Node>,
        visit: &mut dyn FnMut(Bytes, Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        for node in nodes {
            for item in node.items.into_iter().flatten() {
                match item.target {
                    Target::Value(value) => visit(item.key, value)?,
                    Target::Bucket(value) => {
                        let inline = Node::inline(&self.file, item.offset, &value);
                        for item in inline.into_iter().flat_map(|node| node.items).flatten() {
                            if let Target::Value(value) = item.target {
                                visit(item.key, value)?;
                            }
                        }
                    }
                    Target::Child(_) => {}
                }
            }
        }
        Ok(())
    }

    fn root_items(&self, root: u64) -> (Vec<Result<Item, Error>>, Mismatches) {
        let mut items = Vec::new();
        let mut collect = |item| {
            items.push(item);
            Ok::<(), std::convert::Infallible>(())
        };
        let mut walk = Walk::new(&self.file, &mut collect);
        let Ok(()) = walk.page(root, &Bounds::default(), 0);
        let mismatches = walk.mismatches;
        (items, mismatches)
    }
}

impl<'a, E> Walk<'a, E> {
    fn new(
        file: &'a PageFile,
        visit: &'a mut dyn FnMut(Result<Item, Error>) -> Result<(), E>,
    ) -> Self {
        Self {
            file,
            entered: HashSet::new(),
            intact: Vec::new(),
            mismatches: Vec::new(),
            last_key: Bytes::new(),
            visit,
        }
    }

    fn page(&mut self, id: u64, bounds: &Bounds, depth: usize) -> Result<(), E> {
        let file = self.file;
        if depth >= MAX_DEPTH || !self.entered.insert(id) {
            let gap = file.corrupt(file.offset(id), "page", "one reference", "another");
            return (self.visit)(Err(gap));
        }
        let node = match file.node(id) {
            Ok(node) => node,
            Err(gap) => return (self.visit)(Err(gap)),
        };
        if let Err(error) = file.verify(id, node.overflow) {
            let held = node.items.iter().flatten().filter(|_| !node.is_branch);
            let keys = held.map(|item| Bytes::copy_from_slice(&item.key));
            self.mismatches.push((error, keys.collect()));
        }
        if node.items.is_empty() && (depth > 0 || node.is_branch) {
            let gap = file.corrupt(file.offset(id), "page", "at least one element", "none");
            return (self.visit)(Err(gap));
        }
        if node.is_branch {
            return self.branch(&node, bounds, depth);
        }
        let pages = id..id + node.pages;
        if self.leaf(node, bounds)? {
            self.intact.push(pages);
        }
        Ok(())
    }

    fn branch(&mut self, node: &Node, bounds: &Bounds, depth: usize) -> Result<(), E> {
        for (index, item) in node.items.iter().enumerate() {
            match item {
                Ok(Item {
                    key,
                    target: Target::Child(child),
                    ..
                }) => {
                    let next = node.items[index + 1..].iter().flatten().next();
                    let before = next.map(|next| &next.key).or(bounds.before.as_ref());
                    let bounds = Bounds {
                        from: Some(key.clone()),
                        before: before.cloned(),
                    };
                    self.page(*child, &bounds, depth + 1)?;
                }
                other => (self.visit)(other.clone())?,
            }
        }
        Ok(())
    }

    /// Returns whether the leaf had no gap.
    fn leaf(&mut self, node: Node, bounds: &Bounds) -> Result<bool, E> {
        let mut is_intact = true;
        for item in node.items {
            let item = item.and_then(|item| {
                if !bounds.contains(&item.key) || item.key <= self.last_key {
                    let expected = "a key within the parent's range";
                    return Err(self
                        .file
                        .corrupt(item.offset, "key order", expected, "another"));
                }
                self.last_key = item.key.clone();
                Ok(item)
            });
            is_intact &= item.is_ok();
            (self.visit)(item)?;
        }
        Ok(is_intact)
    }
}
