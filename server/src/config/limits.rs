//! Flags for admission control, per-user and per-prefix limits, the audit log and NOSPACE recovery.
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use varve_syntax::{parse_bool, parse_days, parse_digits, parse_uint};

use super::error::ConfigError;
use super::file::settings::{self, Setting};
use super::size::parse_size;

const DEFAULT_AUDIT_LOG_BYTES: u64 = 100 << 20;
const DEFAULT_AUDIT_LOG_FILES: usize = 5;
/// The default of `--max-in-flight-bytes` without a memory limit, and its upper bound with one.
const DEFAULT_IN_FLIGHT_BYTES: usize = 512 << 20;
/// A smaller limit would delay even small requests.
const MIN_IN_FLIGHT_BYTES: usize = 1 << 20;
/// Client traffic may use one part in this many of the cgroup's memory. The index and the Raft log need the rest.
const IN_FLIGHT_SHARE: u64 = 4;

/// The flags, as clap reads them.
#[derive(clap::Args, Clone, Debug, Default)]
#[command(next_help_heading = "Limits and auditing")]
pub(crate) struct LimitFlags {
    /// Queue expensive requests fairly, by user and then by connection, so that one client cannot starve the others
    /// (default true)
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub fair_admission: Option<bool>,
    /// Maximum requests per second that this member accepts from a user, such as ci=100,*=1000. The name * applies to
    /// each user that is not listed. Can be repeated (default: unlimited)
    #[arg(long, value_name = "USER=PER_SECOND,...", value_parser = parse_rates)]
    pub user_rate_limit: Vec<Pairs<u32>>,
    /// Maximum size of the live keys and values under a key prefix, such as /logs/=100MiB. This member rejects writes
    /// that would exceed it. Can be repeated (default: unlimited)
    #[arg(long, value_name = "PREFIX=SIZE,...", value_parser = parse_quotas)]
    pub prefix_quota: Vec<Pairs<u64>>,
    /// YAML file with the keys user-rate-limit and prefix-quota, used instead of those flags. Changes to the file take
    /// effect without a restart
    #[arg(long, value_name = "PATH")]
    pub limits_file: Option<String>,
    /// Write an audit log to this file, as JSON lines without values or secrets. Its directory must exist (default:
    /// disabled)
    #[arg(long, value_name = "PATH")]
    pub audit_log: Option<String>,
    /// Size at which the audit log is rotated, in bytes or with a unit (default 100MiB)
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub audit_log_max_bytes: Option<u64>,
    /// Number of rotated audit log files to keep (default 5)
    #[arg(long, value_name = "N", value_parser = parse_file_count)]
    pub audit_log_max_files: Option<usize>,
    /// When the database is nearly full, compact history older than this age, such as 10m or 1d, reclaim the space and
    /// clear this member's NOSPACE alarm (default: disabled)
    #[arg(long, value_name = "MIN_AGE", value_parser = parse_min_age)]
    pub nospace_auto_compact: Option<Duration>,
}

/// The `NAME=LIMIT` items of one flag.
#[derive(Clone, Debug)]
pub(crate) struct Pairs<T>(Vec<(String, T)>);

/// The validated values of [`LimitFlags`].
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
        let mut flags = LimitFlags::default();
        for Setting { key, flag, value } in read.known {
            match flag {
                "user-rate-limit" => flags.user_rate_limit.push(parse_rates(&value)?),
                "prefix-quota" => flags.prefix_quota.push(parse_quotas(&value)?),
                _ => return Err(unknown(key)),
            }
        }
        Self::from_flags(&flags).map_err(|error| error.to_string())
    }

    fn from_flags(flags: &LimitFlags) -> Result<Self, ConfigError> {
        Ok(Self {
            rates: merge("--user-rate-limit", &flags.user_rate_limit)?,
            quotas: merge("--prefix-quota", &flags.prefix_quota)?,
        })
    }
}

pub(super) fn read(flags: &LimitFlags) -> Result<LimitConfig, ConfigError> {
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
        fair_admission: flags.fair_admission.unwrap_or(true),
        user_rate_limits: lists.rates,
        prefix_quotas: lists.quotas,
        limits_file: limits_file.map(PathBuf::from),
        audit_log: audit_log.map(PathBuf::from),
        audit_log_max_bytes: flags.audit_log_max_bytes.unwrap_or(DEFAULT_AUDIT_LOG_BYTES),
        audit_log_max_files: flags.audit_log_max_files.unwrap_or(DEFAULT_AUDIT_LOG_FILES),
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

/// Joins the items of a repeated flag.
fn merge<T: Clone>(flag: &str, lists: &[Pairs<T>]) -> Result<Vec<(String, T)>, ConfigError> {
    let all: Vec<_> = lists.iter().flat_map(|list| &list.0).cloned().collect();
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

fn parse_pairs<T>(
    text: &str,
    form: &str,
    parse_limit: fn(&str) -> Result<T, String>,
) -> Result<Pairs<T>, String> {
    if text.is_empty() {
        return Ok(Pairs(Vec::new()));
    }
    let parse = |item: &str| {
        // A name may contain '=', and a limit cannot.
        let (name, limit) = item
            .rsplit_once('=')
            .map(|(name, limit)| (name.trim(), limit.trim()))
            .filter(|(name, _)| !name.is_empty())
            .ok_or_else(|| format!("expected {form}, found {item:?}"))?;
        if contains_item(name) {
            return Err(format!(
                "expected {form} items separated by commas, found {item:?}"
            ));
        }
        let limit = parse_limit(limit).map_err(|why| format!("{name:?}: {why}"))?;
        Ok((name.to_owned(), limit))
    };
    let items: Result<_, String> = text.split(',').map(parse).collect();
    items.map(Pairs)
}

/// Whether a name contains a limit that is followed by a wrong separator, as the name in `a=1 b=2` does.
fn contains_item(name: &str) -> bool {
    name.split('=').skip(1).map(str::trim_start).any(|rest| {
        rest.starts_with(|c: char| c.is_ascii_digit())
            && rest.contains(|c: char| c.is_whitespace() || ";|&".contains(c))
    })
}

fn parse_rates(text: &str) -> Result<Pairs<u32>, String> {
    parse_pairs(text, "USER=PER_SECOND", |rate| {
        parse_digits(rate, 10)
            .filter(|rate| *rate > 0)
            .ok_or_else(|| {
                format!(
                    "expected 1 to {} requests per second, found {rate:?}",
                    u32::MAX
                )
            })
    })
}

fn parse_quotas(text: &str) -> Result<Pairs<u64>, String> {
    parse_pairs(text, "PREFIX=SIZE", parse_size)
}

fn parse_file_count(text: &str) -> Result<usize, String> {
    match parse_uint(text)? {
        0 => Err("at least 1 rotated file must be kept".to_owned()),
        count => Ok(count),
    }
}

fn parse_min_age(text: &str) -> Result<Duration, String> {
    Some(parse_days(text)?)
        .filter(|age| !age.is_zero())
        .ok_or_else(|| {
            "the minimum age must be greater than 0; omit the flag to disable it".to_owned()
        })
}

#[cfg(test)]
mod tests;
