//! Turning a batch into new pages.
//!
//! Run by the engine under its writer lock. A transaction reads the newest commit, builds every changed
//! node in memory, gives it new pages, hands their bytes to [`Out`] and remembers which pages it lets go
//! of. Neither meta is touched here.
//!
//! # Invariants
//! 1. Pages of the newest commit are never written to: a changed node always moves.
//! 2. Every page is in exactly one place: reachable, free, pending, or one of this transaction's. Allocations and
//!    releases are checked against [`LivePages`].
//! 3. Each branch that a commit leaves has at least two children.
use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use varve_backend::bbolt::{BUCKET_FLAG, BucketHeader, NO_FREELIST};
use varve_backend::{Batch, Bucket, Error, Puts, Result};

use crate::content::{Child, Content, Item, Items};
use crate::freelist::{FreeList, Run};
use crate::live::LivePages;
use crate::options::BtreeOptions;
use crate::out::Out;
use crate::page::{Node, Pages, corrupt};
use crate::rewrites::Rewrites;
use crate::slack::{self, SlackChange};
use crate::slice::Slice;
use crate::split::{Fill, Piece};
use crate::walk::each_run;

mod apply;
mod direct;
mod merge;
mod single_child;
mod tail;

/// What happens to one key of a tree.
#[derive(Clone, Debug)]
pub(crate) enum Change<'c> {
    Put {
        flags: u32,
        value: Slice<'c>,
    },
    Delete,
    /// The key holds a bucket whose pages were let go of.
    DeleteBucket,
    /// Puts alone, from the change's key on, behind all keys of the tree; the last change of all.
    Puts(Puts<'c>),
}

/// Changes of one tree, by key.
pub(crate) type Changes<'c> = Vec<(&'c [u8], Change<'c>)>;

/// The number of puts from which an append may leave the preceding leaf partly filled.
const BULK: usize = 4096;

