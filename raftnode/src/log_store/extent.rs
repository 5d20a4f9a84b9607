//! How many bytes of WAL the entries after an index take, from a sample of indexes.
use std::collections::VecDeque;

use varve_proto::raftpb::Entry;

/// The most that the WAL adds to an entry's data: its other fields, the framing and a hard state record.
const RECORD_OVERHEAD: u64 = 128;
/// A limit is divided into this many steps between samples.
const STEPS: u64 = 256;
const MAX_STEP_BYTES: u64 = 1 << 20;

/// An upper bound of the bytes that `entry` takes in the WAL.
pub(crate) fn wal_bytes(entry: &Entry) -> u64 {
    entry.data.as_ref().map_or(0, |data| data.len() as u64) + RECORD_OVERHEAD
}

/// The total when the log ended at `index`.
#[derive(Clone, Copy, Debug)]
struct Sample {
    index: u64,
    total: u64,
}

/// Overwritten entries and those before a received snapshot still count, because they stay in their segments.
#[derive(Debug)]
pub(super) struct Extent {
    /// Ascending. The first one is at or before the last released index.
    samples: VecDeque<Sample>,
    total: u64,
    next_sample_at: u64,
    step: u64,
}

impl Default for Extent {
    fn default() -> Self {
        Self {
            samples: VecDeque::new(),
            total: 0,
            next_sample_at: 0,
            step: MAX_STEP_BYTES,
        }
    }
}

impl Extent {
    /// Samples often enough to enforce `limit` from here on. The log ends at `last`.
    pub(super) fn resolve(&mut self, limit: u64, last: u64) {
        self.step = (limit / STEPS).min(MAX_STEP_BYTES);
        self.end_at(last);
    }

    pub(super) fn add(&mut self, entry: &Entry) {
        self.total += wal_bytes(entry);
        if self.total >= self.next_sample_at {
            self.end_at(entry.index);
        }
    }

    /// The log now ends at `index`, which is lower than before if entries were replaced.
    pub(super) fn end_at(&mut self, index: u64) {
        let replaced = self.samples.iter_mut().rev();
        for sample in replaced.take_while(|sample| sample.index > index) {
            sample.index = index;
        }
        let total = self.total;
        self.samples.push_back(Sample { index, total });
        self.next_sample_at = total + self.step;
    }

    pub(super) fn release_to(&mut self, index: u64) {
        while self.samples.get(1).is_some_and(|next| next.index <= index) {
            self.samples.pop_front();
        }
    }

    /// The bytes after `index`, which can be too high by one step.
    pub(super) fn bytes_after(&self, index: u64) -> u64 {
        let at = self.samples.partition_point(|sample| sample.index <= index);
        let sample = self.samples.get(at.saturating_sub(1));
        sample.map_or(0, |sample| self.total - sample.total)
    }

    /// The index up to which the log must be released to leave at most `limit` bytes, or 0.
    pub(super) fn excess_index(&self, limit: u64) -> u64 {
        let is_too_old = |sample: &Sample| self.total - sample.total > limit;
        match self.samples.partition_point(is_too_old) {
            0 => 0,
            at => self.samples[at.min(self.samples.len() - 1)].index,
        }
    }
}
