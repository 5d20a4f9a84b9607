//! Why a replay has no result.
use varve_machine::StartError;
use varve_raftnode::Fatal;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A WAL or a database that was passed in is unreadable.
    #[error("{0}")]
    Input(String),
    /// Temporary or restored data could not be written or read back.
    #[error(transparent)]
    Storage(#[from] StartError),
    #[error("failed to apply entry {index}: {error}")]
    Entry { index: u64, error: Fatal },
    /// A database does not contain what the entries must have written.
    #[error("{database} contradicts the WAL: {what}")]
    Contradiction {
        database: &'static str,
        what: String,
    },
    /// The result would rest on an assumption that the operator has not accepted.
    #[error("{0}")]
    Unproven(String),
    /// The WAL lacks entries that are needed.
    #[error("{0}")]
    Unreachable(String),
}

impl Error {
    /// For a snapshot that does not fit the WAL. A restore resets the Raft index, and only the operator knows its bump.
    pub const IF_RESTORED: &str = "If the member was restored from this snapshot, repeat that restore \
        into a new directory, with the same flags and the --bump-revision that it printed, and pass that directory instead. \
        `varveutl restore` then needs --skip-hash-check and --allow-unproven";
}

impl From<varve_backend::Error> for Error {
    fn from(error: varve_backend::Error) -> Self {
        Self::Storage(error.into())
    }
}

impl From<varve_mvcc::Error> for Error {
    fn from(error: varve_mvcc::Error) -> Self {
        Self::Storage(error.into())
    }
}
