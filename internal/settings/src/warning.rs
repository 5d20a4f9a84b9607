//! What is odd about a configuration that works.

use std::fmt;

/// A configuration warning that does not prevent startup.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Warning {
    /// A flag or its variable is accepted and has no effect, as in etcd.
    Ignored(String),
    /// A setting is ignored because it requires an older `--compat-version`.
    /// etcd's sample configuration file contains such a setting.
    Missing(String),
    /// An `ETCD_` environment variable does not match any flag. This is its name, because the value may be a secret.
    UnknownVariable(String),
    /// A flag or feature is specific to etcd's implementation or runtime, and has no equivalent in Varve.
    NoObject(String),
    /// A flag was given under its experimental name.
    OldName {
        /// The name as given.
        given: String,
        /// The name to use.
        current: String,
    },
    /// A value is valid but not recommended.
    Unwise(String),
    /// A configuration file was read.
    FromFile {
        /// The file's path.
        path: String,
        /// Flags and environment variables that are ignored because the file takes precedence.
        ignored: Vec<String>,
    },
    /// An unrecognized key in the configuration file.
    UnknownKey(String),
}

impl Warning {
    /// A warning about a stale or unusable setting that is ignored. For one that is already set, use `Flags::ignore`.
    pub(crate) fn skipped(setting: &str, reason: &str) -> Self {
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
            Self::UnknownVariable(name) => write!(f, "unrecognized environment variable {name}"),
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
