//! The index as bytes: what a store leaves beside its database for the next opening, which then reads only newer rows.
//!
//! Written by [`Store::close`](crate::Store::close), and by `keeper` while the store is open; read by `restore`. The engine only
//! keeps it. That it is about this database, and how much of it still holds, is found out here.
//!
//! # Layout
//!
//! Numbers are varints. The first block: version of this layout, the revision R that the hint is of, newest finished
//! compaction + 1. The last block: newest revision that may have been looked at on the way, CRC-32C of the newest row up to
//! R, number of keys, number of samples and these. The others hold keys in their order, each:
//!
//! | field | meaning |
//! |---|---|
//! | shared | bytes in common with the key before in this block |
//! | rest | number of bytes that follow |
//! | bytes | the rest of the key |
//! | lease | what the key hangs on, 0 for nothing |
//! | weight | of the newest record in an answer, 0 if that is a tombstone |
//! | writes | their number, then these, oldest first |
//!
//! A write is {main revision less that of the write before, sub revision, 0 for a tombstone, else 1 + version, and for a put the main
//! revision less that of the creation}. A sample is {main revision, sub revision, CRC-32C of the record}.
//!
//! # Why it holds
//!
//! 1. Writes up to R are all in it, later ones in the rows behind R. Leases and weights may be of later writes: up to a revision
//!    that is noted and committed before the hint is whole, so the rows behind R set them right.
//! 2. A compaction up to R removes the same from this index as from the rows. After one beyond R the hint is worth nothing: keys may be
//!    gone whose tombstones are gone, too.
//! 3. No compaction was under way: rows that the index has forgotten wait to be deleted, and only reading all of them finds
//!    these again.
//! 4. The database may be another one under the same name (a received snapshot, a backup, the work of another program). In the same
//!    history the index is the same. Another history is told by the newest row up to R, and by samples: records
//!    that are alive at R, over the whole index.

use std::ops::ControlFlow;

use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};
use varve_backend::{Direction, Hint, KeyRange, View};

use crate::core::Core;
use crate::index::{IndexView, Indexed};
use crate::key_history::Entry;
use crate::record::Record;
use crate::revision::{Revision, RowKey};
use crate::rows::load;
use crate::schema::KEY;

mod decode;
pub(crate) mod keeper;
pub(crate) mod state;
#[cfg(test)]
mod tests;

use state::Moment;

const VERSION: u64 = 3;

/// Bytes after which a block is full.
const BLOCK_BYTES: usize = 64 << 10;
/// Records that tell whether a database is the one of the hint.
const SAMPLES: usize = 64;

/// The blocks of a hint. The store goes on meanwhile.
struct Blocks<'a, P> {
    core: &'a Core,
    moment: Moment,
    /// Called between blocks; the hint ends when it says no.
    goes_on: P,
    next: Next,
    keys: usize,
    /// Every so many keys one is a sample.
    step: usize,
    samples: Vec<Revision>,
}

enum Next {
    Head,
    KeysFrom(Vec<u8>),
    End,
    Nothing,
}

impl<'a, P: FnMut() -> bool> Blocks<'a, P> {
    fn new(core: &'a Core, moment: Moment, goes_on: P) -> Self {
        let keys = core.writer.lock().index.view().keys();
        Self {
            core,
            moment,
            goes_on,
            next: Next::Head,
            keys: 0,
            step: keys / SAMPLES + 1,
            samples: Vec::new(),
        }
    }

