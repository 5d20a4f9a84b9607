//! The level, format and destinations of the log.
use std::path::PathBuf;

/// The minimum log level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum LogLevel {
    /// Debugging details.
    Debug,
    /// Normal operational events.
    Info,
    /// Warnings.
    Warn,
    /// Errors.
    Error,
    /// Fatal errors (etcd's `panic` and `fatal`).
    Fatal,
}

/// A log destination.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogOutput {
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// The systemd journal, using its native protocol.
    Journal,
    /// A file opened in append mode.
    File(PathBuf),
}

/// The log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogFormat {
    /// One JSON object per line.
    Json,
    /// Human-readable, tab-separated columns.
    Console,
    /// Plain text for a terminal. An event with the field `on_terminal = tracing::field::Empty` is printed at any level.
    Plain,
}
