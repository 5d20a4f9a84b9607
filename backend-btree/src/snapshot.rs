//! Reading a commit: lookups, scans, and walks over everything it holds.
//!
//! Made by [`BtreeEngine::snapshot`](crate::BtreeEngine), used on any thread.
use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;
use varve_backend::{Bucket, Direction, KeyRange, Result, Scan, Snapshot};

use crate::cursor::Cursor;
use crate::page::Node;
use crate::scan::{NoScan, TreeScan};
use crate::search::Wanted;
use crate::view::BtreeSnapshot;

/// One element of a bucket, as tools that walk a whole file need it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Element {
    /// A key with a value.
    Pair(Bytes, Bytes),
    /// A bucket inside the bucket.
    Bucket(Bytes),
}

/// Passes the value of a leaf element to `read` and verifies the element; `None` for a nested bucket.
fn read_value<'a, T>(
    leaf: &Node<'a>,
    index: usize,
    read: impl FnOnce(&Node<'a>, Range<usize>) -> T,
) -> Result<Option<T>> {
    let entry = leaf.leaf(index)?;
    let value = (!entry.is_bucket()).then(|| read(leaf, entry.value));
    leaf.verify_element(index)?;
    Ok(value)
}

impl BtreeSnapshot {
    fn root(&self, name: &[u8]) -> Result<Option<Node<'_>>> {
        self.state.bucket(name)
    }

    /// Finds `key` and returns the result of `read`, which sees the value before it is verified.
    fn find_value<'a, T>(
        &'a self,
        bucket: Bucket,
        key: &[u8],
        read: impl Fn(&Node<'a>, Range<usize>) -> T,
    ) -> Result<Option<T>> {
        self.state.lookup(bucket, |pages, root| {
            let (leaf, place) = pages.find(root, key)?;
            place.map_or(Ok(None), |index| read_value(&leaf, index, &read))
        })
    }

    /// Passes the position and the verified value of each existing key to `read`, once.
    fn find_values(
        &self,
        bucket: Bucket,
        keys: &[&[u8]],
        mut read: impl FnMut(usize, &Node<'_>, Range<usize>),
    ) -> Result<()> {
        let mut is_found = vec![false; keys.len()];
        self.state.lookup(bucket, |pages, root| {
            let mut missing = Vec::with_capacity(keys.len());
            let indices = (0..keys.len()).filter(|at| !is_found[*at]);
            missing.extend(indices.map(|at| (at, Wanted::new(keys[at]))));
            pages.find_each(&root, missing, |at, leaf, entry| {
                if !entry.is_bucket() {
                    is_found[at] = true;
                    read(at, leaf, entry.value);
                }
            })?;
            Ok(is_found.iter().all(|found| *found).then_some(()))
        })?;
        Ok(())
    }

    /// Number of the commit this snapshot shows.
    pub fn txid(&self) -> u64 {
        self.state.meta.txid
    }

    /// Bytes of a page of the file.
    pub fn page_size(&self) -> usize {
        self.state.pages.page_size
    }

    /// Calls `visit` with every element of the bucket at `path` (names from the outermost bucket in; an
    /// empty path is the bucket of buckets) in key order, until it returns `false`. Returns whether the
    /// bucket exists.
    /// [`ErrorKind::Corrupt`](varve_backend::ErrorKind::Corrupt) for a damaged page.
    pub fn walk(&self, path: &[&[u8]], visit: &mut dyn FnMut(Element) -> bool) -> Result<bool> {
        let pages = &self.state.pages;
        let mut root = pages.node(self.state.meta.root)?;
        for name in path {
            let (leaf, place) = pages.find(root, name)?;
            let Ok(index) = place else { return Ok(false) };
            let entry = leaf.leaf(index)?;
            if !entry.is_bucket() {
                return Ok(false);
            }
            root = leaf.bucket_root(&entry)?;
        }
        let mut cursor = Cursor::at_or_after(pages, root, &[])?;
        let mut last = Bytes::new();
        while let Some((node, index)) = cursor.current() {
            let entry = node.leaf(index)?;
            let key = self.take(node, &entry.key);
            crate::scan::check_order(node, &last, &key, Direction::Forward)?;
            let element = if entry.is_bucket() {
                Element::Bucket(key.clone())
            } else {
                Element::Pair(key.clone(), self.take(node, &entry.value))
            };
            if !visit(element) {
                break;
            }
            last = key;
            cursor.forward()?;
        }
        Ok(true)
    }
}

impl Snapshot for BtreeSnapshot {
    fn buckets(&self) -> Result<Vec<Bytes>> {
        let mut names = Vec::new();
        self.walk(&[], &mut |element| {
            if let Element::Bucket(name) = element {
                names.push(name);
            }
            true
        })?;
        Ok(names)
    }

    fn has_bucket(&self, bucket: Bucket) -> Result<bool> {
        Ok(self.root(bucket.as_bytes())?.is_some())
    }

    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>> {
        self.find_value(bucket, key, |leaf, value| self.take(leaf, &value))
    }

    fn get_with(&self, bucket: Bucket, key: &[u8], look: &mut dyn FnMut(&[u8])) -> Result<bool> {
        Ok(self
            .find_value(bucket, key, |leaf, value| leaf.slice(&value))?
            .map(|value| look(&value))
            .is_some())
    }

    fn get_many(&self, bucket: Bucket, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>> {
        let mut values = vec![None; keys.len()];
        self.find_values(bucket, keys, |at, leaf, value| {
            values[at] = Some(self.take(leaf, &value));
        })?;
        Ok(values)
    }

    fn visit_many(
        &self,
        bucket: Bucket,
        keys: &[&[u8]],
        look: &mut dyn FnMut(usize, &[u8]),
    ) -> Result<()> {
        self.find_values(bucket, keys, |at, leaf, value| look(at, leaf.bytes(&value)))
    }

    fn scan_bucket_name(
        &self,
        name: &[u8],
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Box<dyn Scan + '_>> {
        let Some(root) = self.root(name)? else {
            return Ok(Box::new(NoScan));
        };
        if range.is_empty() {
            return Ok(Box::new(NoScan));
        }
        Ok(Box::new(TreeScan::new(
            self,
            root,
            Cow::Owned(range.clone()),
            direction,
        )?))
    }

    fn visit(
        &self,
        bucket: Bucket,
        range: &KeyRange,
        direction: Direction,
        visitor: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<()> {
        match self.root(bucket.as_bytes())? {
            Some(root) if !range.is_empty() => {
                TreeScan::new(self, root, Cow::Borrowed(range), direction)?.visit(visitor)
            }
            _ => Ok(()),
        }
    }
}