    /// The next block of keys from `from` on; none when there are no more.
    fn keys(&mut self, from: &[u8]) -> Option<Vec<u8>> {
        // A new view for each block: what an old one holds has to be copied by whoever writes.
        let index: IndexView = self.core.writer.lock().index.view();
        let mut block = Vec::with_capacity(BLOCK_BYTES + 1024);
        let (mut last, mut key) = (Vec::new(), Vec::new());
        self.next = Next::End;
        index.visit_histories(from, &mut |history| {
            let until = |entry: &Entry| entry.revision.main <= self.moment.revision;
            let count = history.entries.partition_point(until);
            let Some(newest) = history.entries[..count].last() else {
                return ControlFlow::Continue(());
            };
            history.key.copy_to(&mut key);
            let attached = self.core.lessor.lease_of(&key);
            let lease = attached.or_else(|| stored_lease(self.core, newest));
            let lease = lease.unwrap_or(0);
            // The weight may be that of a later write.
            let weight = if newest.is_tombstone() {
                0
            } else {
                history.weight.max(1)
            };
            put_key(&mut block, &last, &key);
            encode_varint(lease.cast_unsigned(), &mut block);
            encode_varint(u64::from(weight), &mut block);
            put_entries(&mut block, &history.entries[..count]);
            if weight > 0 && self.keys.is_multiple_of(self.step) {
                self.samples.push(newest.revision);
            }
            self.keys += 1;
            std::mem::swap(&mut last, &mut key);
            if block.len() < BLOCK_BYTES {
                return ControlFlow::Continue(());
            }
            // The smallest key behind this one.
            last.push(0);
            self.next = Next::KeysFrom(std::mem::take(&mut last));
            ControlFlow::Break(())
        });
        (!block.is_empty()).then_some(block)
    }

    /// The last block, if nothing happened meanwhile that makes the others worthless.
    fn end(&mut self) -> std::io::Result<Vec<u8>> {
        let writer = self.core.writer.lock();
        let seen = writer.revision;
        if (writer.compacted, writer.epoch) != (self.moment.compacted, self.moment.epoch) {
            return Err(std::io::Error::other(
                "the store was compacted while the index was being saved",
            ));
        }
        drop(writer);
        let commit = self.core.backend.force_commit();
        commit.map_err(std::io::Error::other)?;
        let view = self.core.backend.view();
        let newest = newest_row(&view, self.moment.revision);
        let (_, sum) = newest.ok_or_else(|| std::io::Error::other("the key bucket is empty"))?;
        let mut block = Vec::new();
        encode_varint(seen.cast_unsigned(), &mut block);
        encode_varint(u64::from(sum), &mut block);
        encode_varint(self.keys as u64, &mut block);
        encode_varint(self.samples.len() as u64, &mut block);
        for revision in &self.samples {
            let record = load(&view, *revision).map_err(std::io::Error::other)?;
            encode_varint(revision.main.cast_unsigned(), &mut block);
            encode_varint(revision.sub.cast_unsigned(), &mut block);
            encode_varint(u64::from(crc32c::crc32c(&record)), &mut block);
        }
        Ok(block)
    }
}

impl<P: FnMut() -> bool> Iterator for Blocks<'_, P> {
    type Item = std::io::Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        if !matches!(self.next, Next::Nothing) && !(self.goes_on)() {
            self.next = Next::Nothing;
            return Some(Err(std::io::ErrorKind::Interrupted.into()));
        }
        match std::mem::replace(&mut self.next, Next::Nothing) {
            Next::Head => {
                let mut head = Vec::new();
                encode_varint(VERSION, &mut head);
                encode_varint(self.moment.revision.cast_unsigned(), &mut head);
                encode_varint(
                    self.moment.compacted.wrapping_add(1).cast_unsigned(),
                    &mut head,
                );
                self.next = Next::KeysFrom(Vec::new());
                Some(Ok(head))
            }
            Next::KeysFrom(from) => match self.keys(&from) {
                Some(block) => Some(Ok(block)),
                None => {
                    self.next = Next::Nothing;
                    Some(self.end())
                }
            },
            Next::End => Some(self.end()),
            Next::Nothing => None,
        }
    }
}

