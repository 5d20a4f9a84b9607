//! Pairs and events for those who look into them.
//!
//! The store hands out stored bytes. A server passes them on as they are; a program that wants to see a key or
//! a value decodes them with the types here. Decoding copies nothing: keys and values are slices of the
//! stored bytes.

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::record::{Record, event_parts};

#[cfg(test)]
mod tests;

/// One version of a key, with its value and metadata. Returned by
/// [`ReadView::get`](crate::store::ReadView::get) and [`RangeResult::pairs`](crate::store::RangeResult::pairs).
///
/// ```
/// # use std::sync::Arc;
/// # use varve_backend::MemoryEngine;
/// # use varve_mvcc::store::Store;
/// let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
/// let mut txn = store.write();
/// txn.put("color".into(), "red".into(), 0)?;
/// txn.end();
///
/// let pair = store.read().get("color")?.expect("it was just written");
/// assert_eq!((&pair.key[..], &pair.value[..]), (&b"color"[..], &b"red"[..]));
/// assert_eq!((pair.mod_revision, pair.version, pair.lease), (2, 1, 0));
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pair {
    /// The key.
    pub key: Bytes,
    /// The value, which is empty in a keys-only range.
    pub value: Bytes,
    /// Revision in which the key was created.
    pub create_revision: i64,
    /// Revision of this version.
    pub mod_revision: i64,
    /// Number of puts since the key was created, this one included.
    pub version: i64,
    /// Id of the lease that the key is attached to, 0 for none.
    pub lease: i64,
}

impl Pair {
    /// Decodes an `mvccpb.KeyValue`, such as one from
    /// [`RangeResult::kvs`](crate::store::RangeResult::kvs).
    ///
    /// # Errors
    /// [`Error::BadMessage`] if the encoding is invalid.
    pub fn decode(encoded: &Bytes) -> Result<Self> {
        let fields = Record::parse(encoded).map_err(|(offset, what)| Error::BadMessage {
            message: "mvccpb.KeyValue",
            offset,
            what,
        })?;
        Ok(Self {
            key: encoded.slice(fields.key),
            value: encoded.slice(fields.value),
            create_revision: fields.created,
            mod_revision: fields.modified,
            version: fields.version,
            lease: fields.lease,
        })
    }
}

/// A change that is delivered to a watcher; see [`WatchItem::events`](crate::store::WatchItem::events).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A key was created or updated.
    Put {
        /// The new version.
        pair: Pair,
        /// The previous version, if the watcher requested it and it is still stored.
        previous: Option<Pair>,
    },
    /// A key was deleted.
    Delete {
        /// The key.
        key: Bytes,
        /// Revision of the deletion.
        revision: i64,
        /// The deleted version, if the watcher requested it and it is still stored.
        previous: Option<Pair>,
    },
}

impl Event {
    /// Decodes an `mvccpb.Event`, such as one from [`WatchItem::Events`](crate::store::WatchItem::Events).
    ///
    /// # Errors
    /// [`Error::BadMessage`] if the encoding is invalid.
    pub fn decode(encoded: &Bytes) -> Result<Self> {
        let parts = event_parts(encoded).map_err(|(offset, what)| Error::BadMessage {
            message: "mvccpb.Event",
            offset,
            what,
        })?;
        let pair = Pair::decode(&encoded.slice(parts.kv))?;
        let previous = parts.previous.map(|at| Pair::decode(&encoded.slice(at)));
        let previous = previous.transpose()?;
        Ok(if parts.deleted {
            Self::Delete {
                key: pair.key,
                revision: pair.mod_revision,
                previous,
            }
        } else {
            Self::Put { pair, previous }
        })
    }

    /// The key that changed.
    pub fn key(&self) -> &Bytes {
        match self {
            Self::Put { pair, .. } => &pair.key,
            Self::Delete { key, .. } => key,
        }
    }

    /// The new value, or `None` for a deletion.
    pub fn value(&self) -> Option<&Bytes> {
        match self {
            Self::Put { pair, .. } => Some(&pair.value),
            Self::Delete { .. } => None,
        }
    }

    /// Revision of the change.
    pub fn revision(&self) -> i64 {
        match self {
            Self::Put { pair, .. } => pair.mod_revision,
            Self::Delete { revision, .. } => *revision,
        }
    }
}
