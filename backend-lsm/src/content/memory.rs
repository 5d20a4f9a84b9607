//! Pairs that are kept in memory: what was overwritten, came out of order, or belongs to a small bucket.
//!
//! Commits add their operations as a sorted row; rows of like size become one, as the digits of a counter do. So a
//! commit costs little and a reader looks into few rows. Snapshots share the rows.
//!
//! # Invariants
//! 1. Of a key in several rows the newest one counts.
//! 2. The first `frozen` rows are being written to a file and stay as they are.
use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use varve_backend::{Direction, KeyRange};

use crate::format::cells::head;

#[cfg(test)]
mod tests;

/// What a pair takes in memory beside its bytes, about.
const OVERHEAD: usize = 96;

/// A key with its value, or without if it was deleted.
pub(crate) type Change = (Bytes, Option<Bytes>);

/// Sorted changes.
#[derive(Debug, Default)]
pub(crate) struct Row {
    pub(crate) changes: Vec<Change>,
    /// The first eight bytes of each key, which decide most comparisons without a cache miss.
    heads: Vec<u64>,
    bytes: usize,
}

impl Row {
    fn new(changes: Vec<Change>) -> Self {
        let heads = changes.iter().map(|(key, _)| head(key, 0)).collect();
        let bytes = changes.iter().map(Self::cost).sum();
        Self {
            changes,
            heads,
            bytes,
        }
    }

    fn cost((key, value): &Change) -> usize {
        OVERHEAD + key.len() + value.as_ref().map_or(0, Bytes::len)
    }

    fn get(&self, key: &[u8]) -> Option<&Option<Bytes>> {
        let wanted = head(key, 0);
        let start = self.heads.partition_point(|head| *head < wanted);
        if self.heads.get(start) != Some(&wanted) {
            return None;
        }
        let len = self.heads[start..].partition_point(|head| *head == wanted);
        let equal = &self.changes[start..start + len];
        let at = equal.binary_search_by(|(k, _)| k[..].cmp(key)).ok()?;
        Some(&equal[at].1)
    }

