//! The one error of this crate, and of every engine behind its trait.
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// Result with this crate's [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

/// Why an engine or the write-behind batch refused. Cheap to clone, because one failed commit is
/// reported to everybody who waits for it.
#[derive(Clone, Debug)]
pub struct Error(Arc<ErrorKind>);

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.0)
    }
}

/// What happened.
#[derive(Debug)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The operating system refused an operation on a file.
    Io {
        /// The operation, as a verb ("read", "sync").
        op: &'static str,
        /// The file.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// Bytes of a file are not what its format demands.
    Corrupt {
        /// The file.
        path: PathBuf,
        /// Where in the file, in bytes.
        offset: u64,
        /// The structure that is wrong.
        what: &'static str,
        /// What the format demands.
        expected: String,
        /// What stands there.
        found: String,
    },
    /// The format is right, and yet this cannot be what the store's user wrote. Only the user can tell
    /// ([`Backend::report_damage`](crate::Backend::report_damage)).
    Content {
        /// What was found, and where.
        what: String,
    },
    /// Another process or handle has the file.
    Locked {
        /// The file.
        path: PathBuf,
    },
    /// An earlier write failed; nothing is written any more until the engine is opened again.
    Poisoned {
        /// The failure that came first.
        first: Error,
    },
    /// The engine or backend was closed.
    Closed,
    /// The batch was dropped because another engine took the place of this one.
    Superseded,
    /// Writes cannot be committed, because they are above the [commit limit](crate::Backend::set_commit_limit).
    AboveCommitLimit,
    /// The engine was opened for reading only.
    ReadOnly {
        /// The file.
        path: PathBuf,
    },
    /// The caller asked for something the contract excludes; nothing was written.
    Invalid {
        /// What was wrong, with the numbers.
        what: String,
    },
    /// The engine cannot do this.
    Unsupported {
        /// The operation.
        what: &'static str,
    },
    /// A failure only the engine itself can describe.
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
            Self::Io { source, .. } => Some(source),
            Self::Engine(error) => Some(&**error),
            _ => None,
        }
    }
}

impl Error {
    /// What happened.
    pub fn kind(&self) -> &ErrorKind {
        &self.0
    }

    /// An input/output failure.
    pub fn io(op: &'static str, path: impl Into<PathBuf>, source: io::Error) -> Self {
        ErrorKind::Io {
            op,
            path: path.into(),
            source,
        }
        .into()
    }

    /// A violation of the contract by the caller.
    pub fn invalid(what: impl Into<String>) -> Self {
        ErrorKind::Invalid { what: what.into() }.into()
    }

    /// Whether stored bytes were found damaged.
    pub fn is_corruption(&self) -> bool {
        match self.kind() {
            ErrorKind::Corrupt { .. } | ErrorKind::Content { .. } => true,
            ErrorKind::Poisoned { first } => first.is_corruption(),
            _ => false,
        }
    }

    /// Whether this is (or follows) an input/output failure.
    pub fn is_io(&self) -> bool {
        match self.kind() {
            ErrorKind::Io { .. } => true,
            ErrorKind::Poisoned { first } => first.is_io(),
            _ => false,
        }
    }

    /// Whether the operation was refused because an earlier one failed.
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
        Self(Arc::new(kind))
    }
}
