//! Values that are one of a few words.

use std::path::PathBuf;
use std::time::Duration;

use varve_settings::flags::Flags;
use varve_settings::syntax::items;
use varve_settings::{ConfigError, Warning};
use varve_syntax::parse_duration;
use varve_telemetry::logging::{LogFormat, LogLevel, LogOutput};

fn invalid(text: String) -> ConfigError {
    ConfigError::Invalid(text)
}

/// In-memory representation of the btree engine's freelist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FreelistKind {
    /// Ranges of free pages, indexed by size.
    Map,
    /// A sorted array of free pages.
    Array,
}

impl FreelistKind {
    /// Everything but `array` is a map, as in etcd.
    pub(super) fn parse(text: &str, warnings: &mut Vec<Warning>) -> Self {
        match text {
            "map" => Self::Map,
            "array" => Self::Array,
            other => {
                let text = format!("unknown --backend-bbolt-freelist-type {other:?}; using map");
                warnings.push(Warning::Unwise(text));
                Self::Map
            }
        }
    }
}

/// Automatic compaction policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AutoCompaction {
    /// Automatic compaction is disabled.
    Off,
    /// Retains history for this duration.
    Periodic(Duration),
    /// Retains this many revisions.
    Revision(i64),
}

impl AutoCompaction {
    pub(super) fn read(
        flags: &mut Flags,
        warnings: &mut Vec<Warning>,
    ) -> Result<Self, ConfigError> {
        let policy = Self::parse(flags, warnings)?;
        // etcd compacts all history at once if the period is negative, or overflows Go's duration.
        let never_compacts = match policy {
            Self::Off => true,
            Self::Periodic(period) => i64::try_from(period.as_nanos()).is_err(),
            Self::Revision(_) => false,
        };
        if never_compacts {
            flags.unset("auto-compaction-retention");
        }
        Ok(policy)
    }

    fn parse(flags: &mut Flags, warnings: &mut Vec<Warning>) -> Result<Self, ConfigError> {
        let mode = &*flags.auto_compaction_mode();
        let retention = &*flags.auto_compaction_retention();
        if !matches!(mode, "periodic" | "revision" | "") {
            return Err(invalid(format!("unknown auto-compaction-mode {mode:?}")));
        }
        if retention.is_empty() {
            return Ok(Self::Off);
        }
        if let Ok(number @ 0..) = retention.parse::<i64>() {
            return Ok(match (mode, number) {
                (_, 0) => Self::Off,
                ("revision", n) => Self::Revision(n),
                ("periodic", hours) => {
                    let hours = u32::try_from(hours).unwrap_or(u32::MAX);
                    Self::Periodic(Duration::from_hours(hours.into()))
                }
                // etcd 3.4 and 3.5 accept an empty mode and never compact.
                _ => {
                    warnings.push(flags.ignore(
                        "auto-compaction-retention",
                        "--auto-compaction-mode is empty",
                    ));
                    Self::Off
                }
            });
        }
        let period = parse_duration(retention)
            .map_err(|e| invalid(format!("error parsing --auto-compaction-retention: {e}")))?;
        match (mode, period) {
            (_, Duration::ZERO) => Ok(Self::Off),
            ("periodic", period) => Ok(Self::Periodic(period)),
            ("revision", period) => {
                let revisions = i64::try_from(period.as_nanos()).unwrap_or(i64::MAX);
                warnings.push(Warning::Unwise(format!(
                    "--auto-compaction-retention={retention} keeps {revisions} revisions in revision mode, as in etcd; \
                     use --auto-compaction-mode=periodic to retain history by time"
                )));
                Ok(Self::Revision(revisions))
            }
            _ => Err(invalid("undefined auto-compaction-mode".to_owned())),
        }
    }
}

fn parse_log_level(text: &str) -> Result<LogLevel, ConfigError> {
    match text.to_ascii_lowercase().as_str() {
        "debug" => Ok(LogLevel::Debug),
        "info" | "" => Ok(LogLevel::Info),
        "warn" | "warning" => Ok(LogLevel::Warn),
        "error" => Ok(LogLevel::Error),
        "dpanic" | "panic" | "fatal" => Ok(LogLevel::Fatal),
        other => Err(invalid(format!(
            "unknown --log-level {other:?}: expected debug, info, warn, error, panic or fatal"
        ))),
    }
}

pub(super) fn log_level(flags: &Flags) -> Result<LogLevel, ConfigError> {
    match flags.debug {
        Some(true) => Ok(LogLevel::Debug),
        _ => parse_log_level(&flags.log_level()),
    }
}

/// As in etcd, debug logging also enables the profiles.
pub(super) fn serves_profiles(flags: &Flags) -> bool {
    flags.enable_pprof() || matches!(log_level(flags), Ok(LogLevel::Debug))
}

pub(super) fn parse_log_outputs(text: &str) -> Result<Vec<LogOutput>, ConfigError> {
    let mut outputs = Vec::new();
    let words: Vec<&str> = items(text).collect();
    for word in &words {
        let output = match *word {
            "default" if words.len() > 1 => {
                return Err(invalid(
                    "--log-outputs: default cannot be combined with another output".to_owned(),
                ));
            }
            "default" | "stderr" => LogOutput::Stderr,
            "stdout" => LogOutput::Stdout,
            "systemd/journal" => LogOutput::Journal,
            path => LogOutput::File(PathBuf::from(path.strip_prefix("file://").unwrap_or(path))),
        };
        if !outputs.contains(&output) {
            outputs.push(output);
        }
    }
    if outputs.is_empty() {
        return Err(invalid("--log-outputs is empty".to_owned()));
    }
    Ok(outputs)
}

pub(super) fn parse_log_format(text: &str) -> Result<LogFormat, ConfigError> {
    match text {
        "json" | "" => Ok(LogFormat::Json),
        "console" => Ok(LogFormat::Console),
        other => Err(invalid(format!(
            "unknown --log-format {other:?}: expected json or console"
        ))),
    }
}

/// Level of detail of `/metrics`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MetricsLevel {
    /// Counters and the histograms of etcd's basic set.
    Basic,
    /// Adds a latency histogram per RPC.
    Extensive,
}

impl MetricsLevel {
    /// Everything but `extensive` is basic, as in etcd.
    pub(super) fn parse(text: &str, warnings: &mut Vec<Warning>) -> Self {
        match text {
            "basic" => Self::Basic,
            "extensive" => Self::Extensive,
            other => {
                warnings.push(Warning::Unwise(format!(
                    "unknown --metrics level {other:?}; using basic"
                )));
                Self::Basic
            }
        }
    }
}
