//! What a cleanly closed file leaves beside itself for the next open: its free list.
//!
//! Written by a clean shutdown, read by the next open, removed by the first commit behind that. With the list
//! (`<name>.freelist`) the next open need not walk the tree; the database file itself stays what bbolt expects (no
//! freelist page).
//!
//! # Layout
//! That of [`HintFile`]. It is about: the meta's 80 bytes as page 0 would hold them, the file's inode number, time of
//! last change (ns) and length, a fingerprint of the branch pages and the version (2), u64 each, little-endian. Its one block
//! has the four counters of [`Slack`], u64 each, and then the free runs, {start u64, length u64}. The fingerprint is FNV-1a over words of eight bytes instead of bytes, with a
//! rotation, so that every bit of a word reaches the low ones: a file of 1 GiB has 8 MiB of branch pages.
//!
//! # Invariants
//! 1. What is free is a function of the tree, and a commit never writes to pages of the tree it replaces:
//!    a list that was made for this very tree is true, however old it is.
//! 2. A handle that commits nothing leaves the directory as it found it.
//!
//! # Failure model
//! A file is used only if it is whole and was made for this very tree: same meta (and with it txid and checksum), same
//! file, not written to since, same branch pages (they name every page of the tree). Anything else, and any error, means
//! walking. So a list that came back (its removal was not durable, a start was refused, another program had the directory
//! meanwhile) is never believed unless it is true.
use varve_backend::bbolt::Meta;
use varve_backend::{Error, Result};
use varve_vfs::{DynFs, File, FileStat, HintFile, OpenOptions};

use super::{BtreeEngine, Writer};
use crate::freelist::{FreeList, Run};
use crate::options::{BtreeOptions, FreelistType};
use crate::page::{MAX_DEPTH, Node, Pages};
use crate::slack::Slack;

/// A file of another version does not match, and is ignored.
const VERSION: u64 = 2;

/// What a file beside this very tree is about.
fn about(file: &dyn File, meta: &Meta, pages: &Pages) -> Result<Vec<u8>> {
    let identity = identity(file);
    let identity = identity.map_err(|e| Error::io("stat", &*pages.path, e))?;
    let mut about = meta.encode(0).to_vec();
    about.extend_from_slice(identity.as_flattened());
    about.extend_from_slice(&fingerprint(pages, meta)?.to_le_bytes());
    about.extend_from_slice(&VERSION.to_le_bytes());
    Ok(about)
}

/// Which file it is, when it was last written to, and its length, as far as the file system says so.
fn identity(file: &dyn File) -> std::io::Result<[[u8; 8]; 3]> {
    let found = FileStat::of(file)?.unwrap_or_default();
    Ok([
        found.inode.to_le_bytes(),
        found.modified_ns.to_le_bytes(),
        file.len()?.to_le_bytes(),
    ])
}

/// Whether the engine's file still has its name: a received database may have taken it.
pub(super) fn has_its_name(engine: &BtreeEngine) -> std::io::Result<bool> {
    let named = engine.fs.open(&engine.path, OpenOptions::read_only())?;
    Ok(identity(&*named)? == identity(&*engine.file)?)
}

/// Writes the list, unless there is nothing new to say.
pub(super) fn put(engine: &BtreeEngine, writer: &mut Writer) -> Result<()> {
    let io = |op| move |e| Error::io(op, &engine.path, e);
    if !writer.free_list.is_due()
        || writer.freelist_page.is_some()
        // Only a walk shows the next open that merging is needed.
        || writer.needs_merging
        || !has_its_name(engine).map_err(io("stat"))?
    {
        return Ok(());
    }
    let state = engine.registry.newest();
    let about = about(&*engine.file, &state.meta, &state.pages)?;
    // Whoever opens the file next has no readers: what waits for readers is free then.
    let mut all = FreeList::new(FreelistType::Array, writer.free.runs());
    for run in writer.free.pending_runs() {
        all.release_run(run);
    }
    let runs = all.runs().flat_map(|run| [run.start, run.len]);
    let words = writer.density.slack.to_words().into_iter().chain(runs);
    let mut blocks = std::iter::once(words.flat_map(u64::to_le_bytes).collect());
    let kept = writer.free_list.keep(&*engine.fs, &about, &mut blocks);
    kept.map_err(io("write the freelist of"))
}

