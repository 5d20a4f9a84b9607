//! Flags for admission control, per-user and per-prefix limits, the audit log and NOSPACE recovery.
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use varve_settings::ConfigError;
use varve_settings::file::settings::{self, Setting};
use varve_settings::flags::Flags;

/// The default of `--max-in-flight-bytes` without a memory limit, and its upper bound with one.
const DEFAULT_IN_FLIGHT_BYTES: usize = 512 << 20;
/// A smaller limit would delay even small requests.
const MIN_IN_FLIGHT_BYTES: usize = 1 << 20;
/// Client traffic may use one part in this many of the cgroup's memory. The index and the Raft log need the rest.
const IN_FLIGHT_SHARE: u64 = 4;

/// The validated settings for limits and auditing.
#[derive(Clone, Debug)]
pub(crate) struct LimitConfig {
    /// Whether expensive requests are queued fairly between clients.
    pub fair_admission: bool,
    /// Requests per second by user name. `*` applies to each user that is not listed.
    pub user_rate_limits: Vec<(String, u32)>,
    /// Maximum live bytes by key prefix.
    pub prefix_quotas: Vec<(String, u64)>,
    /// If set, the two lists above are this file's contents at startup.
    pub limits_file: Option<PathBuf>,
    /// The audit log file; `None` disables auditing.
    pub audit_log: Option<PathBuf>,
    /// Size at which the audit log is rotated.
    pub audit_log_max_bytes: u64,
    /// Number of rotated audit log files to keep.
    pub audit_log_max_files: usize,
    /// Minimum age of the history that is compacted when the database is nearly full; `None` disables this.
    pub nospace_auto_compact: Option<Duration>,
}

/// The limits that can change while a member runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LimitLists {
    pub rates: Vec<(String, u32)>,
    pub quotas: Vec<(String, u64)>,
}

impl LimitLists {
    /// Reads `--limits-file`.
    pub(crate) fn load(path: &Path) -> Result<Self, String> {
        std::fs::read_to_string(path)
            .map_err(|error| error.to_string())
            .and_then(|text| Self::parse(&text))
            .map_err(|why| format!("failed to load the limits file {}: {why}", path.display()))
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let unknown =
            |key| format!("expected user-rate-limit or prefix-quota, found the key {key:?}");
        let lines = text
            .lines()
            .filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
        if lines.skip(1).any(|line| line.starts_with("---")) {
            return Err("expected one YAML document, found `---`".to_owned());
        }
        let read = settings::read(text.trim_start_matches('\u{feff}'))?;
        let stale = read.stale.into_iter().map(|(key, _)| key);
        if let Some(key) = stale.chain(read.unknown).next() {
            return Err(unknown(key));
        }
        let mut flags = Flags::default();
        for Setting { key, flag, value } in read.known {
            match flag {
                "user-rate-limit" | "prefix-quota" => flags.set(flag, &value)?,
                _ => return Err(unknown(key)),
            }
        }
        Self::from_flags(&flags).map_err(|error| error.to_string())
    }

    fn from_flags(flags: &Flags) -> Result<Self, ConfigError> {
        Ok(Self {
            rates: unique("--user-rate-limit", flags.user_rate_limit.as_deref())?,
            quotas: unique("--prefix-quota", flags.prefix_quota.as_deref())?,
        })
    }
}

pub(super) fn read(flags: &Flags) -> Result<LimitConfig, ConfigError> {
    let audit_log = flags.audit_log.as_deref().filter(|path| !path.is_empty());
    match audit_log {
        Some(path) => check_audit_path(path)?,
        None if flags.audit_log_max_bytes.is_some() || flags.audit_log_max_files.is_some() => {
            return Err(ConfigError::Invalid(
                "--audit-log-max-bytes and --audit-log-max-files require --audit-log".to_owned(),
            ));
        }
        None => {}
    }
    let mut lists = LimitLists::from_flags(flags)?;
    let limits_file = flags.limits_file.as_deref().filter(|path| !path.is_empty());
    if let Some(path) = limits_file {
        if !(lists.rates.is_empty() && lists.quotas.is_empty()) {
            return Err(ConfigError::Invalid(
                "--limits-file cannot be combined with --user-rate-limit or --prefix-quota; move them into the file".to_owned(),
            ));
        }
        lists = LimitLists::load(Path::new(path)).map_err(ConfigError::Invalid)?;
    }
    Ok(LimitConfig {
        fair_admission: flags.fair_admission(),
        user_rate_limits: lists.rates,
        prefix_quotas: lists.quotas,
        limits_file: limits_file.map(PathBuf::from),
        audit_log: audit_log.map(PathBuf::from),
        audit_log_max_bytes: flags.audit_log_max_bytes(),
        audit_log_max_files: flags.audit_log_max_files(),
        nospace_auto_compact: flags.nospace_auto_compact,
    })
}

/// Returns `--max-in-flight-bytes`. Its default follows the memory limit of the process.
pub(super) fn in_flight_bytes(
    given: Option<usize>,
    memory_limit: impl FnOnce() -> Option<u64>,
) -> Result<usize, ConfigError> {
    match given {
        Some(bytes) if bytes < MIN_IN_FLIGHT_BYTES => Err(ConfigError::Invalid(format!(
            "--max-in-flight-bytes must be at least {MIN_IN_FLIGHT_BYTES} (set to {bytes})"
        ))),
        Some(bytes) => Ok(bytes),
        None => Ok(memory_limit()
            .and_then(|limit| usize::try_from(limit / IN_FLIGHT_SHARE).ok())
            .unwrap_or(usize::MAX)
            .clamp(MIN_IN_FLIGHT_BYTES, DEFAULT_IN_FLIGHT_BYTES)),
    }
}

fn check_audit_path(text: &str) -> Result<(), ConfigError> {
    let invalid = |why| ConfigError::Invalid(format!("invalid --audit-log {text:?}: {why}"));
    let path = Path::new(text);
    if text.ends_with('/') || path.is_dir() {
        return Err(invalid("expected a file, found a directory".to_owned()));
    }
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    let dir = dir.unwrap_or(Path::new("."));
    let shown = dir.display();
    match std::fs::metadata(dir) {
        Ok(metadata) if metadata.is_dir() => Ok(()),
        Ok(_) => Err(invalid(format!("{shown} is not a directory"))),
        Err(error) => Err(invalid(format!(
            "failed to access the directory {shown}: {error}"
        ))),
    }
}

/// Rejects a name that is listed twice.
fn unique<T: Clone>(
    flag: &str,
    items: Option<&[(String, T)]>,
) -> Result<Vec<(String, T)>, ConfigError> {
    let all = items.unwrap_or_default().to_vec();
    let mut seen = BTreeSet::new();
    for (name, _) in &all {
        if !seen.insert(name.as_str()) {
            return Err(ConfigError::Invalid(format!(
                "{flag} lists {name:?} more than once"
            )));
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests;
