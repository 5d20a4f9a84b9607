//! Decodes the key blocks of a saved index. They are independent, so a large index is decoded on several threads.

use std::collections::BTreeMap;
use std::sync::mpsc::{TrySendError, sync_channel};
use std::thread;

use parking_lot::Mutex;
use prost::encoding::decode_varint;

use crate::index::Loader;
use crate::key_history::Entry;
use crate::revision::Revision;

/// A smaller index is decoded on the calling thread.
const BLOCKS_PER_THREAD: usize = 16;
const MAX_THREADS: usize = 4;
const QUEUED_BLOCKS: usize = 4;

/// The keys of consecutive blocks.
pub(super) struct Decoded {
    pub loader: Loader,
    /// Keys and their leases.
    pub leased: Vec<(Vec<u8>, i64)>,
}

/// Joins blocks that are decoded in any order.
struct Joiner {
    joined: Decoded,
    /// The number of blocks in `joined`. It never passes an invalid block.
    count: usize,
    waiting: BTreeMap<usize, Decoded>,
}

impl Joiner {
    fn add(&mut self, number: usize, block: Decoded) {
        self.waiting.insert(number, block);
        while let Some(next) = self.waiting.remove(&self.count)
            && self.joined.loader.append(next.loader).is_some()
        {
            self.joined.leased.extend(next.leased);
            self.count += 1;
        }
    }
}

/// Decodes all blocks but the last, which it returns. `None` if one is unreadable, invalid or newer than `revision`.
pub(super) fn keys(
    mut blocks: impl Iterator<Item = Option<Vec<u8>>>,
    revision: i64,
) -> Option<(Decoded, Vec<u8>)> {
    let joiner = Mutex::new(Joiner {
        joined: Decoded {
            loader: Loader::new(),
            leased: Vec::new(),
        },
        count: 0,
        waiting: BTreeMap::new(),
    });
    let decode = |(number, block): (usize, Vec<u8>)| {
        if let Some(decoded) = decode_block(&block, revision) {
            joiner.lock().add(number, decoded);
        }
    };
    let (sender, receiver) = sync_channel(QUEUED_BLOCKS);
    let receiver = Mutex::new(receiver);
    let drain = || std::iter::from_fn(|| receiver.lock().recv().ok()).for_each(decode);
    let (mut last, mut count) = (blocks.next()??, 0);
    thread::scope(|scope| {
        for block in blocks {
            let job = (count, std::mem::replace(&mut last, block?));
            if let Err(TrySendError::Full(job)) = sender.try_send(job) {
                decode(job);
            }
            count += 1;
            if wants_thread(count) {
                // If this fails, the calling thread does the work.
                drop(
                    thread::Builder::new()
                        .name("mvcc-restore".into())
                        .spawn_scoped(scope, drain),
                );
            }
        }
        drop(sender);
        drain();
        Some(())
    })?;
    let joiner = joiner.into_inner();
    (joiner.count == count).then_some((joiner.joined, last))
}

/// Whether to start another thread after this many blocks.
fn wants_thread(blocks: usize) -> bool {
    let running = blocks / BLOCKS_PER_THREAD;
    blocks.is_multiple_of(BLOCKS_PER_THREAD)
        && running < MAX_THREADS
        && thread::available_parallelism().is_ok_and(|cpus| running < cpus.get())
}

fn decode_block(mut rest: &[u8], revision: i64) -> Option<Decoded> {
    let (mut loader, mut leased) = (Loader::new(), Vec::new());
    let (mut key, mut entries) = (Vec::new(), Vec::new());
    while !rest.is_empty() {
        let (shared, more) = (length(&mut rest)?, length(&mut rest)?);
        let suffix = rest.split_off(..more)?;
        // The shared prefix is the longest one, so the next byte decides the order.
        if suffix.first() <= key.get(shared..)?.first() && !entries.is_empty() {
            return None;
        }
        key.truncate(shared);
        key.extend_from_slice(suffix);
        let lease = varint(&mut rest)?.cast_signed();
        if lease != 0 {
            leased.push((key.clone(), lease));
        }
        let weight = u32::try_from(varint(&mut rest)?).ok()?;
        entries.clear();
        get_entries(&mut rest, &mut entries)?;
        let newest = entries.last_mut()?;
        // If the lease is that of a later write, restoring that write clears the flag.
        *newest = newest.with_unleased(lease == 0);
        if newest.is_tombstone() != (weight == 0) || newest.revision.main > revision {
            return None;
        }
        loader.push(&key, &entries, weight);
    }
    Some(Decoded { loader, leased })
}

#[inline]
fn varint(rest: &mut &[u8]) -> Option<u64> {
    if let [low @ ..0x80, after @ ..] = *rest {
        *rest = after;
        return Some(u64::from(*low));
    }
    decode_varint(rest).ok()
}

fn length(rest: &mut &[u8]) -> Option<usize> {
    usize::try_from(varint(rest)?).ok()
}

/// The writes of a key: at least one, ascending.
fn get_entries(rest: &mut &[u8], entries: &mut Vec<Entry>) -> Option<()> {
    let count = length(rest)?;
    let mut before: Option<Revision> = None;
    for _ in 0..count {
        let mut number = || varint(rest).map(u64::cast_signed);
        let main = before.map_or(0, |b| b.main).checked_add(number()?)?;
        let revision = Revision::new(main, number()?);
        if main < 0 || revision.sub < 0 || before.is_some_and(|before| before >= revision) {
            return None;
        }
        before = Some(revision);
        entries.push(match number()? {
            0 => Entry::tombstone(revision),
            version if version < 0 => return None,
            version => Entry::put(revision, main.wrapping_sub(number()?), version - 1),
        });
    }
    before.map(drop)
}
