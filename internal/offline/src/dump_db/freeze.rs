//! Copies one commit of a bbolt file that a running member keeps changing, without a lock and at any size.
//!
//! The copy has the commit's pages at their own offsets, so every command, including a check of the pages, reads it like
//! the file of a stopped member.
//!
//! # Invariants
//! 1. A commit writes only to pages that the previous commit does not use, and its meta page last. What is read while
//!    the meta pages stay the same therefore belongs to one commit. Each attempt walks the newest commit until that ends.
//! 2. An attempt reads every page, except the leaves of the `key` bucket that earlier attempts have copied. These are
//!    about 99% of the file. Page IDs are reused, so an equal ID, or even an equal parent, does not show that a page is
//!    unchanged. Its rows do: they never change, new ones go at the end, and only a compaction deletes any. Between two
//!    compactions, a leaf's bounds determine its content.
use std::collections::{BTreeMap, HashSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use varve_backend::Snapshot as _;
use varve_backend::bbolt::{
    BRANCH, BUCKET_FLAG, BranchElement, BucketHeader, ELEMENT_LEN, HEADER_LEN, LEAF, LeafElement,
    META_LEN, Meta, PageHeader,
};
use varve_backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::store::RowKey;
use varve_mvcc::{Revision, schema};
use varve_state::layout::checksums_of;
use varve_state::read_only::ReadOnlyFs;
use varve_vfs::{DynFs, File, FileStat, OpenOptions};

use super::temp::TempFile;
use crate::console::Progress;

/// The timeout starts once this many times the file's size is copied, which lets two compactions restart the copy.
const FREE_PASSES: u64 = 3;
/// A compaction ends by itself, so it is awaited for this many times the timeout.
const COMPACTION_TIMEOUTS: u32 = 30;
const COMPACTION_POLL: Duration = Duration::from_millis(20);
/// Bounds the recursion through branches and nested buckets.
const MAX_DEPTH: usize = 256;

/// Returns a view of `fs` in which `path` and its checksum file lead to copies of one commit.
///
/// `timeout` limits the time without progress, unless it is 0.
pub(super) fn freeze(
    fs: &DynFs,
    path: &Path,
    temp_dir: Option<&Path>,
    timeout: Duration,
    watched: bool,
) -> Result<DynFs> {
    let mut copier = Copier::new(fs, path, temp_dir, watched)?;
    let mut allowance = copier.live.len()?.saturating_mul(FREE_PASSES);
    let mut progressed = Instant::now();
    loop {
        match copier.attempt() {
            Ok(checksums) => {
                let fs = copier.copy.mount(fs.clone(), path);
                let Some(checksums) = checksums else {
                    return Ok(fs);
                };
                // The checksum file only grows, or is replaced, so an open one keeps its commits.
                let copy = TempFile::create(temp_dir)?;
                copy.fill_from(&*checksums)?;
                return Ok(copy.mount(fs, &checksums_of(path)));
            }
            Err(error) if error.is::<Overtaken>() => {}
            Err(error) => return Err(error),
        }
        let kept = std::mem::take(&mut copier.kept_bytes);
        if kept > 0 && allowance > 0 {
            allowance = allowance.saturating_sub(kept);
            progressed = Instant::now();
            continue;
        }
        let (activity, limit) = if copier.history == History::Compacting {
            std::thread::sleep(COMPACTION_POLL);
            ("compacting", timeout.saturating_mul(COMPACTION_TIMEOUTS))
        } else {
            ("changing", timeout)
        };
        ensure!(
            timeout.is_zero() || progressed.elapsed() < limit,
            "a running member keeps {activity} it; increase --timeout, or use a snapshot"
        );
    }
}

/// A newer commit has ended the attempt.
#[derive(Debug)]
struct Overtaken;

impl std::fmt::Display for Overtaken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the database changed during the read")
    }
}

impl std::error::Error for Overtaken {}

/// What is known about the rows that a commit has deleted.
#[derive(Debug, PartialEq, Eq)]
enum History {
    /// No compaction is in progress. This is the record of the last one.
    Compacted(Option<Bytes>),
    Compacting,
    Unknown,
}

/// The commit that an attempt copies.
struct Commit {
    meta: Meta,
    /// The start of the file, up to the second meta page's checksum token.
    head: Vec<u8>,
    /// Stops the walk of a corrupt tree that has a cycle.
    seen: HashSet<u64>,
}

/// Where a node is in the tree of buckets.
#[derive(Clone, Copy)]
enum Place {
    /// In the root bucket.
    Root,
    /// In the `key` bucket, between these rows if they are known.
    Rows(Option<Revision>, Option<Revision>),
    Other,
}

/// A part of the `key` bucket that the copy has.
struct Kept {
    /// The page after the node.
    end: u64,
    bounds: (Revision, Revision),
    parent: u64,
    /// Set for a branch, all of whose children are kept leaves. It spares an attempt from looking at each.
    branch: Option<Box<[u8]>>,
}

