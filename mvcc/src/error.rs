//! What can go wrong, one type for the crate.

use std::path::PathBuf;

use bytes::Bytes;
use varve_backend::View;

use crate::engine_kind::EngineKind;

/// Shorthand for this crate's results.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Errors of the store. The texts of the request errors are etcd's.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The revision asked for is older than the last compaction.
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    /// The revision asked for has not happened yet.
    #[error("mvcc: required revision is a future revision")]
    FutureRevision,
    /// A pair needs a key.
    #[error("key is not provided")]
    EmptyKey,
    /// A pair is larger than any engine stores.
    #[error("key-value pair of {len} bytes exceeds the limit of {limit} bytes")]
    TooLarge {
        /// Bytes of key and value, and of the numbers stored with them.
        len: usize,
        /// The most there can be.
        limit: usize,
    },
    /// No such lease, or it has expired.
    #[error("requested lease not found")]
    LeaseNotFound,
    /// The lease id is in use.
    #[error("lease already exists")]
    LeaseExists,
    /// The time to live is above [`MAX_LEASE_TTL_SECONDS`](crate::MAX_LEASE_TTL_SECONDS).
    #[error("too large lease TTL")]
    LeaseTtlTooLarge,
    /// Only the leader's lessor keeps time.
    #[error("not a primary lessor")]
    NotPrimary,
    /// A key of the `key` bucket is not a revision.
    #[error("row {key:?} of bucket key: {what}")]
    BadRowKey {
        /// The stored key.
        key: Bytes,
        /// What was expected, and where.
        what: &'static str,
    },
    /// A stored message cannot be read.
    #[error("{message} at {row} of bucket {bucket}: byte {offset}: {what}")]
    BadRecord {
        /// Bucket of the row.
        bucket: &'static str,
        /// Row, in the bucket's own notation.
        row: String,
        /// Name of the message that was expected.
        message: &'static str,
        /// Offset of the first byte that does not fit.
        offset: usize,
        /// What does not fit.
        what: &'static str,
    },
    /// Bytes that were to be decoded are not the message they should be.
    #[error("{message}: byte {offset}: {what}")]
    BadMessage {
        /// Name of the message that was expected.
        message: &'static str,
        /// Offset of the first byte that does not fit.
        offset: usize,
        /// What does not fit.
        what: &'static str,
    },
    /// A number in the `meta` bucket cannot be read.
    #[error("{key} of bucket meta: expected {expected}, found {value:?}")]
    BadMeta {
        /// Name of the key.
        key: &'static str,
        /// What the value should be.
        expected: &'static str,
        /// What it is.
        value: Bytes,
    },
    /// The index names a revision whose row is not in the backend: the database is damaged.
    #[error("revision {revision} is in the index but not in the backend")]
    MissingRow {
        /// The revision.
        revision: crate::Revision,
    },
    /// A watcher ended because the store is damaged where it has to read.
    #[error("watcher canceled: the store is corrupt")]
    WatchFailed,
    /// The revision counter stands at its maximum.
    #[error("the store has reached the maximum revision")]
    RevisionsExhausted,
    /// The background thread could not be started.
    #[error("failed to start the background thread: {0}")]
    Thread(#[source] std::io::Error),
    /// The storage engine failed; it refuses all further writes until it is reopened.
    #[error(transparent)]
    Backend(#[from] varve_backend::Error),
    /// The [`Db`](crate::Db) was closed.
    #[error("the database is closed")]
    Closed,
    /// The calling thread holds a [`Transaction`](crate::Transaction), so another write would deadlock.
    #[error(
        "failed to start a write: this thread already has an open transaction; \
         write through it, or commit or drop it first"
    )]
    TransactionOpen,
    /// The database was opened with [`DbOptions::read_only`](crate::DbOptions::read_only).
    #[error("the database is read-only")]
    ReadOnly,
    /// A time to live is zero.
    #[error("failed to set the TTL: it must be greater than zero")]
    ZeroTtl,
    /// The database is open in this process or another one.
    #[error(
        "failed to open {}: the database is locked by another process, \
         or by a Db, snapshot or iterator in this one",
        path.display()
    )]
    #[non_exhaustive]
    Locked {
        /// The path that was opened.
        path: PathBuf,
    },
    /// The database was created with a different engine from the requested one.
    #[error(
        "failed to open {}: the database uses the {found} engine, but {requested} was requested",
        path.display()
    )]
    #[non_exhaustive]
    WrongEngine {
        /// The path that was opened.
        path: PathBuf,
        /// The engine of the existing database.
        found: EngineKind,
        /// The engine in the options.
        requested: EngineKind,
    },
    /// The path cannot be opened as a database.
    #[error("failed to open {}: {reason}", path.display())]
    #[non_exhaustive]
    Open {
        /// The path that was opened.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The options of a watcher are invalid.
    #[error("failed to create the watcher: {reason}")]
    #[non_exhaustive]
    InvalidWatch {
        /// The cause.
        reason: &'static str,
    },
}

impl Error {
    /// Whether stored bytes are damaged, as opposed to a request being wrong.
    pub fn is_corruption(&self) -> bool {
        match self {
            Self::Backend(error) => error.is_corruption(),
            other => other.is_damage(),
        }
    }

    /// Whether this is damage that only this crate can see: the backend's own is sound.
    fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::BadRowKey { .. }
                | Self::BadRecord { .. }
                | Self::BadMessage { .. }
                | Self::WatchFailed
                | Self::BadMeta { .. }
                | Self::MissingRow { .. }
        )
    }

    /// Passes an outcome on, and tells the backend of damage that it cannot see itself. With this, whoever
    /// finds the store damaged has made it fail ([`Store::failure`](crate::Store::failure)).
    pub(crate) fn heard<T>(view: &View, outcome: Result<T>) -> Result<T> {
        if let Err(error) = &outcome
            && error.is_damage()
        {
            view.report_damage(error);
        }
        outcome
    }
}
