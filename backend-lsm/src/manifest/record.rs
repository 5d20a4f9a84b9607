//! The structure of the store as bytes.
//!
//! # Layout
//! The body of a `State` block, in order; a name or key is a varint length and its bytes:
//!
//! | field | |
//! |---|---|
//! | log from which commits are applied again | u64 |
//! | number of the next file | u64 |
//! | number of the next bucket | u32 |
//! | end of the newest log at a clean stop, its number, its commits | u64, u64, u32; zeros if there was none |
//! | files, each {number u64, length u64, kind u8} | u32 and these |
//! | buckets | u32 and these |
//!
//! The kind is 1 for a log and 0 for a sorted file. If that has a dictionary, it is 2, followed by the size of one copy (u32).
//! Buckets stand in the order of their names; their numbers differ, and are less than the next one.
//! A bucket is {number u32, name, greatest key, runs u32}, the growing one first; a run is {parts u32}; a part is
//! {file u64, offset u64 and bytes u32 of its index, pairs u32, bytes of keys and values u64, bytes of its blocks
//! u64, dead pairs u32, bytes of dead keys and values u64, first key, last key}.
#![deny(clippy::indexing_slicing, clippy::as_conversions)]
use bytes::Bytes;

use crate::content::index::Extent;
use crate::format::wire::{Reader, put_counted, put_u32, put_u64};

#[cfg(test)]
mod tests;

/// No store has had as many buckets or files: a greater number is damage, and the next one might not be there.
pub(crate) const MOST_BUCKETS: u32 = 1 << 31;
const MOST_FILES: u64 = 1 << 63;

/// Where the newest log ended at a clean stop: everything up to there is durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CleanEnd {
    pub(crate) end: u64,
    pub(crate) log: u64,
    pub(crate) commits: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct State {
    pub(crate) replay_from: u64,
    pub(crate) next_file: u64,
    pub(crate) next_bucket: u32,
    pub(crate) clean_end: CleanEnd,
    /// The logs before this one do not shrink with a dictionary. It is stored as the block's item count.
    pub(crate) untested_from: u32,
    pub(crate) files: Vec<FileState>,
    pub(crate) buckets: Vec<BucketState>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileState {
    pub(crate) number: u64,
    pub(crate) len: u64,
    pub(crate) is_log: bool,
    /// The size of each copy of its dictionary, or 0.
    pub(crate) dictionary_span: u32,
}

impl FileState {
    /// The length without the dictionaries, which are neither records nor dead space.
    pub(crate) fn data_len(&self) -> u64 {
        self.len.saturating_sub(2 * u64::from(self.dictionary_span))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BucketState {
    pub(crate) id: u32,
    pub(crate) name: Bytes,
    pub(crate) greatest: Bytes,
    pub(crate) runs: Vec<Vec<PartState>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartState {
    pub(crate) file: u64,
    pub(crate) extent: Extent,
    pub(crate) entries: u32,
    pub(crate) raw_bytes: u64,
    pub(crate) stored_bytes: u64,
    pub(crate) dead: u32,
    pub(crate) dead_bytes: u64,
    pub(crate) first: Bytes,
    pub(crate) last: Bytes,
}

fn put_len(out: &mut Vec<u8>, len: usize) {
    put_u32(
        out,
        u32::try_from(len).expect("every one has a file or a name"),
    );
}

impl State {
    pub(crate) fn has_dictionaries(&self) -> bool {
        self.files.iter().any(|file| file.dictionary_span > 0)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_u64(out, self.replay_from);
        put_u64(out, self.next_file);
        put_u32(out, self.next_bucket);
        put_u64(out, self.clean_end.end);
        put_u64(out, self.clean_end.log);
        put_u32(out, self.clean_end.commits);
        put_len(out, self.files.len());
        for file in &self.files {
            put_u64(out, file.number);
            put_u64(out, file.len);
            if file.dictionary_span > 0 {
                out.push(2);
                put_u32(out, file.dictionary_span);
            } else {
                out.push(u8::from(file.is_log));
            }
        }
        put_len(out, self.buckets.len());
        for bucket in &self.buckets {
            put_u32(out, bucket.id);
            put_counted(out, &bucket.name);
            put_counted(out, &bucket.greatest);
            put_len(out, bucket.runs.len());
            for run in &bucket.runs {
                put_len(out, run.len());
                for part in run {
                    part.encode(out);
                }
            }
        }
    }

    /// `None` if the bytes are none.
    pub(crate) fn decode(body: &[u8]) -> Option<Self> {
        let mut body = Reader::new(body);
        let mut state = Self {
            replay_from: body.u64()?,
            next_file: body.u64()?,
            next_bucket: body.u32()?,
            clean_end: CleanEnd {
                end: body.u64()?,
                log: body.u64()?,
                commits: body.u32()?,
            },
            ..Self::default()
        };
        if state.next_bucket > MOST_BUCKETS || state.next_file > MOST_FILES {
            return None;
        }
        for _ in 0..body.u32()? {
            let (number, len, kind) = (body.u64()?, body.u64()?, body.u8()?);
            state.files.push(FileState {
                number,
                len,
                is_log: kind == 1,
                dictionary_span: if kind == 2 { body.u32()? } else { 0 },
            });
        }
        for _ in 0..body.u32()? {
            let id = body.u32()?;
            let name = Bytes::copy_from_slice(body.counted()?);
            let mut others = state.buckets.iter();
            // With two of a number, changes would find the wrong one when they are applied again.
            if id >= state.next_bucket || others.any(|other| other.id == id || other.name >= name) {
                return None;
            }
            let mut bucket = BucketState {
                id,
                name,
                greatest: Bytes::copy_from_slice(body.counted()?),
                runs: Vec::new(),
            };
            for _ in 0..body.u32()? {
                let parts = body.u32()?;
                let run: Option<_> = (0..parts).map(|_| PartState::decode(&mut body)).collect();
                bucket.runs.push(run?);
            }
            state.buckets.push(bucket);
        }
        body.is_at_end().then_some(state)
    }
}

impl PartState {
    fn encode(&self, out: &mut Vec<u8>) {
        put_u64(out, self.file);
        put_u64(out, self.extent.offset);
        put_u32(out, self.extent.len);
        put_u32(out, self.entries);
        put_u64(out, self.raw_bytes);
        put_u64(out, self.stored_bytes);
        put_u32(out, self.dead);
        put_u64(out, self.dead_bytes);
        put_counted(out, &self.first);
        put_counted(out, &self.last);
    }

    fn decode(body: &mut Reader<'_>) -> Option<Self> {
        Some(Self {
            file: body.u64()?,
            extent: Extent {
                offset: body.u64()?,
                len: body.u32()?,
            },
            entries: body.u32()?,
            raw_bytes: body.u64()?,
            stored_bytes: body.u64()?,
            dead: body.u32()?,
            dead_bytes: body.u64()?,
            first: Bytes::copy_from_slice(body.counted()?),
            last: Bytes::copy_from_slice(body.counted()?),
        })
    }
}
