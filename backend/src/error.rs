//! The one error of this crate, and of every engine behind its trait.
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

/// Result with this crate's [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

/// An error from an engine or the write-behind layer. It is cheap to clone, because a failed commit
/// is reported to every waiting caller.
#[derive(Clone, Debug)]
pub struct Error(Arc<Details>);

#[derive(Debug)]
struct Details {
    kind: ErrorKind,
    advice: OnceLock<&'static str>,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.kind().fmt(f)?;
        self.0
            .advice
            .get()
            .map_or(Ok(()), |advice| write!(f, "; {advice}"))
    }
}

/// The message includes the direct cause, so `source` skips it. [`Error::kind`] returns that cause.
impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.kind().source()
    }
}

/// The cause of an [`Error`].
#[derive(Debug)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A file operation failed.
    Io {
        /// The operation, as a verb ("read", "sync").
        op: &'static str,
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A file is corrupt.
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The byte offset in the file.
        offset: u64,
        /// The name of the corrupt structure.
        what: &'static str,
        /// The expected value.
        expected: String,
        /// The actual value.
        found: String,
    },
    /// The file format is valid, but the application found corrupt data in it and called
    /// [`Backend::report_damage`](crate::Backend::report_damage).
    Content {
        /// A description of the corruption and its location.
        what: String,
    },
    /// Another process or handle has locked the file.
    Locked {
        /// The file.
        path: PathBuf,
    },
    /// An earlier write failed, so writes are rejected until the engine is reopened.
    Poisoned {
        /// The original failure.
        first: Error,
    },
    /// The engine or backend was closed.
    Closed,
    /// The batch was discarded because the engine was replaced.
    Superseded,
    /// Writes cannot be committed, because they are above the [commit limit](crate::Backend::set_commit_limit).
    AboveCommitLimit,
    /// A read that must not wait for the disk has met data that is not cached.
    WouldBlock,
    /// The engine is read-only.
    ReadOnly {
        /// The file.
        path: PathBuf,
    },
    /// An argument violates the engine contract. Nothing was written.
    Invalid {
        /// A description of the violation.
        what: String,
    },
    /// The engine does not support the operation.
    Unsupported {
        /// The operation.
        what: &'static str,
    },
    /// An engine-specific error.
    Engine(Box<dyn std::error::Error + Send + Sync>),
}

impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io { op, path, source } => {
                write!(f, "failed to {op} {}: {source}", path.display())
            }
            Self::Corrupt {
                path,
                offset,
                what,
                expected,
                found,
            } => write!(
                f,
                "{}: {what} at offset {offset}: expected {expected}, found {found}",
                path.display()
            ),
            Self::Content { what } => write!(f, "the database is corrupt: {what}"),
            Self::Locked { path } => {
                write!(f, "{}: locked by another process or handle", path.display())
            }
            Self::Poisoned { first } => {
                write!(f, "rejected because of an earlier failure: {first}")
            }
            Self::Closed => f.write_str("the database is closed"),
            Self::Superseded => f.write_str(
                "batch discarded: the engine was replaced before the batch was committed",
            ),
            Self::AboveCommitLimit => {
                f.write_str("the log entries of pending writes are not durable yet")
            }
            Self::WouldBlock => f.write_str("the data is not cached"),
            Self::ReadOnly { path } => write!(f, "{}: opened read-only", path.display()),
            Self::Invalid { what } => write!(f, "invalid input: {what}"),
            Self::Unsupported { what } => write!(f, "not supported by this engine: {what}"),
            Self::Engine(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for ErrorKind {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Io { source, .. } => source.source(),
            Self::Engine(error) => error.source(),
            _ => None,
        }
    }
}

impl Error {
    /// Returns the cause.
    pub fn kind(&self) -> &ErrorKind {
        &self.0.kind
    }

    /// Appends a remedy to the message of this error and its clones, unless it has one.
    #[doc(hidden)]
    pub fn advise(&self, advice: &'static str) {
        self.0.advice.get_or_init(|| advice);
    }

    /// Creates an [`ErrorKind::Io`] error.
    pub fn io(op: &'static str, path: impl Into<PathBuf>, source: io::Error) -> Self {
        ErrorKind::Io {
            op,
            path: path.into(),
            source,
        }
        .into()
    }

    /// Creates an [`ErrorKind::Invalid`] error.
    pub fn invalid(what: impl Into<String>) -> Self {
        ErrorKind::Invalid { what: what.into() }.into()
    }

    /// Whether stored data is corrupt.
    pub fn is_corruption(&self) -> bool {
        match self.kind() {
            ErrorKind::Corrupt { .. } | ErrorKind::Content { .. } => true,
            ErrorKind::Poisoned { first } => first.is_corruption(),
            _ => false,
        }
    }

    /// Whether this is an I/O error, or was caused by an earlier one.
    pub fn is_io(&self) -> bool {
        match self.kind() {
            ErrorKind::Io { .. } => true,
            ErrorKind::Poisoned { first } => first.is_io(),
            _ => false,
        }
    }

    /// Whether the disk, a quota or the supply of file descriptors was exhausted, which may be temporary.
    pub fn is_shortage(&self) -> bool {
        /// `ENFILE` and `EMFILE` on every Unix. They have no `io::ErrorKind`. On Windows, 23 reports a bad sector.
        const NO_DESCRIPTORS: &[i32] = if cfg!(windows) { &[4] } else { &[23, 24] };
        let ErrorKind::Io { source, .. } = self.kind() else {
            return false;
        };
        let code = source.raw_os_error();
        matches!(
            source.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
        ) || code.is_some_and(|code| NO_DESCRIPTORS.contains(&code))
    }

    pub(crate) fn is_permission_denied(&self) -> bool {
        matches!(self.kind(), ErrorKind::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied)
    }

    /// Whether the operation was rejected because an earlier one failed.
    pub fn is_poisoned(&self) -> bool {
        matches!(self.kind(), ErrorKind::Poisoned { .. })
    }

    /// Whether the engine or backend was closed.
    pub fn is_closed(&self) -> bool {
        matches!(self.kind(), ErrorKind::Closed)
    }
}

impl From<ErrorKind> for Error {
    fn from(kind: ErrorKind) -> Self {
        let advice = OnceLock::new();
        Self(Arc::new(Details { kind, advice }))
    }
}
