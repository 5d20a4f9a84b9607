//! Why a member cannot start, or cannot go on.
use std::path::PathBuf;

use crate::engine_kind::EngineKind;

/// Why a member did not start, or could not go on.
// The messages include their causes. With `r#source`, thiserror does not return them from `source()` as well.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A directory cannot be made, read or written.
    #[error("failed to access {}: {source}", path.display())]
    DataDir {
        /// The directory or file.
        path: PathBuf,
        /// What the system says.
        r#source: std::io::Error,
    },
    /// The data directory is something else.
    #[error("invalid data directory {}: not a directory", path.display())]
    NotADirectory {
        /// The path.
        path: PathBuf,
    },
    /// The directory belongs to a v2 proxy.
    #[error("invalid data directory {}: it belongs to an etcd v2 proxy", path.display())]
    ProxyDir {
        /// The path.
        path: PathBuf,
    },
    /// The database.
    #[error(transparent)]
    Backend(#[from] varve_backend::Error),
    /// The store.
    #[error(transparent)]
    Store(#[from] varve_mvcc::Error),
    /// The log or the snapshots.
    #[error(transparent)]
    Raft(#[from] varve_raftnode::Error),
    /// The connections to other members.
    #[error(transparent)]
    Peers(#[from] varve_raftnode::transport::PeerError),
    /// Certificates for connections to other members.
    #[error(transparent)]
    Tls(#[from] varve_tls::TlsError),
    /// The data directory has another storage engine than the one asked for.
    #[error(
        "the database in {} uses the {present} engine, but --backend is {asked}: start with --backend {present}, \
         or convert it first: {conversion}",
        path.display()
    )]
    OtherEngine {
        /// The directory.
        path: PathBuf,
        /// The engine that it has.
        present: EngineKind,
        /// The engine that was asked for.
        asked: EngineKind,
        /// The command that converts the database.
        conversion: String,
    },
    /// Database and log do not belong together.
    #[error("{}: {what}", path.display())]
    Mismatch {
        /// The file that does not fit.
        path: PathBuf,
        /// How.
        what: String,
    },
    /// The database is missing, or older than the oldest entry in the WAL.
    #[error("{}: {what}", path.display())]
    DatabaseBehind {
        /// The database.
        path: PathBuf,
        /// The indexes that do not fit.
        what: String,
    },
    /// The member has lost Raft entries that it acknowledged.
    #[error("{0}")]
    LogLost(String),
    /// The directory holds something this version does not serve yet.
    #[error("{0}, which this version of varve does not support yet")]
    Unsupported(String),
    /// A listener.
    #[error("failed to listen on {url}: {source}")]
    Listen {
        /// The URL.
        url: String,
        /// What the system says.
        r#source: std::io::Error,
    },
    /// The cluster that the member looked for has its members (`--discovery-fallback=proxy`).
    #[error("failed to join discovery cluster (discovery: cluster is full)")]
    ClusterFull,
    /// The database turned out to be damaged while the member ran.
    #[error("{0}")]
    Damaged(String),
    /// Automatic recovery has examined the data directory and left it as it is.
    #[error("{}{reason}", cause.as_ref().map_or_default(|cause| format!("{cause}; ")))]
    Unrecovered {
        /// The failure that led to the examination.
        cause: Option<Box<StartError>>,
        /// Why the member cannot recover by itself.
        reason: String,
        /// The code of the advice for this state, as the log has it.
        advice_code: &'static str,
    },
    /// Something else.
    #[error("{0}")]
    Other(String),
}

impl StartError {
    /// Whether the database is corrupt or missing.
    pub fn is_database_damage(&self) -> bool {
        match self {
            Self::Damaged(_)
            | Self::DatabaseBehind { .. }
            | Self::Raft(varve_raftnode::Error::SupersededEntries { .. }) => true,
            Self::Unrecovered { cause, .. } => {
                cause.as_deref().is_some_and(Self::is_database_damage)
            }
            Self::Backend(error) => error.is_corruption(),
            Self::Store(error) => error.is_corruption(),
            _ => false,
        }
    }

    /// Whether the WAL is corrupt or has lost acknowledged entries.
    pub fn is_log_damage(&self) -> bool {
        use varve_raftnode::Error as Raft;
        use varve_wal::Error as Wal;
        match self {
            Self::LogLost(_) | Self::Raft(Raft::CommitPastEnd { .. } | Raft::Metadata { .. }) => {
                true
            }
            Self::Unrecovered { cause, .. } => cause.as_deref().is_some_and(Self::is_log_damage),
            Self::Raft(Raft::Wal(error)) => {
                error.is_corruption()
                    || matches!(
                        error,
                        Wal::NoSegment { .. }
                            | Wal::SnapshotNotFound { .. }
                            | Wal::SnapshotMismatch { .. }
                            | Wal::UnexpectedEof { .. }
                    )
            }
            _ => false,
        }
    }
}
