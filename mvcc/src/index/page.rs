//! References to the contents of the index file (`docs/formats/index.md`).
//!
//! Each reference has the checksum of its target. A root record therefore determines the whole tree, and a lost, stale
//! or misplaced write cannot pass for a node.

use super::span::Span;
use crate::varint::{self, Input};

/// Space is allocated in multiples of this.
pub(super) const UNIT: u64 = 128;

/// More levels than a tree of half-full nodes can have on any disk.
pub(super) const MAX_DEPTH: usize = 24;

/// Bounds each decoded offset, count and generation, so that sums of them cannot overflow.
const MAX_NUMBER: u64 = 1 << 48;

/// A range of the file, and the checksum of its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Extent {
    /// In units.
    pub start: u64,
    /// In bytes.
    pub len: u32,
    pub checksum: u32,
}

impl Extent {
    pub(super) fn units(self) -> std::ops::Range<u64> {
        self.start..self.start + u64::from(self.len).div_ceil(UNIT)
    }

    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        varint::put(out, self.start);
        varint::put(out, u64::from(self.len));
        out.extend_from_slice(&self.checksum.to_le_bytes());
    }

    pub(crate) fn decode(input: &mut Input<'_>) -> Option<Self> {
        Some(Self {
            start: bounded(input)?,
            len: input.fitting()?,
            checksum: u32::from_le_bytes(input.array()?),
        })
    }
}

pub(crate) fn bounded(input: &mut Input<'_>) -> Option<u64> {
    input.number().filter(|number| *number < MAX_NUMBER)
}

/// Number of entries in a subtree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    /// All entries.
    pub keys: usize,
    /// Entries that are live.
    pub live: usize,
}

/// A node in the file, and the summary of its subtree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Page {
    pub extent: Extent,
    /// The generation of the flush that wrote it.
    pub birth: u64,
    /// 0 for a leaf.
    pub height: u8,
    pub counts: Counts,
    pub weight: u64,
    pub span: Span,
}

impl Page {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.extent.encode(out);
        varint::put(out, self.birth);
        out.push(self.height);
        varint::put_len(out, self.counts.keys);
        varint::put_len(out, self.counts.live);
        varint::put(out, self.weight);
        let span = self.span;
        let due = if span.due == Span::NEVER {
            -1
        } else {
            span.due
        };
        let (versions, revisions) = (
            [span.min_version, span.max_version],
            [span.oldest, span.flipped, span.written, due],
        );
        for number in revisions.into_iter().chain(versions) {
            varint::put_signed(out, number);
        }
    }

    pub(crate) fn decode(input: &mut Input<'_>) -> Option<Self> {
        let page = Self {
            extent: Extent::decode(input)?,
            birth: bounded(input)?,
            height: input.fitting()?,
            counts: Counts {
                keys: bounded(input)?.try_into().ok()?,
                live: input.fitting()?,
            },
            weight: input.number().filter(|weight| *weight < MAX_NUMBER << 8)?,
            span: Span {
                oldest: input.signed()?,
                flipped: input.signed()?,
                written: input.signed()?,
                due: Some(input.signed()?)
                    .filter(|due| *due >= 0)
                    .unwrap_or(Span::NEVER),
                min_version: input.signed()?,
                max_version: input.signed()?,
            },
        };
        let is_valid =
            usize::from(page.height) < MAX_DEPTH - 1 && page.counts.live <= page.counts.keys;
        is_valid.then_some(page)
    }
}
