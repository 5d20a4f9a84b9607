//! What a range asks for and what it answers: filters, order, limit, count.
//!
//! The rules are those of etcd's Range (features RA1-RA10), its one oddity included: a sort by
//! something other than the key with order "none" sorts only the rows that the limit let through.
//! `query` evaluates the request.

use bytes::Bytes;

use crate::error::Result;
use crate::index::Bounds;
use crate::pair::Pair;
use crate::revision::Revision;

#[cfg(test)]
mod tests;

/// A range request. The default selects only the empty key, at the current revision.
///
/// ```
/// # use std::sync::Arc;
/// # use varve_backend::MemoryEngine;
/// # use varve_mvcc::store::Store;
/// use varve_mvcc::store::{RangeOptions, SortOrder};
/// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
/// # for key in ["/a/1", "/a/2", "/a/3", "/b"] {
/// #     let mut txn = store.write();
/// #     txn.put(key.into(), "".into(), 0)?;
/// #     txn.end();
/// # }
///
/// let newest = RangeOptions { sort: SortOrder::Descend, limit: 2, ..RangeOptions::prefix("/a/") };
/// let found = store.read().range(&newest)?;
/// let keys: Vec<_> = found.pairs()?.into_iter().map(|pair| pair.key).collect();
/// assert_eq!(keys, ["/a/3", "/a/2"]);
/// assert_eq!((found.count, found.more), (3, true));
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct RangeOptions {
    /// First key.
    pub key: Bytes,
    /// The exclusive end of the range. Empty selects only `key`, and `b"\0"` selects all keys from
    /// `key` on.
    pub end: Bytes,
    /// Revision to read at; 0 or less for the current one.
    pub revision: i64,
    /// The maximum number of keys to return; 0 or less for no limit.
    pub limit: i64,
    /// Return only the count.
    pub count_only: bool,
    /// Do not count keys beyond the limit, which speeds up pagination. `count` is then the number
    /// of keys found, and `more` is still accurate.
    pub skip_count: bool,
    /// Omit values.
    pub keys_only: bool,
    /// Order of the result.
    pub sort: SortOrder,
    /// The field to sort by.
    pub target: SortTarget,
    /// Drop keys last modified before this revision; 0 for none.
    pub min_mod_revision: i64,
    /// Drop keys last modified after this revision; 0 for none.
    pub max_mod_revision: i64,
    /// Drop keys created before this revision; 0 for none.
    pub min_create_revision: i64,
    /// Drop keys created after this revision; 0 for none.
    pub max_create_revision: i64,
}

impl RangeOptions {
    /// Selects one key at the current revision.
    pub fn key(key: impl Into<Bytes>) -> Self {
        Self {
            key: key.into(),
            ..Self::default()
        }
    }

    /// Selects all keys that start with `prefix`. An empty prefix selects every key, as in etcd's
    /// clients.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let (key, end) = prefix_range(prefix.into());
        Self {
            key,
            end,
            ..Self::default()
        }
    }

    /// The same range at `revision`.
    #[must_use]
    pub fn at(mut self, revision: i64) -> Self {
        self.revision = revision;
        self
    }
}

/// The first key past all keys that begin with `prefix`, in the notation of [`RangeOptions::end`].
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if let Some(next) = last.checked_add(1) {
            end.push(next);
            return end.into();
        }
    }
    Bytes::from_static(b"\0")
}

/// First key and end of all keys that begin with `prefix`.
pub(crate) fn prefix_range(prefix: Bytes) -> (Bytes, Bytes) {
    let end = prefix_end(&prefix);
    if prefix.is_empty() {
        return (Bytes::from_static(b"\0"), end);
    }
    (prefix, end)
}

/// Order of a range's result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortOrder {
    /// By key, ascending; by another target as [`Ascend`](Self::Ascend), after the limit.
    #[default]
    None,
    /// Smallest first.
    Ascend,
    /// Largest first.
    Descend,
}

/// The field by which a range's result is sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortTarget {
    /// The key.
    #[default]
    Key,
    /// Number of puts since creation.
    Version,
    /// Revision of creation.
    Create,
    /// Revision of the last put.
    Mod,
    /// The value.
    Value,
}

/// The result of a range request. The key-value pairs stay encoded, so a server can forward them.
/// [`pairs`](Self::pairs) decodes them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeResult {
    /// Encoded `mvccpb.KeyValue` messages, as stored.
    pub kvs: Vec<Bytes>,
    /// The number of keys in the range at the requested revision, ignoring the limit and filters.
    pub count: i64,
    /// Whether the limit truncated the result.
    pub more: bool,
    /// The store's current revision, regardless of the requested one.
    pub revision: i64,
}

impl RangeResult {
    /// Decodes the key-value pairs in order. Keys and values are slices of [`kvs`](Self::kvs).
    ///
    /// # Errors
    /// [`Error::BadMessage`](crate::Error::BadMessage) if the stored data is corrupt.
    pub fn pairs(&self) -> Result<Vec<Pair>> {
        self.kvs.iter().map(Pair::decode).collect()
    }
}

/// The rows that match a range request; see [`ReadView::locate`](crate::store::ReadView::locate).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Located {
    /// Rows to load, in the order of the result.
    pub revisions: Vec<Revision>,
    /// As in [`RangeResult`].
    pub count: i64,
    /// As in [`RangeResult`].
    pub more: bool,
    /// As in [`RangeResult`].
    pub revision: i64,
}

/// The keys a request names.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Keys<'a> {
    One(&'a [u8]),
    Range(Bounds<'a>),
}

impl<'a> Keys<'a> {
    pub(crate) fn of(key: &'a [u8], end: &'a [u8]) -> Self {
        match end {
            [] => Self::One(key),
            [0] => Self::Range(Bounds {
                start: key,
                end: None,
            }),
            end => Self::Range(Bounds {
                start: key,
                end: Some(end),
            }),
        }
    }
}

impl RangeOptions {
    /// Whether the limit applies only after everything was filtered and sorted.
    pub(crate) fn looks_at_all(&self) -> bool {
        self.sort != SortOrder::None || self.is_filtered()
    }

    /// Whether the result is in key order.
    pub fn is_by_key(&self) -> bool {
        self.sort != SortOrder::Descend && self.target == SortTarget::Key
    }

    /// Whether a revision filter is set.
    pub fn is_filtered(&self) -> bool {
        self.min_mod_revision != 0
            || self.max_mod_revision != 0
            || self.min_create_revision != 0
            || self.max_create_revision != 0
    }
}
