//! Sorted pairs in the body of a block.
//!
//! Written by commits and rewrites, read by everything that looks for a key. A pair is found by its number without
//! a look at the others.
//!
//! # Layout
//! Per pair the offset of its beginning in the body (u32), then the pairs: length of the key (u16), key, value. A
//! value ends where the next pair begins.
//!
//! # Invariants
//! 1. Whatever the bytes are, every access ends, and is `None` where they contradict themselves.
use std::cmp::Ordering;
use std::ops::Range;

use varve_backend::MAX_KEY_LEN;

use crate::format::wire::{put_u16, put_u32, u16_at, u32_at};

#[cfg(test)]
mod tests;

/// Bytes that a pair takes beside key and value.
pub(crate) const OVERHEAD: usize = 6;

/// How many pairs, at least one, go into a block of `target` bytes.
pub(crate) fn fitting<K: AsRef<[u8]>, V: AsRef<[u8]>>(
    pairs: impl Iterator<Item = (K, V)>,
    target: usize,
) -> usize {
    let mut size = 0usize;
    let mut count = 0;
    for (key, value) in pairs {
        size = size.saturating_add(key.as_ref().len() + value.as_ref().len() + OVERHEAD);
        if count > 0 && size > target {
            break;
        }
        count += 1;
    }
    count
}

/// Appends the body of a block to `out`; returns the bytes of all keys and values.
pub(crate) fn put<K: AsRef<[u8]>, V: AsRef<[u8]>>(
    out: &mut Vec<u8>,
    pairs: impl ExactSizeIterator<Item = (K, V)> + Clone,
) -> u64 {
    let mut at = pairs.len() * 4;
    let table = at;
    for (key, value) in pairs.clone() {
        put_u32(
            out,
            u32::try_from(at).expect("a block holds one value of less than 2 GiB, or little"),
        );
        at += key.as_ref().len() + value.as_ref().len() + 2;
    }
    out.reserve(at - table);
    let count = pairs.len();
    for (key, value) in pairs {
        let (key, value) = (key.as_ref(), value.as_ref());
        put_u16(
            out,
            u16::try_from(key.len()).expect("keys have at most 32,768 bytes"),
        );
        out.extend_from_slice(key);
        out.extend_from_slice(value);
    }
    (at - table - 2 * count) as u64
}

/// The number of pairs in a body, whose first pair follows the table of offsets.
pub(crate) fn count(body: &[u8]) -> Option<u32> {
    Some(u32_at(body, 0)? / 4)
}

/// The body of a block whose pairs come one by one.
#[derive(Debug, Default)]
pub(crate) struct Gathered {
    starts: Vec<u32>,
    bytes: Vec<u8>,
}

impl Gathered {
    /// Whether a pair of `bytes` still fits into a block of `target` bytes; the first one always does.
    pub(crate) fn fits(&self, bytes: usize, target: usize) -> bool {
        let with = self.bytes.len() + 4 * self.starts.len() + bytes + OVERHEAD;
        self.starts.is_empty() || with <= target
    }

    pub(crate) fn push(&mut self, key: &[u8], value: &[u8]) {
        let start = u32::try_from(self.bytes.len());
        self.starts
            .push(start.expect("a block holds one value of less than 2 GiB, or little"));
        put_u16(
            &mut self.bytes,
            u16::try_from(key.len()).expect("keys have at most 32,768 bytes"),
        );
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
    }

    pub(crate) fn count(&self) -> u32 {
        u32::try_from(self.starts.len()).unwrap_or(u32::MAX)
    }

    /// Appends the body to `out` and begins anew.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) {
        let table = self.count() * 4;
        self.starts
            .drain(..)
            .for_each(|start| put_u32(out, table + start));
        out.append(&mut self.bytes);
    }
}

/// The pairs of a block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pairs<'a> {
    body: &'a [u8],
    count: usize,
}

/// One of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pair<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
    /// Where the value lies in the body.
    pub(crate) at: Range<usize>,
}

impl<'a> Pairs<'a> {
    pub(crate) fn new(body: &'a [u8], count: u32) -> Option<Self> {
        let count = usize::try_from(count).ok()?;
        let table = count.checked_mul(4)?;
        (count > 0 && table <= body.len()).then_some(Self { body, count })
    }

    pub(crate) const fn len(&self) -> usize {
        self.count
    }

    fn start(&self, index: usize) -> Option<usize> {
        usize::try_from(u32_at(self.body, index * 4)?).ok()
    }

    /// Length of the key that begins at `start`: no engine takes an empty one.
    fn key_len(&self, start: usize) -> Option<usize> {
        let len = usize::from(u16_at(self.body, start)?);
        (1..=MAX_KEY_LEN).contains(&len).then_some(len)
    }

    pub(crate) fn key(&self, index: usize) -> Option<&'a [u8]> {
        let start = self.start(index)?;
        let len = self.key_len(start)?;
        self.body.get(start + 2..start + 2 + len)
    }

    pub(crate) fn get(&self, index: usize) -> Option<Pair<'a>> {
        let start = self.start(index)?;
        let end = if index + 1 < self.count {
            self.start(index + 1)?
        } else {
            self.body.len()
        };
        let len = self.key_len(start)?;
        let value = start + 2 + len;
        Some(Pair {
            key: self.body.get(start + 2..value)?,
            value: self.body.get(value..end)?,
            at: value..end,
        })
    }

    /// Where the key stands, or would stand; the search begins at `guess`.
    pub(crate) fn search(&self, key: &[u8], guess: usize) -> Option<Result<usize, usize>> {
        let (mut low, mut high) = (0, self.count);
        let mut at = guess.min(self.count - 1);
        // Keys that are missing here and there put the guess off by a few places: look around it in steps
        // that double before halving what is left.
        let mut step = 1;
        while low < high {
            match self.key(at)?.cmp(key) {
                Ordering::Equal => return Some(Ok(at)),
                Ordering::Less => low = at + 1,
                Ordering::Greater => high = at,
            }
            let middle = low + (high - low) / 2;
            at = if low == at + 1 {
                (at + step).min(middle)
            } else {
                at.saturating_sub(step).max(middle)
            };
            step *= 2;
        }
        Some(Err(low))
    }
}