/// The lease in the row of a put that may have one. The lessor does not know it if that lease no longer exists.
fn stored_lease(core: &Core, entry: &Entry) -> Option<i64> {
    let revision = entry.found().filter(|found| !found.unleased)?.revision;
    let row = load(&core.backend.view(), revision).ok()?;
    Some(Record::of_row(RowKey::put(revision), &row).ok()?.lease)
}

fn put_key(block: &mut Vec<u8>, last: &[u8], key: &[u8]) {
    let both = last.iter().zip(key);
    let shared = both.take_while(|(a, b)| a == b).count();
    encode_varint(shared as u64, block);
    encode_varint((key.len() - shared) as u64, block);
    block.extend_from_slice(&key[shared..]);
}

fn put_entries(block: &mut Vec<u8>, entries: &[Entry]) {
    encode_varint(entries.len() as u64, block);
    let mut before = 0;
    for entry in entries {
        let Revision { main, sub } = entry.revision;
        encode_varint(main.wrapping_sub(before).cast_unsigned(), block);
        encode_varint(sub.cast_unsigned(), block);
        match entry.found() {
            None => encode_varint(0, block),
            Some(found) => {
                encode_varint(found.version.wrapping_add(1).cast_unsigned(), block);
                encode_varint(main.wrapping_sub(found.created).cast_unsigned(), block);
            }
        }
        before = main;
    }
}

/// An index as a hint had it.
pub(crate) struct Hinted {
    /// With the revision of the hint as the newest one.
    pub indexed: Indexed,
    pub compacted: i64,
    /// Keys and their leases.
    pub leased: Vec<(Vec<u8>, i64)>,
}

/// The index up to the revision of a hint, if that holds for the store of `view`, whose newest accepted compaction is
/// `compacted`.
pub(crate) fn read(hint: Hint, view: &View, compacted: i64) -> Option<Hinted> {
    let mut blocks = hint.map(Result::ok);
    let head = blocks.next()??;
    let mut rest = &head[..];
    let [version, revision, finished] = [(); 3].map(|()| decode_varint(&mut rest).ok());
    let revision = revision?.cast_signed();
    if version != Some(VERSION) || compacted > revision {
        return None;
    }
    let (decoded, last) = decode::keys(blocks, revision)?;
    let index = decoded.loader.finish();
    is_of(view, &last, revision, index.view().keys() as u64)?;
    Some(Hinted {
        indexed: Indexed {
            index,
            newest: revision,
        },
        compacted: finished?.wrapping_sub(1).cast_signed(),
        leased: decoded.leased,
    })
}

/// The revision of the newest row up to one, and the checksum of that row.
fn newest_row(view: &View, until: i64) -> Option<(i64, u32)> {
    let behind = until.checked_add(1);
    let range = KeyRange {
        start: Bytes::new(),
        end: behind.map(|end| RowKey::put(Revision::new(end, 0)).encode()),
    };
    let mut rows = view.scan(KEY, &range, Direction::Backward).ok()?;
    let (key, record) = rows.next().ok()??;
    let sum = crc32c::crc32c_append(crc32c::crc32c(&key), &record);
    Some((RowKey::decode(&key).ok()?.revision.main, sum))
}

/// Whether the store of a view is the one of the hint of `revision` that ends with this block, and as new as all that was
/// looked at.
fn is_of(view: &View, mut end: &[u8], revision: i64, keys: u64) -> Option<()> {
    let mut number = || decode_varint(&mut end).ok();
    let (seen, sum) = (number()?.cast_signed(), number()?);
    let (counted, samples) = (number()?, number()?);
    let (newest, _) = newest_row(view, i64::MAX)?;
    let (_, found) = newest_row(view, revision)?;
    if newest < seen || u64::from(found) != sum || counted != keys {
        return None;
    }
    for _ in 0..samples {
        let revision = Revision::new(number()?.cast_signed(), number()?.cast_signed());
        let record = load(view, revision).ok()?;
        if number()? != u64::from(crc32c::crc32c(&record)) {
            return None;
        }
    }
    end.is_empty().then_some(())
}
