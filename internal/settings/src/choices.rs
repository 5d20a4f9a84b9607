//! Values that are one of a few words.

use varve_machine::EngineKind;
use varve_syntax::parse_bool;

use crate::error::ConfigError;

/// Parses `--v2-deprecation`, and returns whether it skips the check for v2 keys.
pub(crate) fn skips_v2_check(text: &str) -> Result<bool, String> {
    text.split(',').try_fold(false, |skips, stage| match stage {
        "write-only-skip-check" => Ok(true),
        "not-yet" | "write-only" | "write-only-drop-data" | "gone" => Ok(skips),
        other => Err(format!("unknown stage {other:?}")),
    })
}

/// Parses the value of `--backend`.
pub fn parse_engine(text: &str) -> Result<EngineKind, ConfigError> {
    match text {
        "btree" => Ok(EngineKind::Btree),
        "lsm" => Ok(EngineKind::Lsm),
        other => Err(ConfigError::Invalid(format!(
            "unknown --backend {other:?}: expected btree or lsm"
        ))),
    }
}

/// Access mode of the web console.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConsoleMode {
    /// The console is disabled.
    Off,
    /// Read-only access on loopback listeners.
    #[default]
    Loopback,
    /// Read-only access for all clients.
    Read,
    /// Read and write access for all clients.
    Write,
}

impl ConsoleMode {
    /// `write`, or whether there is one at all.
    pub(crate) fn from_flag(text: &str) -> Result<Self, String> {
        match text {
            "write" => Ok(Self::Write),
            "read" => Ok(Self::Read),
            other => match parse_bool(other) {
                Ok(true) => Ok(Self::Read),
                Ok(false) => Ok(Self::Off),
                Err(_) => Err("expected true, write or false".to_owned()),
            },
        }
    }
}

/// `new` or `existing`: whether the initial cluster is created.
pub(crate) fn cluster_is_new(text: &str) -> Result<bool, String> {
    match text {
        "new" => Ok(true),
        "existing" => Ok(false),
        _ => Err("expected new or existing".to_owned()),
    }
}

/// The v2 proxy mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProxyMode {
    /// Runs as a member.
    #[default]
    Off,
    /// Forwards all requests.
    On,
    /// Forwards only GET requests.
    Readonly,
}

impl ProxyMode {
    pub(crate) fn from_flag(text: &str) -> Result<Self, String> {
        match text {
            "off" => Ok(Self::Off),
            "on" => Ok(Self::On),
            "readonly" => Ok(Self::Readonly),
            other => Err(format!("expected off, on or readonly, found {other:?}")),
        }
    }
}

/// Whether a full cluster makes the process a v2 proxy.
pub(crate) fn parse_fallback(text: &str) -> Result<bool, String> {
    match text {
        "exit" => Ok(false),
        "proxy" => Ok(true),
        other => Err(format!("expected exit or proxy, found {other:?}")),
    }
}