    /// Both as one; of a key in both the newer change stays, and deletions only if something older lies below.
    fn merged(older: &Self, newer: &Self, keep_deletions: bool) -> Self {
        let capacity = older.changes.len() + newer.changes.len();
        let mut out = Self {
            changes: Vec::with_capacity(capacity),
            heads: Vec::with_capacity(capacity),
            bytes: 0,
        };
        let mut a = older.heads.iter().zip(&older.changes).peekable();
        let mut b = newer.heads.iter().zip(&newer.changes).peekable();
        loop {
            let next = match (a.peek(), b.peek()) {
                (Some(old), Some(new)) => match (old.0, &old.1.0).cmp(&(new.0, &new.1.0)) {
                    Ordering::Less => a.next(),
                    Ordering::Greater => b.next(),
                    Ordering::Equal => {
                        a.next();
                        b.next()
                    }
                },
                (Some(_), None) => a.next(),
                _ => b.next(),
            };
            match next {
                Some((head, change)) if change.1.is_some() || keep_deletions => {
                    out.heads.push(*head);
                    out.bytes += Self::cost(change);
                    out.changes.push(change.clone());
                }
                Some(_) => {}
                None => return out,
            }
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Memory {
    /// The oldest first.
    rows: Vec<Arc<Row>>,
    frozen: usize,
}

impl Memory {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The number of changes, and the size of their keys and values. Both include outdated ones.
    pub(crate) fn size_bound(&self) -> (u64, u64) {
        let count: usize = self.rows.iter().map(|row| row.changes.len()).sum();
        (count as u64, (self.bytes() - count * OVERHEAD) as u64)
    }

    /// Memory that is taken, what is outdated included.
    pub(crate) fn bytes(&self) -> usize {
        self.rows.iter().map(|row| row.bytes).sum()
    }

    /// What is known of a key: `Some(None)` if it was deleted.
    pub(crate) fn get(&self, key: &[u8]) -> Option<&Option<Bytes>> {
        self.rows.iter().rev().find_map(|row| row.get(key))
    }

    /// Adds changes with ascending keys.
    pub(crate) fn add(&mut self, changes: Vec<Change>) {
        if changes.is_empty() {
            return;
        }
        let mut row = Row::new(changes);
        while self.rows.len() > self.frozen
            && let Some(last) = self.rows.last()
            && last.changes.len() <= 2 * row.changes.len()
        {
            row = Row::merged(last, &row, self.rows.len() > 1);
            self.rows.pop();
        }
        if self.rows.is_empty() && row.changes.iter().any(|(_, value)| value.is_none()) {
            row.changes.retain(|(_, value)| value.is_some());
            row = Row::new(row.changes);
        }
        if !row.changes.is_empty() {
            self.rows.push(Arc::new(row));
        }
    }

    /// From now on the rows that are there stay as they are.
    pub(crate) fn freeze(&mut self) {
        self.frozen = self.rows.len();
    }

    pub(crate) fn thaw(&mut self) {
        self.frozen = 0;
    }

    /// The first `frozen` rows of `written` are in a file now. Returns whether they were here.
    pub(crate) fn forget(&mut self, written: &Self) -> bool {
        let count = written.rows.len();
        let same = count <= self.rows.len()
            && written
                .rows
                .iter()
                .zip(&self.rows)
                .all(|(a, b)| Arc::ptr_eq(a, b));
        if same {
            self.rows.drain(..count);
            self.frozen = self.frozen.saturating_sub(count);
        }
        same
    }

    /// All changes, also outdated ones.
    pub(crate) fn changes(&self) -> impl Iterator<Item = &Change> {
        self.rows.iter().flat_map(|row| &row.changes)
    }

    /// The pairs that are there, in order.
    pub(crate) fn pairs<'a>(&'a self, range: &KeyRange, direction: Direction) -> MemoryCursor<'a> {
        let rows = self.rows.iter().rev().map(|row| {
            let start = row.changes.partition_point(|(key, _)| *key < range.start);
            let end = match &range.end {
                Some(end) => row.changes.partition_point(|(key, _)| key < end),
                None => row.changes.len(),
            };
            row.changes.get(start..end).unwrap_or_default()
        });
        let mut cursor = MemoryCursor {
            rows: rows.filter(|row| !row.is_empty()).collect(),
            direction,
            current: None,
        };
        cursor.advance();
        cursor
    }
}

/// The pairs of all rows as one.
#[derive(Debug)]
pub(crate) struct MemoryCursor<'a> {
    /// What is left of each row, the newest first.
    rows: Vec<&'a [Change]>,
    direction: Direction,
    current: Option<(&'a Bytes, &'a Bytes)>,
}

impl<'a> MemoryCursor<'a> {
    pub(crate) const fn current(&self) -> Option<(&'a Bytes, &'a Bytes)> {
        self.current
    }

    pub(crate) fn advance(&mut self) {
        loop {
            let Some((key, value)) = self.take_next() else {
                self.current = None;
                return;
            };
            if let Some(value) = value {
                self.current = Some((key, value));
                return;
            }
        }
    }

    /// The next change of all rows; older ones of the same key are passed over.
    fn take_next(&mut self) -> Option<&'a Change> {
        let is_forward = self.direction == Direction::Forward;
        let end_of = |row: &&'a [Change]| if is_forward { row.first() } else { row.last() };
        let mut next: Option<&'a Change> = None;
        for change in self.rows.iter().filter_map(end_of) {
            let is_nearer = next.is_none_or(|(key, _)| {
                if is_forward {
                    change.0 < *key
                } else {
                    change.0 > *key
                }
            });
            if is_nearer {
                next = Some(change);
            }
        }
        let (key, _) = next?;
        for row in &mut self.rows {
            if end_of(row).is_some_and(|(k, _)| k == key) {
                let rest = if is_forward {
                    row.get(1..)
                } else {
                    row.split_last().map(|(_, rest)| rest)
                };
                *row = rest.unwrap_or_default();
            }
        }
        next
    }
}
