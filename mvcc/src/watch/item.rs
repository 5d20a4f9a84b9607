//! What is watched, why that is refused, and what a watcher is told.

use std::fmt;

use bytes::Bytes;

use crate::pair::Event;
use crate::range::prefix_range;

/// What to watch.
///
/// ```
/// # use std::sync::Arc;
/// # use varve_backend::MemoryEngine;
/// # use varve_mvcc::Store;
/// use varve_mvcc::WatchOptions;
/// # let store = Store::open_engine(Arc::new(MemoryEngine::new()))?;
/// # let stream = store.watch_stream(Arc::new(|| {}));
///
/// stream.watch(WatchOptions::key("color"))?;                   // one key, from now on
/// stream.watch(WatchOptions::prefix("/config/").since(2))?;    // many, with what happened before
/// stream.watch(WatchOptions { prev_kv: true, ..WatchOptions::prefix("") })?; // everything
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct WatchOptions {
    /// Id on the stream; `None` lets the stream choose.
    pub id: Option<i64>,
    /// First key.
    pub key: Bytes,
    /// Empty for the single key, `b"\0"` for all keys from `key` on, else the first key past the range.
    pub end: Bytes,
    /// First revision of interest; 0 for whatever comes after now.
    pub start_revision: i64,
    /// Leave puts out.
    pub no_put: bool,
    /// Leave deletions out.
    pub no_delete: bool,
    /// Add to each event the pair as it was before, where it still exists.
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

    /// Watches all keys that begin with `prefix`, from now on; every key for an empty one.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let (key, end) = prefix_range(prefix.into());
        Self {
            key,
            end,
            ..Self::default()
        }
    }

    /// The same, with everything that changed at `revision` and after it.
    #[must_use]
    pub fn since(mut self, revision: i64) -> Self {
        self.start_revision = revision;
        self
    }
}

/// Why a watcher was not created. The texts are the reasons etcd gives.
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

/// One thing to tell a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchItem {
    /// Something changed.
    Events {
        /// The watcher's id.
        id: i64,
        /// For the response's header: all events of the watcher up to here have been given out.
        revision: i64,
        /// Encoded `mvccpb.Event` messages.
        events: Vec<Bytes>,
    },
    /// The watcher needed a revision that is compacted away; it is gone.
    Compacted {
        /// The watcher's id.
        id: i64,
        /// The newest compaction.
        compact_revision: i64,
    },
    /// The store is damaged where the watcher has to read; it is gone, and the store has failed
    /// ([`Store::failure`](crate::Store::failure)).
    Failed {
        /// The watcher's id.
        id: i64,
    },
    /// Everything up to a revision has been given out.
    Progress {
        /// The watcher's id, -1 for all of the stream.
        id: i64,
        /// That revision.
        revision: i64,
    },
}

impl WatchItem {
    /// The changes in this item, decoded; none in a progress item.
    ///
    /// # Errors
    /// [`Error::Compacted`](crate::Error::Compacted) for [`Compacted`](Self::Compacted): the watcher has
    /// missed changes and is gone. [`Error::WatchFailed`](crate::Error::WatchFailed) for
    /// [`Failed`](Self::Failed), [`Error::BadMessage`](crate::Error::BadMessage) for damaged bytes.
    pub fn events(&self) -> crate::Result<Vec<Event>> {
        match self {
            Self::Events { events, .. } => events.iter().map(Event::decode).collect(),
            Self::Compacted { .. } => Err(crate::Error::Compacted),
            Self::Failed { .. } => Err(crate::Error::WatchFailed),
            Self::Progress { .. } => Ok(Vec::new()),
        }
    }
}

/// Id of a progress item that speaks for all watchers of a stream.
pub const ALL_WATCHERS: i64 = -1;
