//! What is watched, why that is refused, and what a watcher is told.

use std::fmt;

use bytes::Bytes;

use crate::pair::Event;
use crate::range::prefix_range;

/// A watcher's key range, start revision and filters.
///
/// ```
/// # use std::sync::Arc;
/// # use varve_backend::MemoryEngine;
/// # use varve_mvcc::store::Store;
/// use varve_mvcc::WatchOptions;
/// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
/// # let stream = store.watch_stream(Arc::new(|| {}));
///
/// stream.watch(WatchOptions::key("color"))?;                   // one key, from now on
/// stream.watch(WatchOptions::prefix("/config/").since(2))?;    // a prefix, including history
/// stream.watch(WatchOptions { prev_kv: true, ..WatchOptions::prefix("") })?; // everything
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct WatchOptions {
    /// The watcher's ID on the stream, or `None` to assign one automatically.
    pub id: Option<i64>,
    /// First key.
    pub key: Bytes,
    /// The exclusive end of the range. Empty selects only `key`, and `b"\0"` selects all keys from
    /// `key` on.
    pub end: Bytes,
    /// The first revision to deliver, or 0 to start after the current revision.
    pub start_revision: i64,
    /// Omit put events.
    pub no_put: bool,
    /// Omit delete events.
    pub no_delete: bool,
    /// Include the key's previous version in each event, if it is still stored.
    pub prev_kv: bool,
}

impl WatchOptions {
    /// Watches one key, from now on.
    pub fn key(key: impl Into<Bytes>) -> Self {
        Self {
            key: key.into(),
            ..Self::default()
        }
    }

    /// Watches future changes to keys that start with `prefix`. An empty prefix matches every key.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let (key, end) = prefix_range(prefix.into());
        Self {
            key,
            end,
            ..Self::default()
        }
    }

    /// Starts the watch at `revision`, inclusive.
    #[must_use]
    pub fn since(mut self, revision: i64) -> Self {
        self.start_revision = revision;
        self
    }
}

/// An error from creating a watcher. The messages match etcd's cancel reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchError {
    /// The range cannot contain a key.
    EmptyRange,
    /// The id is in use on this stream.
    DuplicateId,
    /// The start revision is negative.
    NegativeRevision,
    /// The store was closed or dropped.
    Closed,
}

impl fmt::Display for WatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::EmptyRange => f.write_str("mvcc: watcher range is empty"),
            Self::DuplicateId => {
                f.write_str("mvcc: duplicate watch ID provided on the WatchStream")
            }
            Self::NegativeRevision => {
                f.write_str("etcdserver: mvcc: required revision has been compacted")
            }
            Self::Closed => f.write_str("mvcc: store is closed"),
        }
    }
}

impl std::error::Error for WatchError {}

/// A notification from a watch stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchItem {
    /// A batch of events for one watcher.
    Events {
        /// The watcher's id.
        id: i64,
        /// The revision for the response header. The watcher has received all events up to it.
        revision: i64,
        /// Encoded `mvccpb.Event` messages.
        events: Vec<Bytes>,
    },
    /// The watcher was canceled because it needs a compacted revision.
    Compacted {
        /// The watcher's id.
        id: i64,
        /// The compaction revision.
        compact_revision: i64,
    },
    /// The watcher was canceled because the history that it needs is corrupt. The store has failed;
    /// see [`Store::failure`](crate::store::Store::failure).
    Failed {
        /// The watcher's id.
        id: i64,
    },
    /// A progress notification.
    Progress {
        /// The watcher's ID, or [`ALL_WATCHERS`].
        id: i64,
        /// The revision up to which all events have been delivered.
        revision: i64,
    },
}

impl WatchItem {
    /// Decodes this item's events. A progress notification has none.
    ///
    /// # Errors
    /// [`Error::Compacted`](crate::Error::Compacted) for [`Compacted`](Self::Compacted): the
    /// watcher missed changes and was canceled. [`Error::WatchFailed`](crate::Error::WatchFailed)
    /// for [`Failed`](Self::Failed), and [`Error::BadMessage`](crate::Error::BadMessage) for
    /// corrupt data.
    pub fn events(&self) -> crate::Result<Vec<Event>> {
        match self {
            Self::Events { events, .. } => events.iter().map(Event::decode).collect(),
            Self::Compacted { .. } => Err(crate::Error::Compacted),
            Self::Failed { .. } => Err(crate::Error::WatchFailed),
            Self::Progress { .. } => Ok(Vec::new()),
        }
    }
}

/// The ID in a progress notification that applies to all of a stream's watchers.
pub const ALL_WATCHERS: i64 = -1;
