//! What is odd about a configuration that works.

use std::fmt;

/// Something the operator should know that is no reason not to start.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Warning {
    /// A flag or its variable is accepted and has no effect, as in etcd.
    Ignored(String),
    /// A configuration file switches on, as etcd's sample does, what only older releases have than the one that this
    /// member declares to be.
    Missing(String),
    /// A variable starts with `ETCD_` and names no flag.
    UnknownVariable(String),
    /// A flag or feature concerns etcd's own program or runtime; nothing here corresponds to it.
    NoObject(String),
    /// A flag was given under its experimental name.
    OldName {
        /// The name as given.
        given: String,
        /// The name to use.
        current: String,
    },
    /// A value is legal and unwise.
    Unwise(String),
    /// A configuration file was read.
    FromFile {
        /// Where it lies.
        path: String,
        /// Flags and variables that have no effect beside it.
        ignored: Vec<String>,
    },
    /// A key of the configuration file that nothing reads.
    UnknownKey(String),
}

impl Warning {
    /// A warning about a stale or unusable setting that is ignored.
    pub(super) fn skipped(setting: &str, reason: &str) -> Self {
        Self::Unwise(format!("ignoring {setting}: {reason}"))
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ignored(flag) => write!(f, "--{flag} has no effect, as in etcd"),
            Self::Missing(name) => write!(
                f,
                "ignoring {name}: it requires --compat-version 3.4 or 3.5"
            ),
            Self::UnknownVariable(variable) => {
                // The value may be a secret.
                let name = variable.split('=').next().unwrap_or_default();
                write!(f, "unrecognized environment variable {name}")
            }
            Self::NoObject(name) => write!(
                f,
                "{name} is specific to etcd's implementation and has no effect"
            ),
            Self::OldName { given, current } => {
                write!(f, "--{given} is deprecated; use --{current}")
            }
            Self::Unwise(text) => f.write_str(text),
            Self::FromFile { path, ignored } if ignored.is_empty() => {
                write!(f, "read the configuration file {path}")
            }
            Self::FromFile { path, ignored } => write!(
                f,
                "read the configuration file {path}; ignoring {}",
                ignored.join(", ")
            ),
            Self::UnknownKey(key) => write!(f, "ignoring unknown configuration file key {key}"),
        }
    }
}
