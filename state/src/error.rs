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

/// For a member whose database is damaged: it ends so at every start.
const REPLACE_DATABASE: &str = "this member's database is corrupt, and a restart will not repair it. Keep the data directory for analysis. If \
 the other members are healthy, they have all the data: remove this member (etcdctl member remove), add it again \
 (etcdctl member add) and start it with an empty data directory and --initial-cluster-state=existing. Restore a \
 single-member cluster from a backup (etcdutl snapshot restore)";

impl StartError {
    /// What an operator can do about it, where starting again will not help.
    pub fn advice(&self) -> Option<&'static str> {
        let damaged = match self {
            Self::Damaged(_) => true,
            Self::Backend(error) => error.is_corruption(),
            Self::Store(error) => error.is_corruption(),
            _ => false,
        };
        damaged.then_some(REPLACE_DATABASE)
    }
}