/// Whether there are enough changes for a bulk append.
fn may_be_bulk(changes: &[(&[u8], Change<'_>)]) -> bool {
    changes.len() >= BULK
        || matches!(changes.last(), Some((_, Change::Puts(puts))) if puts.len() >= BULK)
}

/// A commit under construction.
pub(crate) struct Tx<'a> {
    pages: &'a Pages,
    free: &'a mut FreeList,
    live: &'a LivePages,
    options: &'a BtreeOptions,
    rewrites: &'a Rewrites,
    pub(crate) out: Out<'a>,
    pub(crate) high_water: u64,
    /// The free pages that `lower_high_water` has taken.
    tail: Option<Run>,
    /// Growing the file beyond this many pages fails as if the disk were full.
    pub(crate) page_limit: u64,
    pub(crate) written: Vec<Run>,
    pub(crate) freed: Vec<Run>,
    /// Runs that this commit has written and then replaced.
    superseded: Vec<Run>,
    /// Written branches that still have to be merged.
    single_child_pages: BTreeSet<u64>,
    pub(crate) slack: SlackChange,
}

impl<'a> Tx<'a> {
    pub(crate) fn new(
        pages: &'a Pages,
        (free, live): (&'a mut FreeList, &'a LivePages),
        options: &'a BtreeOptions,
        rewrites: &'a Rewrites,
        out: Out<'a>,
    ) -> Self {
        Self {
            pages,
            free,
            live,
            options,
            rewrites,
            out,
            high_water: pages.high_water,
            tail: None,
            page_limit: u64::MAX,
            written: Vec::new(),
            freed: Vec::new(),
            superseded: Vec::new(),
            single_child_pages: BTreeSet::new(),
            slack: SlackChange::default(),
        }
    }

    /// Gives back what was taken. What was written went to free pages and means nothing.
    pub(crate) fn abort(self) {
        if let Some(tail) = self.tail {
            self.free.release_run(tail);
        }
        let end = self.tail.map_or(self.pages.high_water, |tail| tail.start);
        for run in self.written {
            // What lies past the mark was never part of the file, or is part of the tail.
            if run.start < end {
                self.free.release_run(run);
            }
        }
    }

    /// Takes the free pages at the end out of the file.
    pub(crate) fn lower_high_water(&mut self) {
        if let Some(run) = self.free.take_tail(self.high_water) {
            (self.high_water, self.tail) = (run.start, Some(run));
        }
    }

    fn fill(&self, append_percent: u8) -> Fill {
        Fill {
            page_size: self.pages.page_size,
            append_percent: usize::from(append_percent),
        }
    }

    fn allocate(&mut self, len: u64) -> u64 {
        let start = self.free.allocate(len).unwrap_or_else(|| {
            let start = self.high_water;
            self.high_water += len;
            start
        });
        let run = Run { start, len };
        assert!(!self.live.overlaps(run), "{run:?} is allocated while live");
        self.written.push(run);
        start
    }

    fn allocate_node(&mut self, piece: &Piece) -> Result<u64> {
        let page_size = self.pages.page_size;
        let start = self.allocate(piece.size.div_ceil(page_size) as u64);
        if self.high_water > self.page_limit {
            let full = io::ErrorKind::StorageFull.into();
            return Err(Error::io("grow", &*self.pages.path, full));
        }
        self.slack.written += slack::estimate(page_size, piece.range.len(), piece.size);
        Ok(start)
    }

    fn release(&mut self, node: &Node<'_>) {
        self.slack.freed += slack::of_node(node, self.pages.page_size);
        self.freed.push(Run {
            start: node.id(),
            len: node.page_count(),
        });
    }

    /// Completes `freed`. Fails if a page is freed twice or was not in use, as happens if a corrupt tree refers to it.
    pub(crate) fn finish_freeing(&mut self) -> Result<()> {
        let Some(run) = self.live.find_invalid_free(&mut self.freed) else {
            self.freed.append(&mut self.superseded);
            return Ok(());
        };
        Err(corrupt(
            &self.pages.path,
            self.pages.offset(run.start),
            "page",
            "one reference to a page in use",
            format!("a reference to page {}, which is already free", run.start),
        ))
    }

    /// Applies the batch and the rewrites to the root bucket at `root`, and writes the new pages. Returns the new root.
    pub(crate) fn write_tree(&mut self, root: u64, batch: &Batch) -> Result<u64> {
        let avoided = self.free.take_range(self.rewrites.avoid.clone());
        let root = self.apply_batch(root, batch);
        for run in avoided {
            self.free.release_run(run);
        }
        let root = root?;
        debug_assert!(self.single_child_pages.is_empty());
        self.out.flush()?;
        Ok(root)
    }

    fn apply_batch(&mut self, root: u64, batch: &Batch) -> Result<u64> {
        let mut buckets: Changes<'_> = Vec::new();
        for bucket in batch.buckets() {
            let name = bucket.as_bytes();
            let behind = self.behind(root, batch, bucket)?;
            let before = batch.ops_len(bucket) - behind.as_ref().map_or(0, Puts::len);
            let mut changes: Changes<'_> = Vec::with_capacity(before + 1);
            changes.extend(batch.rows(bucket).take(before).map(change));
            if let Some(behind) = behind {
                changes.push((behind.get(0).0, Change::Puts(behind)));
            }
            if let Some(change) = self.apply_bucket(root, batch, bucket, &changes)? {
                buckets.push((name, change));
            }
        }
        let (rewrites, changes) = (self.rewrites, Changes::new());
        for name in rewrites.buckets() {
            if batch.buckets().any(|bucket| bucket.as_bytes() == name) {
                continue;
            }
            if let Some((header, content)) = self.load_bucket(root, name, &changes)? {
                let value = self.finish_bucket(header, content, self.options.fill_percent(name))?;
                let change = Change::Put {
                    flags: BUCKET_FLAG,
                    value: Slice::Kept(value),
                };
                let at = buckets.partition_point(|(other, _)| *other < name);
                buckets.insert(at, (name, change));
            }
        }
        let fill = self.options.fill_percent(&[]);
        match self.apply(root, &buckets, fill)? {
            Some(content) => self.finish_root(content, fill),
            None => Ok(root),
        }
    }

    /// The change of a bucket's element in the bucket of buckets; `None` when it stays as it is.
    fn apply_bucket(
        &mut self,
        root: u64,
        batch: &Batch,
        bucket: Bucket,
        changes: &Changes<'_>,
    ) -> Result<Option<Change<'static>>> {
        let name = bucket.as_bytes();
        let exists = self.element(root, name)?.is_some();
        let fill = self.options.fill_percent(name);
        if exists && !batch.removes(bucket) {
            let Some((header, content)) = self.load_bucket(root, name, changes)? else {
                return Ok(None);
            };
            let value = self.finish_bucket(header, content, fill)?;
            return Ok(Some(Change::Put {
                flags: BUCKET_FLAG,
                value: Slice::Kept(value),
            }));
        }
        if exists {
            self.free_bucket(root, name)?;
        }
        if !batch.creates(bucket) {
            return Ok(exists.then_some(Change::DeleteBucket));
        }
        let (changes, appended) = self.bulk_append(None, changes, fill)?;
        let mut items = Vec::with_capacity(changes.len());
        for (key, change) in changes {
            if let Change::Put { flags, value } = change {
                items.push(Item {
                    flags: *flags,
                    key: Slice::Lent(key),
                    value: value.clone(),
                });
            }
        }
        let mut content = Content::leaf(items);
        content.appended = true;
        let content = self.root_over(content, appended, fill)?;
        let value = self.finish_bucket(BucketHeader::default(), content, fill)?;
        Ok(Some(Change::Put {
            flags: BUCKET_FLAG,
            value: Slice::Kept(value),
        }))
    }

    /// The leaf and index of a bucket's element.
    fn element(&self, root: u64, name: &[u8]) -> Result<Option<(Node<'a>, usize)>> {
        let (leaf, place) = self.pages.find(self.pages.node(root)?, name)?;
        let Ok(index) = place else { return Ok(None) };
        if !leaf.leaf(index)?.is_bucket() {
            let found = format!("a value under {}", name.escape_ascii());
            return Err(leaf.corrupt(16 + 16 * index, "root bucket", "buckets only", found));
        }
        Ok(Some((leaf, index)))
    }

    /// Applies changes to an existing bucket; `None` when they change nothing.
    fn load_bucket<'c>(
        &mut self,
        root: u64,
        name: &[u8],
        changes: &'c Changes<'c>,
    ) -> Result<Option<(BucketHeader, Content<'c>)>>
    where
        'a: 'c,
    {
        let Some((leaf, index)) = self.element(root, name)? else {
            return Ok(None);
        };
        let entry = leaf.leaf(index)?;
        let header = leaf.bucket_header(&entry)?;
        let fill = self.options.fill_percent(name);
        let (changes, appended) = if may_be_bulk(changes) {
            self.bulk_append(Some(&leaf.bucket_root(&entry)?), changes, fill)?
        } else {
            (&changes[..], Vec::new())
        };
        let changed = if header.root == 0 {
            apply::inline(&leaf.bucket_root(&entry)?, changes)?
        } else {
            self.apply(header.root, changes, fill)?
        };
        let content = match changed {
            Some(content) => content,
            None if appended.is_empty() => return Ok(None),
            None if header.root == 0 => Content::load(&leaf.bucket_root(&entry)?, 0)?,
            None => self.take_child(header.root)?,
        };
        Ok(Some((header, self.root_over(content, appended, fill)?)))
    }

    /// Writes a bucket's root and returns the bucket's value.
    fn finish_bucket(
        &mut self,
        old: BucketHeader,
        content: Content<'_>,
        fill: u8,
    ) -> Result<Bytes> {
        let content = self.collapse(content)?;
        if content.fits_inline(self.pages.page_size) {
            let header = BucketHeader {
                root: 0,
                sequence: old.sequence,
            };
            return Ok(content.inline_value(header.encode()));
        }
        let root = self.finish_root(content, fill)?;
        Ok(Bytes::copy_from_slice(
            &BucketHeader {
                root,
                sequence: old.sequence,
            }
            .encode(),
        ))
    }

    /// Puts its only child in the place of a root, as long as there is only one: a lone leaf may become
    /// inline. A child that this transaction has written already stays where it is.
    fn collapse<'c>(&mut self, mut content: Content<'c>) -> Result<Content<'c>>
    where
        'a: 'c,
    {
        loop {
            match &content.items {
                Items::Branch(children) if children.is_empty() => {
                    return Ok(Content::leaf(Vec::new()));
                }
                Items::Branch(children)
                    if children.len() == 1
                        && !self.written.iter().any(|run| run.start == children[0].page) =>
                {
                    content = self.take_child(children[0].page)?;
                }
                _ => return Ok(content),
            }
        }
    }

    /// Writes a root node, adding levels until one page is enough.
    fn finish_root(&mut self, content: Content<'_>, fill: u8) -> Result<u64> {
        let mut content = self.collapse(content)?;
        loop {
            if let Items::Branch(children) = &content.items
                && let [only] = &children[..]
            {
                if !self.single_child_pages.contains(&only.page) {
                    return Ok(only.page);
                }
                content = self.take_branch(only.page)?;
                continue;
            }
            let appended = content.appended;
            content = Content::branch(self.write(content, fill)?);
            content.appended = appended;
        }
    }

    /// Cuts a node and writes each piece to pages of its own.
    fn write<'c>(&mut self, mut content: Content<'c>, fill: u8) -> Result<Vec<Child<'c>>>
    where
        'a: 'c,
    {
        self.merge_single_child_branches(&mut content, fill)?;
        let page_size = self.pages.page_size;
        let pieces = content.cut(self.fill(fill));
        let mut children = Vec::with_capacity(pieces.len());
        for piece in pieces {
            let page = self.allocate_node(&piece)?;
            self.out
                .page(page, |buf| content.encode(&piece, buf, page, page_size))?;
            if content.is_branch() && piece.range.len() == 1 {
                self.single_child_pages.insert(page);
            }
            let key = content.key(piece.range.start);
            let key = key.unwrap_or(Slice::Lent(&[]));
            children.push(Child { key, page });
        }
        Ok(children)
    }

    fn free_bucket(&mut self, root: u64, name: &[u8]) -> Result<()> {
        let Some((leaf, index)) = self.element(root, name)? else {
            return Ok(());
        };
        let entry = leaf.leaf(index)?;
        let header = leaf.bucket_header(&entry)?;
        if header.root == 0 {
            return Ok(());
        }
        each_run(self.pages, header.root, &mut |_, node| {
            self.release(node);
            Ok(())
        })
    }

    /// Writes the freelist page, when the file is to have one. The list holds what is free after this
    /// commit: free pages, pages waiting for readers, and what the commit lets go of, minus its own.
    pub(crate) fn write_freelist(&mut self) -> Result<u64> {
        if !self.options.freelist_sync {
            return Ok(NO_FREELIST);
        }
        let page_size = self.pages.page_size;
        // Taking pages for the list can only shorten it.
        let count: u64 = self.free.free_pages()
            + self.free.pending_pages()
            + self.freed.iter().map(|r| r.len).sum::<u64>();
        let pages = (16 + 8 + 8 * count).div_ceil(page_size as u64).max(1);
        let page = self.allocate(pages);
        let mut ids: Vec<u64> = self
            .free
            .runs()
            .chain(self.free.pending_runs())
            .chain(self.freed.iter().copied())
            .flat_map(|run| run.start..run.end())
            .collect();
        ids.sort_unstable();
        let list = crate::persisted::encode(page, pages, &ids, page_size);
        self.out.page(page, |mut buf| {
            buf.extend_from_slice(&list);
            buf
        })?;
        Ok(page)
    }
}

/// What an operation of the batch does to its key.
fn change<'c>((key, value): (&'c [u8], Option<&'c [u8]>)) -> (&'c [u8], Change<'c>) {
    let change = match value {
        Some(value) => Change::Put {
            flags: 0,
            value: Slice::Lent(value),
        },
        None => Change::Delete,
    };
    (key, change)
}
