//! Why a member cannot start, or cannot go on.
use std::path::PathBuf;

use crate::engine_kind::EngineKind;

/// Why a member did not start, or could not go on.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// A directory cannot be made, read or written.
    #[error("failed to access {}: {source}", path.display())]
    DataDir {
        /// The directory or file.
        path: PathBuf,
        /// What the system says.
        source: std::io::Error,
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
    Peers(#[from] varve_raftnode::PeerError),
    /// Certificates for connections to other members.
    #[error(transparent)]
    Tls(#[from] varve_tls::TlsError),
    /// The data directory has another storage engine than the one asked for.
    #[error(
        "the database in {} uses the {present} engine, but --backend is {asked}: start with --backend {present}, \
         or convert it first: varve convert --to {asked} DATA_DIR",
        path.display()
    )]
    OtherEngine {
        /// The directory.
        path: PathBuf,
        /// The engine that it has.
        present: EngineKind,
        /// The engine that was asked for.
        asked: EngineKind,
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
        source: std::io::Error,
    },
    /// The cluster that the member looked for has its members (`--discovery-fallback=proxy`).
    #[error("failed to join discovery cluster (discovery: cluster is full)")]
    ClusterFull,
    /// The database turned out to be damaged while the member ran.
    #[error("{0}")]
    Damaged(String),
    /// Something else.
    #[error("{0}")]
    Other(String),
}

const REPLACE_DATABASE: &str = "this member's database is corrupt, and a restart will not repair it unless a Varve peer or \
 the archive becomes available. Keep the data directory for analysis. If the other members are healthy, they have all the \
 data: remove this member (etcdctl member remove), add it again (etcdctl member add) and start it with an empty data \
 directory and --initial-cluster-state=existing. Restore a single-member cluster from a backup (etcdutl snapshot restore), \
 or recover the readable keys with varveutl salvage. To start with the corrupt database anyway, set --auto-repair=false";

const REPLACE_LOG: &str = "this member's WAL is corrupt or incomplete, so it must not vote under its current ID. Keep the data \
 directory. If the other members are healthy, they have all the data: restart this member with --auto-rejoin, or remove it \
 (etcdctl member remove), add it again (etcdctl member add) and start it with an empty data directory and \
 --initial-cluster-state=existing. If there are no other members, the database has all but the last moments of data. With \
 the lsm engine, first run: varve convert --to btree DATA_DIR. Then run: varveutl snapshot restore DATA_DIR/member/snap/db \
 --skip-hash-check --bump-revision 1000000000 --mark-compacted --data-dir NEW_DIR";

impl StartError {
    /// What an operator can do about it, where starting again will not help.
    pub fn advice(&self) -> Option<&'static str> {
        if self.is_database_damage() {
            Some(REPLACE_DATABASE)
        } else {
            self.is_log_damage().then_some(REPLACE_LOG)
        }
    }

    /// Whether the database is corrupt or missing.
    pub fn is_database_damage(&self) -> bool {
        match self {
            Self::Damaged(_) | Self::DatabaseBehind { .. } => true,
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
