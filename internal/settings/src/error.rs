//! Why a command line or environment was refused.

use thiserror::Error;

/// A configuration error, with a message for the operator.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// A syntax error: an unknown flag, or a missing or malformed value.
    #[error("{0}")]
    Usage(String),
    /// A value, or a combination of values, is invalid.
    #[error("{0}")]
    Invalid(String),
    /// An etcd flag that this version does not support.
    #[error("--{flag} is not supported yet by this version of varve")]
    NotSupportedYet {
        /// The flag name, without leading dashes.
        flag: String,
    },
    /// A flag was given although its environment variable is present, which etcd treats as fatal.
    #[error(
        "conflicting environment variable {variable} is shadowed by the command-line flag --{flag} \
         (either unset the environment variable or drop the flag)"
    )]
    Shadowed {
        /// Name of the variable.
        variable: String,
        /// Name of the flag without the dashes.
        flag: String,
    },
}

impl ConfigError {
    /// The exit status, as in etcd: 2 for a usage error and 1 otherwise.
    pub const fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) | Self::NotSupportedYet { .. } => 2,
            Self::Invalid(_) | Self::Shadowed { .. } => 1,
        }
    }
}

/// The error for a protection that would have no effect. `enforce` and `waive` are the two ways out.
pub fn refusal(setting: &str, cause: &str, enforce: &str, waive: &str) -> ConfigError {
    ConfigError::Invalid(format!(
        "{setting} would have no effect, because {cause}. To enforce it, {enforce}. To run without it, {waive}"
    ))
}