struct Copier<'a> {
    fs: &'a DynFs,
    path: &'a Path,
    live: Arc<dyn File>,
    copy: TempFile,
    history: History,
    /// By first page.
    kept: BTreeMap<u64, Kept>,
    /// The size of the leaves that the last attempt has added to `kept`.
    kept_bytes: u64,
    progress: Progress,
}

impl<'a> Copier<'a> {
    fn new(fs: &'a DynFs, path: &'a Path, temp_dir: Option<&Path>, watched: bool) -> Result<Self> {
        let live: Arc<dyn File> = fs.open(path, OpenOptions::read_only())?.into();
        let copy = TempFile::create(temp_dir)?;
        copy.check_space_for(&*live)?;
        Ok(Self {
            fs,
            path,
            progress: Progress::new(watched, live.len()?),
            live,
            copy,
            history: History::Unknown,
            kept: BTreeMap::new(),
            kept_bytes: 0,
        })
    }

    /// Completes the copy and returns the commit's checksum file, or fails with [`Overtaken`].
    fn attempt(&mut self) -> Result<Option<Box<dyn File>>> {
        let mut commit = self.newest()?;
        let history = self.history().unwrap_or(History::Unknown);
        self.check_is_newest(&commit)?;
        if history != self.history {
            self.kept.clear();
            self.history = history;
        }
        let Meta { root, freelist, .. } = commit.meta;
        self.node(&mut commit, root, Place::Root, 0, 0)?;
        self.node(&mut commit, freelist, Place::Other, 0, 0)?;
        // The engine reports a checksum file that it needs and cannot open.
        let checksums = (self.fs).open(&checksums_of(self.path), OpenOptions::read_only());
        let len = self.live.len()?;
        self.check_is_newest(&commit)?;
        self.check_is_not_replaced()?;
        self.copy.write_at(&commit.head, 0)?;
        self.copy.set_len(len)?;
        Ok(checksums.ok())
    }

    fn newest(&self) -> Result<Commit> {
        let meta_at = |offset| {
            let mut page = [0; META_LEN];
            self.live.read_exact_at(&mut page, offset).ok()?;
            Meta::decode(&page).ok()
        };
        let second = |size: u32| meta_at(size.into()).filter(|meta| meta.page_size == size);
        let any = meta_at(0).or_else(|| (9..=16).find_map(|shift| second(1 << shift)));
        let page_size = usize::try_from(any.ok_or(Overtaken)?.page_size)?;
        ensure!(
            (512..=1 << 16).contains(&page_size),
            "invalid page size {page_size}"
        );
        let mut head = vec![0; page_size + META_LEN + 16];
        self.live.read_exact_at(&mut head, 0)?;
        let metas = [0, page_size].map(|at| Meta::decode(&head[at..]));
        let meta = metas.into_iter().flatten().max_by_key(|meta| meta.txid);
        Ok(Commit {
            meta: meta.ok_or(Overtaken)?,
            head,
            seen: HashSet::new(),
        })
    }

    fn history(&self) -> varve_backend::Result<History> {
        let options = BtreeOptions {
            read_only: true,
            mmap: false,
            ..BtreeOptions::default()
        };
        let fs = ReadOnlyFs::new(self.fs.clone()).with_open_file(self.path, self.live.clone());
        let tree = BtreeEngine::open_unverified(fs.shared(), self.path, options)?.btree_snapshot();
        let scheduled = tree.get(schema::META, schema::META_SCHEDULED_COMPACT.as_bytes())?;
        let finished = tree.get(schema::META, schema::META_FINISHED_COMPACT.as_bytes())?;
        // Both start with a big-endian revision.
        if scheduled > finished {
            return Ok(History::Compacting);
        }
        Ok(History::Compacted(finished))
    }

    fn check_is_newest(&self, commit: &Commit) -> Result<()> {
        let mut head = vec![0; commit.head.len()];
        self.live.read_exact_at(&mut head, 0)?;
        ensure!(head == commit.head, Overtaken);
        Ok(())
    }

    /// A defragmentation or a received snapshot replaces the file. The checksum file then belongs to the new one.
    fn check_is_not_replaced(&mut self) -> Result<()> {
        let named = self.fs.open(self.path, OpenOptions::read_only())?;
        let identity = |file| FileStat::of(file).map(|stat| stat.map(|it| (it.device, it.inode)));
        if identity(&*named)? != identity(&*self.live)? {
            self.live = named.into();
            self.kept.clear();
            bail!(Overtaken);
        }
        Ok(())
    }

