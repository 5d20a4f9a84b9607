//! What can go wrong, one type for the crate.

use std::fmt;
use std::path::PathBuf;

use bytes::Bytes;
use varve_backend::View;

use crate::engine_kind::EngineKind;

/// Shorthand for this crate's results.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error from the database. Request errors have the same messages as in etcd.
#[derive(Debug)]
#[non_exhaustive]
pub enum Error {
    /// The requested revision has been compacted.
    Compacted,
    /// The requested revision is newer than the current one.
    FutureRevision,
    /// The key is empty.
    EmptyKey,
    /// A key-value pair exceeds the engines' size limit.
    TooLarge {
        /// The size of the key, value and metadata in bytes.
        len: usize,
        /// The maximum size in bytes.
        limit: usize,
    },
    /// No such lease, or it has expired.
    LeaseNotFound,
    /// The lease id is in use.
    LeaseExists,
    /// The time to live is above [`MAX_LEASE_TTL_SECONDS`](crate::store::MAX_LEASE_TTL_SECONDS).
    LeaseTtlTooLarge,
    /// The operation needs the primary lessor, which runs on the leader.
    NotPrimary,
    /// A key of the `key` bucket is not a revision.
    BadRowKey {
        /// The stored key.
        key: Bytes,
        /// What was expected, and where.
        what: &'static str,
    },
    /// A stored message cannot be read.
    BadRecord {
        /// Bucket of the row.
        bucket: &'static str,
        /// Row, in the bucket's own notation.
        row: String,
        /// Name of the message that was expected.
        message: &'static str,
        /// The offset of the first invalid byte.
        offset: usize,
        /// The reason that decoding failed.
        what: &'static str,
    },
    /// The input is not a valid protobuf message of the expected type.
    BadMessage {
        /// Name of the message that was expected.
        message: &'static str,
        /// The offset of the first invalid byte.
        offset: usize,
        /// The reason that decoding failed.
        what: &'static str,
    },
    /// A number in the `meta` bucket cannot be read.
    BadMeta {
        /// Name of the key.
        key: &'static str,
        /// The expected format.
        expected: &'static str,
        /// The stored value.
        value: Bytes,
    },
    /// The database is corrupt: the index refers to a revision that has no row in the backend.
    MissingRow {
        /// The revision.
        revision: crate::Revision,
    },
    /// A watcher was canceled because the history that it needs is corrupt.
    WatchFailed,
    /// The revision counter has reached its maximum.
    RevisionsExhausted,
    /// The background thread could not be started.
    Thread(std::io::Error),
    /// The storage engine failed, and rejects writes until it is reopened.
    Backend(varve_backend::Error),
    /// The [`Db`](crate::Db) was closed.
    Closed,
    /// The calling thread holds a [`Transaction`](crate::Transaction), so another write would deadlock.
    TransactionOpen,
    /// The database was opened with [`DbOptions::read_only`](crate::DbOptions::read_only).
    ReadOnly,
    /// A time to live is zero.
    ZeroTtl,
    /// [`Db::erase`](crate::Db::erase) has left data that an open reader may need.
    ErasureBlocked,
    /// [`Db::erase`](crate::Db::erase) has erased the compacted data, but the history has other deleted or overwritten data.
    HistoryKept,
    /// The database is open in this process or another one, and one of the two is not read-only.
    #[non_exhaustive]
    Locked {
        /// The path that was opened.
        path: PathBuf,
    },
    /// The database was created with a different engine from the requested one.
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
    #[non_exhaustive]
    Open {
        /// The path that was opened.
        path: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The options of a watcher are invalid.
    #[non_exhaustive]
    InvalidWatch {
        /// The cause.
        reason: &'static str,
    },
    /// A call outside a [keyspace](crate::Keyspace) was given the [stored form](crate::Keyspace::key) of one of its keys.
    #[non_exhaustive]
    KeyspaceKey {
        /// The keyspace's name.
        keyspace: String,
    },
    /// A [typed keyspace](crate::TypedKeyspace) has keys that were written with other types, or without any.
    #[non_exhaustive]
    WrongType {
        /// The keyspace's name.
        keyspace: String,
        /// The key type and value codec of such a key.
        found: String,
        /// The key type and value codec that the caller used.
        requested: String,
    },
    /// A pair of a [typed keyspace](crate::TypedKeyspace) cannot be decoded.
    #[non_exhaustive]
    Decode {
        /// The keyspace's name.
        keyspace: String,
        /// The key in the [untyped](crate::TypedKeyspace::untyped) keyspace.
        key: Bytes,
        /// The cause.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// A [value codec](crate::ValueCodec) rejected a value.
    #[non_exhaustive]
    Encode {
        /// The keyspace's name.
        keyspace: String,
        /// The cause.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Compacted => f.write_str("mvcc: required revision has been compacted"),
            Self::FutureRevision => f.write_str("mvcc: required revision is a future revision"),
            Self::EmptyKey => f.write_str("key is not provided"),
            Self::TooLarge { len, limit } => write!(
                f,
                "key-value pair of {len} bytes exceeds the limit of {limit} bytes"
            ),
            Self::LeaseNotFound => f.write_str("requested lease not found"),
            Self::LeaseExists => f.write_str("lease already exists"),
            Self::LeaseTtlTooLarge => f.write_str("too large lease TTL"),
            Self::NotPrimary => f.write_str("not a primary lessor"),
            Self::BadRowKey { key, what } => write!(f, "row {key:?} of bucket key: {what}"),
            Self::BadRecord {
                bucket,
                row,
                message,
                offset,
                what,
            } => write!(
                f,
                "{message} at {row} of bucket {bucket}: byte {offset}: {what}"
            ),
            Self::BadMessage {
                message,
                offset,
                what,
            } => write!(f, "{message}: byte {offset}: {what}"),
            Self::BadMeta {
                key,
                expected,
                value,
            } => write!(
                f,
                "{key} of bucket meta: expected {expected}, found {value:?}"
            ),
            Self::MissingRow { revision } => write!(
                f,
                "revision {revision} is in the index but not in the backend"
            ),
            Self::WatchFailed => f.write_str("watcher canceled: the store is corrupt"),
            Self::RevisionsExhausted => f.write_str("the store has reached the maximum revision"),
            Self::Thread(error) => write!(f, "failed to start the background thread: {error}"),
            Self::Backend(error) => error.fmt(f),
            Self::Closed => f.write_str("the database is closed"),
            Self::TransactionOpen => f.write_str(
                "failed to start a write: this thread already has an open transaction; \
         write through it, or commit or drop it first",
            ),
            Self::ErasureBlocked => f.write_str(
                "failed to erase all deleted data: a snapshot, an iterator, a transaction, a backup or another process \
                 still reads it",
            ),
            Self::HistoryKept => f.write_str(
                "failed to erase all deleted data: the history still has some; to discard all history, call `erase_history`",
            ),
            Self::ReadOnly => f.write_str("the database is read-only"),
            Self::ZeroTtl => f.write_str("failed to set the TTL: it must be greater than zero"),
            Self::Locked { path } => write!(
                f,
                "failed to open {}: the database is locked by another process, \
         or by a Db, snapshot or iterator in this one",
                path.display()
            ),
            Self::WrongEngine {
                path,
                found,
                requested,
            } => write!(
                f,
                "failed to open {}: the database uses the {found} engine, but {requested} was requested",
                path.display()
            ),
            Self::Open { path, reason } => write!(f, "failed to open {}: {reason}", path.display()),
            Self::InvalidWatch { reason } => write!(f, "failed to create the watcher: {reason}"),
            Self::KeyspaceKey { keyspace } => write!(
                f,
                "failed to use the key: it starts with the stored prefix of keyspace {keyspace:?}; use that keyspace's methods"
            ),
            Self::WrongType {
                keyspace,
                found,
                requested,
            } => write!(
                f,
                "failed to use keyspace {keyspace:?} as {requested}: it contains {found}; use that type, or clear the keyspace"
            ),
            Self::Decode {
                keyspace,
                key,
                source,
            } => write!(
                f,
                "failed to decode the pair {key:?} in keyspace {keyspace:?}: {source}"
            ),
            Self::Encode { keyspace, source } => write!(
                f,
                "failed to encode a value for keyspace {keyspace:?}: {source}"
            ),
        }
    }
}

/// The message includes the direct cause, so `source` skips it, and a printed chain has each cause once.
impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Thread(error) => error.source(),
            Self::Backend(error) => error.source(),
            Self::Decode { source, .. } | Self::Encode { source, .. } => source.source(),
            _ => None,
        }
    }
}

impl From<varve_backend::Error> for Error {
    fn from(error: varve_backend::Error) -> Self {
        Self::Backend(error)
    }
}

impl Error {
    /// Whether stored data is corrupt, rather than the request invalid.
    pub fn is_corruption(&self) -> bool {
        match self {
            Self::Backend(error) => error.is_corruption(),
            other => other.is_damage(),
        }
    }

    /// Whether the disk, a quota or the supply of file descriptors was exhausted. A [`Db`](crate::Db) accepts writes again
    /// once that has ended.
    pub fn is_shortage(&self) -> bool {
        matches!(self, Self::Backend(error) if error.is_shortage())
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
    /// finds the store damaged has made it fail ([`Store::failure`](crate::store::Store::failure)).
    pub(crate) fn heard<T>(view: &View, outcome: Result<T>) -> Result<T> {
        if let Err(error) = &outcome
            && error.is_damage()
        {
            view.report_damage(error);
        }
        outcome
    }
}
