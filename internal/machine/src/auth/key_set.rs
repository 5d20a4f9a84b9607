//! A set of keys, kept as ranges that neither overlap nor touch.

use bytes::{BufMut, Bytes, BytesMut};

/// The end of a range that has none, in requests and permissions.
const OPEN_END: &[u8] = &[0];

/// The keys that a user may read, or write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KeySet {
    /// Sorted by their begin.
    ranges: Vec<KeyRange>,
    /// The permissions before they were merged.
    granted: Vec<KeyRange>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct KeyRange {
    begin: Bytes,
    /// The first key behind the range; `None` when there is none.
    end: Option<Bytes>,
}

impl KeyRange {
    /// A range as permissions have it: an empty end stands for the key alone.
    fn of(key: &Bytes, range_end: &Bytes) -> Self {
        let end = match range_end.as_ref() {
            [] => Some(after(key)),
            OPEN_END => None,
            _ => Some(range_end.clone()),
        };
        Self {
            begin: key.clone(),
            end,
        }
    }

    fn reaches(&self, key: &[u8]) -> bool {
        self.end.as_ref().is_none_or(|end| end.as_ref() >= key)
    }
}

/// The key that follows `key` directly.
fn after(key: &Bytes) -> Bytes {
    let mut next = BytesMut::with_capacity(key.len() + 1);
    next.put_slice(key);
    next.put_u8(0);
    next.freeze()
}

impl KeySet {
    /// The union of ranges, given by key and range end.
    pub(super) fn new<'a>(ranges: impl Iterator<Item = (&'a Bytes, &'a Bytes)>) -> Self {
        let mut sorted: Vec<KeyRange> = ranges.map(|(key, end)| KeyRange::of(key, end)).collect();
        sorted.sort_by(|a, b| a.begin.cmp(&b.begin));
        let mut ranges: Vec<KeyRange> = Vec::with_capacity(sorted.len());
        let granted = sorted.clone();
        for range in sorted {
            match ranges.last_mut() {
                Some(last) if last.reaches(&range.begin) => {
                    last.end = match (last.end.take(), range.end) {
                        (Some(a), Some(b)) => Some(a.max(b)),
                        _ => None,
                    };
                }
                _ => ranges.push(range),
            }
        }
        Self { ranges, granted }
    }

    /// Whether etcd may deny a reversed range whose key is permitted.
    ///
    /// Its interval tree skips the subtree of each permission that lies between `range_end` and `key`. Whether that
    /// hides the permission for `key` depends on the tree's shape.
    pub(super) fn is_ambiguous(&self, key: &[u8], range_end: &[u8]) -> bool {
        let is_between = |range: &KeyRange| {
            range.begin.as_ref() >= range_end && range.end.as_deref().is_some_and(|end| end <= key)
        };
        range_end > OPEN_END && range_end < key && self.granted.iter().any(is_between)
    }

    /// Whether all keys of a request are in the set: of one key when `range_end` is empty.
    pub(super) fn contains(&self, key: &[u8], range_end: &[u8]) -> bool {
        let behind = self.ranges.partition_point(|r| r.begin.as_ref() <= key);
        let Some(range) = behind.checked_sub(1).and_then(|at| self.ranges.get(at)) else {
            return false;
        };
        match (&range.end, range_end) {
            (None, _) => true,
            (Some(end), []) => end.as_ref() > key,
            (Some(_), OPEN_END) => false,
            // A range that ends before it begins holds no key. Its begin must be permitted all the same.
            (Some(end), wanted) => end.as_ref() > key && end.as_ref() >= wanted,
        }
    }
}

#[cfg(test)]
mod tests;