/// The freelist and slack beside the file if they are this tree's.
pub(super) fn read(
    fs: &DynFs,
    file: &dyn File,
    options: &BtreeOptions,
    free_list: &HintFile,
    meta: &Meta,
    pages: &Pages,
) -> Option<(FreeList, Slack)> {
    if !options.sidecars || !free_list.is_there() {
        return None;
    }
    let about = about(file, meta, pages).ok()?;
    let blocks = free_list.open(&**fs, &about)?;
    let blocks: Vec<Vec<u8>> = blocks.collect::<std::io::Result<_>>().ok()?;
    let bytes = blocks.concat();
    let (slack, runs) = bytes.split_first_chunk::<32>()?;
    let slack = std::array::from_fn(|at| u64::from_le_bytes(slack.as_chunks().0[at]));
    let runs = decode(runs, meta.high_water)?;
    let free = FreeList::new(options.freelist_type, runs.into_iter());
    Some((free, Slack::from_words(slack)))
}

/// The runs, if they are some of a file with so many pages.
fn decode(bytes: &[u8], high_water: u64) -> Option<Vec<Run>> {
    let (words, rest) = bytes.as_chunks::<8>();
    let (pairs, odd) = words.as_chunks::<2>();
    if !rest.is_empty() || !odd.is_empty() {
        return None;
    }
    let mut runs = Vec::with_capacity(pairs.len());
    let mut free_from = 2;
    for pair in pairs {
        let [start, len] = pair.map(u64::from_le_bytes);
        let end = start.checked_add(len)?;
        if start < free_from || len == 0 || end > high_water {
            return None;
        }
        free_from = end + 1;
        runs.push(Run { start, len });
    }
    Some(runs)
}

/// A hash over the branch pages of all buckets and the leaves of the bucket of buckets.
fn fingerprint(pages: &Pages, meta: &Meta) -> Result<u64> {
    let mut hash = mix(SEED, &meta.encode(0));
    let mut roots = Vec::new();
    let mut cursor = crate::cursor::Cursor::at_or_after(pages, pages.node(meta.root)?, &[])?;
    while let Some((node, index)) = cursor.current() {
        let entry = node.leaf(index)?;
        if entry.is_bucket() {
            let header = node.bucket_header(&entry)?;
            hash = mix(hash, &header.encode());
            if header.root != 0 {
                roots.push(header.root);
            }
        }
        cursor.forward()?;
    }
    for root in roots {
        let root = pages.node(root)?;
        hash = mix_tree(pages, &root, hash, height(pages, root.clone())?)?;
    }
    Ok(hash)
}

const SEED: u64 = 0xcbf2_9ce4_8422_2325;
const PRIME: u64 = 0x0100_0000_01b3;

/// Goes on hashing with `bytes`, which are filled up with zeros to whole words; their length goes in too.
fn mix(hash: u64, bytes: &[u8]) -> u64 {
    let step = |hash: u64, word: u64| (hash ^ word).wrapping_mul(PRIME).rotate_left(29);
    let (words, rest) = bytes.as_chunks::<8>();
    let hash = words
        .iter()
        .fold(hash, |hash, word| step(hash, u64::from_le_bytes(*word)));
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    step(step(hash, u64::from_le_bytes(last)), bytes.len() as u64)
}

/// The number of branch levels in a tree.
fn height<'a>(pages: &'a Pages, mut node: Node<'a>) -> Result<usize> {
    let mut height = 0;
    while node.is_branch() && height < MAX_DEPTH {
        node = pages.node(node.branch(0)?.1)?;
        height += 1;
    }
    Ok(height)
}

fn mix_tree(pages: &Pages, node: &Node<'_>, mut hash: u64, height: usize) -> Result<u64> {
    hash = mix(hash, &node.id().to_le_bytes());
    if !node.is_branch() {
        return Ok(hash);
    }
    hash = mix(hash, node.page());
    if height > 1 {
        for index in 0..node.count() {
            let child = pages.node(node.next_child(index)?)?;
            hash = mix_tree(pages, &child, hash, height - 1)?;
        }
    }
    Ok(hash)
}
