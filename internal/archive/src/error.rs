//! Errors of archiving and restoring.
use std::io;
use std::path::{Path, PathBuf};

use crate::clock::format_time;

pub(crate) type Result<T> = std::result::Result<T, ArchiveError>;

/// A failure to write, read or restore an archive.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// A file operation or an object store request failed.
    #[error("failed to {op} {}: {error}", path.display())]
    Io {
        /// The operation.
        op: &'static str,
        /// The file, directory or object.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// An object is corrupt.
    #[error("{} is corrupt at offset {offset}: {what}", path.display())]
    Damaged {
        /// The object.
        path: PathBuf,
        /// The offset of the corruption.
        offset: u64,
        /// The failed check.
        what: String,
    },
    /// The archive has a gap or ends before the target.
    #[error("{}: the archive is missing entries starting at index {index}", path.display())]
    Missing {
        /// The timeline.
        path: PathBuf,
        /// The first missing entry.
        index: u64,
    },
    /// No base snapshot precedes the target.
    #[error("{}: the requested recovery point is not in the archive; {earliest}", path.display())]
    TooEarly {
        /// The archive.
        path: PathBuf,
        /// A description of the earliest recovery point.
        earliest: String,
    },
    /// Several histories fit the target.
    #[error("the archive contains several histories; choose one with --timeline:\n  {}", histories.join("\n  "))]
    #[non_exhaustive]
    Ambiguous {
        /// One line for each history.
        histories: Vec<String>,
    },
    /// The archive cannot prove which writes preceded the target time.
    #[error("the state at {} is uncertain: {reason}", format_time(*time_ms))]
    #[non_exhaustive]
    UncertainTime {
        /// The target in Unix milliseconds.
        time_ms: u64,
        /// The evidence.
        reason: &'static str,
    },
    /// Two members applied the same entry and reached different revisions.
    #[error(
        "the members diverged: at index {index}, timeline {} has revision {}, but timeline {} has revision {}. \
         Restore an earlier point, or move the wrong member's timelines out of the archive",
        varve_syntax::escape(&first.0), first.1, varve_syntax::escape(&second.0), second.1
    )]
    #[non_exhaustive]
    Diverged {
        /// The entry.
        index: u64,
        /// One member's timeline and revision.
        first: (String, i64),
        /// The other member's.
        second: (String, i64),
    },
    /// The member has already run in a cluster with the ID that the restore would assign.
    #[error(
        "this member was already restored to this point and started (timeline {}). Restoring it again would reuse the \
         cluster ID, so members of both attempts could join each other and diverge. Restore all members with a new \
         --initial-cluster-token, or, if the cluster is still running, remove this member and add it again",
        varve_syntax::escape(timeline)
    )]
    #[non_exhaustive]
    IdentityInUse {
        /// A timeline that the member wrote in that cluster.
        timeline: String,
    },
    /// An object is encrypted, and its key was not given.
    #[error("failed to decrypt {}: {reason}", path.display())]
    #[non_exhaustive]
    Key {
        /// The object.
        path: PathBuf,
        /// Whether the key is missing or wrong.
        reason: &'static str,
    },
    /// The member does not write to the archive, because that would do harm.
    #[error("archiving is paused: {detail}")]
    #[non_exhaustive]
    Paused {
        /// The kind of harm.
        reason: Pause,
        /// The evidence and the remedy.
        detail: String,
    },
    /// An invalid setting, or a failure of the member.
    #[error("{0}")]
    Other(String),
}

/// Why a member does not write to its archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pause {
    /// The archive is encrypted, and the member lacks its key.
    Encryption,
    /// The archive is on the member's file system, and the member needs the remaining space.
    DiskSpace,
    /// A quorum has other data than the member. Its entries are still archived.
    Outvoted,
}

impl ArchiveError {
    pub(crate) fn pause(&self) -> Option<Pause> {
        match self {
            Self::Paused { reason, .. } => Some(*reason),
            _ => None,
        }
    }

    /// Whether the error proves that data is lost. After any other error, a retry may succeed.
    pub fn is_data_loss(&self) -> bool {
        match self {
            Self::Io { op, error, .. } => *op == "read" && error.kind() == io::ErrorKind::NotFound,
            Self::Damaged { .. } | Self::Missing { .. } => true,
            _ => false,
        }
    }

    pub(crate) fn io(op: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |error| Self::Io { op, path, error }
    }
}
