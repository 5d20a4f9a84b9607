//! Why an archive cannot be written or read.
use std::path::{Path, PathBuf};

/// Why an archive cannot be written or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// The system refused.
    #[error("failed to {op} {}: {error}", path.display())]
    Io {
        /// What was tried.
        op: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// What the system says.
        error: std::io::Error,
    },
    /// A file is not what it was when it was written.
    #[error("{} is corrupt at offset {offset}: {what}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where.
        offset: u64,
        /// How.
        what: String,
    },
    /// Entries are missing between two files, or behind the last one.
    #[error("{}: the archive is missing entries starting at index {index}", path.display())]
    Missing {
        /// The directory.
        path: PathBuf,
        /// The first entry that is missing.
        index: u64,
    },
    /// The archive begins later.
    #[error("{}: the requested recovery point is not in the archive; {earliest}", path.display())]
    TooEarly {
        /// The archive.
        path: PathBuf,
        /// What the earliest moment is.
        earliest: String,
    },
    /// Something else: the URL, or the member's store or log.
    #[error("{0}")]
    Other(String),
}

impl ArchiveError {
    /// For `map_err`: the system refused `op` on `path`.
    pub(super) fn io(op: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.to_owned();
        move |error| Self::Io { op, path, error }
    }
}
