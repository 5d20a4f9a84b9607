//! Random access to a batch's puts without unpacking its runs.
use std::sync::Arc;

use bytes::Bytes;

use crate::op::Op;
use crate::run::{Packed, Runs, partition_point};

/// Puts in ascending key order; see [`Batch::trailing_puts`](crate::Batch::trailing_puts). Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct Puts<'a> {
    /// Each part, with the number of puts up to its end.
    parts: Arc<[(Part<'a>, usize)]>,
    /// Leading puts that were dropped.
    skipped: usize,
}

#[derive(Debug)]
enum Part<'a> {
    Listed(&'a [(Bytes, Op)]),
    Packed(&'a Packed),
}

impl Part<'_> {
    fn len(&self) -> usize {
        match self {
            Self::Listed(ops) => ops.len(),
            Self::Packed(run) => run.len(),
        }
    }
}

impl<'a> Puts<'a> {
    /// Everything after the last run of deletes. `rest` has ascending puts outside the key ranges of the runs.
    pub(crate) fn new(mut rest: &'a [(Bytes, Op)], runs: &'a Runs<()>) -> Self {
        let mut parts = Vec::new();
        for run in runs.iter() {
            let before;
            (before, rest) = rest.split_at(rest.partition_point(|(key, _)| key[..] < *run.first()));
            if run.deletes {
                parts.clear();
            } else {
                parts.extend([Part::Listed(before), Part::Packed(run)]);
            }
        }
        parts.push(Part::Listed(rest));
        let mut end = 0;
        let parts = parts.into_iter().filter(|part| part.len() > 0).map(|part| {
            end += part.len();
            (part, end)
        });
        Self {
            parts: parts.collect(),
            skipped: 0,
        }
    }

    /// The number of puts.
    pub fn len(&self) -> usize {
        self.parts.last().map_or(0, |(_, end)| *end) - self.skipped
    }

    /// Whether there are no puts.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The key and value of a put.
    ///
    /// # Panics
    /// If `index` is not below [`len`](Self::len).
    pub fn get(&self, index: usize) -> (&'a [u8], &'a [u8]) {
        let index = index + self.skipped;
        let (part, end) = &self.parts[self.parts.partition_point(|(_, end)| *end <= index)];
        let index = index - (end - part.len());
        let (key, value) = match *part {
            Part::Listed(ops) => (&ops[index].0[..], ops[index].1.value()),
            Part::Packed(run) => run.row(index),
        };
        (key, value.expect("every part consists of puts"))
    }

    /// The puts whose keys are greater than `key`.
    #[must_use]
    pub fn after(mut self, key: &[u8]) -> Self {
        self.skipped += partition_point(self.len(), |index| self.get(index).0 <= key);
        self
    }

    /// The keys and values in order.
    pub fn iter(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        (0..self.len()).map(|index| self.get(index))
    }
}