    /// Copies the node at page `id` and everything below it. Returns whether it is a kept leaf.
    ///
    /// Corrupt pages are copied as they are, for the reader of the copy to report.
    fn node(
        &mut self,
        commit: &mut Commit,
        id: u64,
        place: Place,
        parent: u64,
        depth: usize,
    ) -> Result<bool> {
        let bounds = match (place, &self.history) {
            (Place::Rows(from, before), History::Compacted(_)) => from.zip(before),
            _ => None,
        };
        if let Some(kept) = self.kept.get_mut(&id)
            && Some(kept.bounds) == bounds
            && kept.branch.is_none()
        {
            let previous = std::mem::replace(&mut kept.parent, parent);
            if previous != parent {
                self.forget_branch(previous);
            }
            return Ok(true);
        }
        if !(2..commit.meta.high_water).contains(&id) || !commit.seen.insert(id) {
            return Ok(false);
        }
        let (header, page) = self.read(commit, id)?;
        if let Some(kept) = self.kept.get(&id)
            && Some(kept.bounds) == bounds
            && kept.branch.as_deref() == Some(&page[..])
        {
            return Ok(false);
        }
        self.check_is_newest(commit)?;
        ensure!(depth < MAX_DEPTH, "the tree at page {id} is too deep");
        let page_size = u64::from(commit.meta.page_size);
        let end = id + page.len() as u64 / page_size;
        self.forget(id, end);
        self.copy.write_at(&page, id * page_size)?;
        let (flags, count) = header.map_or((0, 0), |it| (it.flags, it.count));
        let elements = (0..usize::from(count)).map(|index| HEADER_LEN + index * ELEMENT_LEN);
        let mut is_complete = true;
        match flags {
            BRANCH => {
                let children: Vec<_> = elements.filter_map(|at| child(&page, at)).collect();
                for (index, (key, child)) in children.iter().enumerate() {
                    let place = match (place, children.get(index + 1)) {
                        (Place::Rows(_, before), None) => Place::Rows(revision(key), before),
                        (Place::Rows(..), Some((next, _))) => {
                            Place::Rows(revision(key), revision(next))
                        }
                        (place, _) => place,
                    };
                    is_complete &= self.node(commit, *child, place, id, depth + 1)?;
                }
            }
            LEAF => {
                for (name, root) in elements.filter_map(|at| bucket(&page, at)) {
                    let place = match place {
                        Place::Root if name == schema::KEY.as_bytes() => Place::Rows(None, None),
                        _ => Place::Other,
                    };
                    self.node(commit, root, place, id, depth + 1)?;
                    is_complete = false;
                }
            }
            _ => is_complete = false,
        }
        let Some(bounds) = bounds.filter(|_| is_complete) else {
            return Ok(false);
        };
        if flags == LEAF {
            self.kept_bytes += page.len() as u64;
            self.progress.advance(page.len() as u64);
        }
        let branch = (flags == BRANCH).then(|| page.into());
        let kept = Kept {
            end,
            bounds,
            parent,
            branch,
        };
        self.kept.insert(id, kept);
        Ok(flags == LEAF)
    }

    /// Reads a page, and if its header is valid, its overflow pages.
    fn read(&self, commit: &Commit, id: u64) -> Result<(Option<PageHeader>, Vec<u8>)> {
        let (meta, size) = (&commit.meta, usize::try_from(commit.meta.page_size)?);
        let read = || {
            let (mut page, offset) = (vec![0; size], id * u64::from(meta.page_size));
            self.live.read_exact_at(&mut page, offset)?;
            let header = PageHeader::decode(&page)
                .filter(|it| it.id == id && u64::from(it.overflow) < meta.high_water - id);
            let overflow = header.map_or(0, |it| it.overflow as usize);
            page.resize((1 + overflow) * size, 0);
            (self.live).read_exact_at(&mut page[size..], offset + size as u64)?;
            io::Result::Ok((header, page))
        };
        read().or_else(|error| {
            // A later commit may have shortened the file.
            self.check_is_newest(commit)?;
            Err(error).with_context(|| format!("failed to read page {id}"))
        })
    }

    /// Call this before the copy's pages from `start` to `end` are overwritten.
    fn forget(&mut self, start: u64, end: u64) {
        while let Some((&id, kept)) = self.kept.range(..end).next_back()
            && kept.end > start
        {
            let parent = kept.parent;
            self.kept.remove(&id);
            self.forget_branch(parent);
        }
    }

    /// The page may hold a leaf by now, which stays.
    fn forget_branch(&mut self, id: u64) {
        if self.kept.get(&id).is_some_and(|it| it.branch.is_some()) {
            self.kept.remove(&id);
        }
    }
}

fn revision(key: &[u8]) -> Option<Revision> {
    RowKey::decode(key).ok().map(|row| row.revision)
}

/// The key and the page of the branch element at offset `at`.
fn child(page: &[u8], at: usize) -> Option<(&[u8], u64)> {
    let element = page.get(at..)?;
    let child = BranchElement::decode(element)?;
    let key = element.get(child.pos as usize..)?;
    Some((key.get(..child.key_len as usize)?, child.child))
}

/// The name and the root page of the leaf element at offset `at`, if it is a bucket. An inline bucket has page 0.
fn bucket(page: &[u8], at: usize) -> Option<(&[u8], u64)> {
    let element = page.get(at..)?;
    let leaf = LeafElement::decode(element).filter(|it| it.flags & BUCKET_FLAG != 0)?;
    let pair = element.get(leaf.pos as usize..)?;
    let (name, value) = pair.split_at_checked(leaf.key_len as usize)?;
    Some((name, BucketHeader::decode(value)?.root))
}

#[cfg(test)]
mod tests;
