//! From the keys of a configuration file to the flags they stand for.
//!
//! Source: the fields of `Config`, `configJSON` and `securityConfig` in etcd's `server/embed/config.go`, releases 3.4 to
//! 3.7. Go reads a value only into a field of its type: `name: 5` is an error, and a duration is a number of
//! nanoseconds. It takes keys in any case and passes over those it does not know.

use super::yaml::{self, Value};
use crate::config::known;

/// One value of the file, as the flag of that name takes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::config) struct Setting {
    /// The key, behind those of the blocks around it.
    pub key: String,
    /// Name of the flag, without dashes.
    pub flag: &'static str,
    /// Its value.
    pub value: String,
}

/// What a file says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::config) struct Settings {
    /// In the order of the file; the last of a name counts.
    pub known: Vec<Setting>,
    /// Keys that nothing reads.
    pub unknown: Vec<String>,
    /// Keys that etcd has removed and whose value has the wrong type, each with the reason.
    pub stale: Vec<(String, String)>,
}

/// The type of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Text,
    Texts,
    Bool,
    /// Not negative.
    Count,
    Number,
    /// A duration.
    Nanoseconds,
    /// A duration of one of Varve's own settings: text such as `7d`, or nanoseconds.
    Duration,
    /// Text such as `100MiB`, or a number of bytes.
    Size,
    /// A boolean, or the name of a mode.
    Mode,
    /// Keys of its own.
    Block,
}

use Kind::{Block, Bool, Count, Nanoseconds, Number, Text, Texts};

/// Keys that are named as their flags.
const NAMED_AS_FLAGS: &[(Kind, &[&str])] = &[
    (
        Text,
        &[
            "advertise-client-urls",
            "archive",
            "archive-key-file",
            "audit-log",
            "auth-token",
            "auto-compaction-mode",
            "auto-compaction-retention",
            "backend",
            "backend-bbolt-freelist-type",
            "compat-version",
            "cors",
            "data-dir",
            "discovery",
            "discovery-fallback",
            "discovery-proxy",
            "discovery-srv",
            "discovery-srv-name",
            "distributed-tracing-address",
            "distributed-tracing-instance-id",
            "distributed-tracing-service-name",
            "experimental-backend-bbolt-freelist-type",
            "experimental-distributed-tracing-address",
            "experimental-distributed-tracing-instance-id",
            "experimental-distributed-tracing-service-name",
            "experimental-enable-v2v3",
            "feature-gates",
            "host-whitelist",
            "initial-advertise-peer-urls",
            "initial-cluster",
            "initial-cluster-state",
            "initial-cluster-token",
            "limits-file",
            "listen-client-http-urls",
            "listen-client-urls",
            "listen-metrics-urls",
            "listen-peer-urls",
            "log-format",
            "log-level",
            "log-package-levels",
            "log-rotation-config-json",
            "logger",
            "metrics",
            "name",
            "proxy",
            "tls-max-version",
            "tls-min-version",
            "v2-deprecation",
            "wal-dir",
        ],
    ),
    (
        Texts,
        &[
            "cipher-suites",
            "disable-actions",
            "log-output",
            "log-outputs",
            "prefix-quota",
            "user-rate-limit",
        ],
    ),
    (
        Bool,
        &[
            "auto-rejoin",
            "auto-repair",
            "serve-as-learner",
            "debug",
            "enable-distributed-tracing",
            "enable-grpc-gateway",
            "enable-log-rotation",
            "enable-pprof",
            "enable-v2",
            "experimental-compact-hash-check-enabled",
            "experimental-enable-distributed-tracing",
            "experimental-enable-lease-checkpoint",
            "experimental-enable-lease-checkpoint-persist",
            "experimental-initial-corrupt-check",
            "experimental-memory-mlock",
            "experimental-peer-skip-client-san-verification",
            "experimental-stop-grpc-service-on-defrag",
            "experimental-txn-mode-write-with-shared-buffer",
            "fair-admission",
            "force-new-cluster",
            "initial-election-tick-advance",
            "memory-mlock",
            "pre-vote",
            "strict-reconfig-check",
            "unsafe-no-fsync",
        ],
    ),
    (
        Count,
        &[
            "audit-log-max-files",
            "auth-token-ttl",
            "bcrypt-cost",
            "bootstrap-defrag-threshold-megabytes",
            "election-timeout",
            "experimental-bootstrap-defrag-threshold-megabytes",
            "heartbeat-interval",
            "max-concurrent-streams",
            "max-snapshots",
            "max-txn-ops",
            "max-wals",
            "proxy-dial-timeout",
            "proxy-failure-wait",
            "proxy-read-timeout",
            "proxy-refresh-interval",
            "proxy-write-timeout",
            "scrub-rate",
            "self-signed-cert-validity",
            "snapshot-catchup-entries",
            "snapshot-count",
        ],
    ),
    (
        Number,
        &[
            "backend-batch-limit",
            "compaction-batch-limit",
            "distributed-tracing-sampling-rate",
            "experimental-compaction-batch-limit",
            "experimental-distributed-tracing-sampling-rate",
            "leader-priority",
            "max-learners",
        ],
    ),
    (
        Kind::Duration,
        &["archive-keep", "archive-lag", "nospace-auto-compact"],
    ),
    (
        Kind::Size,
        &[
            "archive-max-bytes",
            "audit-log-max-bytes",
            "max-in-flight-bytes",
            "max-request-bytes",
            "quota-backend-bytes",
        ],
    ),
    (Kind::Mode, &["console"]),
    (
        Nanoseconds,
        &[
            "backend-batch-interval",
            "compact-hash-check-time",
            "compaction-sleep-interval",
            "corrupt-check-time",
            "downgrade-check-time",
            "experimental-compact-hash-check-time",
            "experimental-compaction-sleep-interval",
            "experimental-corrupt-check-time",
            "experimental-downgrade-check-time",
            "experimental-warning-apply-duration",
            "experimental-warning-unary-request-duration",
            "experimental-watch-progress-notify-interval",
            "grpc-keepalive-interval",
            "grpc-keepalive-min-time",
            "grpc-keepalive-timeout",
            "warning-apply-duration",
            "warning-unary-request-duration",
            "watch-progress-notify-interval",
        ],
    ),
    (
        Block,
        &[
            "client-transport-security",
            "discovery-config",
            "discovery-config.client",
            "discovery-config.client.auth",
            "discovery-config.client.secure",
            "peer-transport-security",
            "socket-options",
        ],
    ),
];

/// The other keys, with those of the blocks around them, and their flags.
const NAMED_OTHERWISE: &[(&str, &str, Kind)] = &[
    (
        "experimental-snapshot-catch-up-entries",
        "experimental-snapshot-catchup-entries",
        Count,
    ),
    ("client-transport-security.cert-file", "cert-file", Text),
    ("client-transport-security.key-file", "key-file", Text),
    (
        "client-transport-security.client-cert-file",
        "client-cert-file",
        Text,
    ),
    (
        "client-transport-security.client-key-file",
        "client-key-file",
        Text,
    ),
    (
        "client-transport-security.client-cert-auth",
        "client-cert-auth",
        Bool,
    ),
    (
        "client-transport-security.trusted-ca-file",
        "trusted-ca-file",
        Text,
    ),
    ("client-transport-security.auto-tls", "auto-tls", Bool),
    (
        "client-transport-security.allowed-cn",
        CLIENT_ALLOWED_CN,
        Texts,
    ),
    (
        "client-transport-security.allowed-hostname",
        "client-cert-allowed-hostname",
        Texts,
    ),
    (
        "client-transport-security.skip-client-san-verification",
        CLIENT_SKIP_SAN,
        Bool,
    ),
    ("peer-transport-security.cert-file", "peer-cert-file", Text),
    ("peer-transport-security.key-file", "peer-key-file", Text),
    (
        "peer-transport-security.client-cert-file",
        "peer-client-cert-file",
        Text,
    ),
    (
        "peer-transport-security.client-key-file",
        "peer-client-key-file",
        Text,
    ),
    (
        "peer-transport-security.client-cert-auth",
        "peer-client-cert-auth",
        Bool,
    ),
    (
        "peer-transport-security.trusted-ca-file",
        "peer-trusted-ca-file",
        Text,
    ),
    ("peer-transport-security.auto-tls", "peer-auto-tls", Bool),
    (
        "peer-transport-security.allowed-cn",
        "peer-cert-allowed-cn",
        Texts,
    ),
    (
        "peer-transport-security.allowed-hostname",
        "peer-cert-allowed-hostname",
        Texts,
    ),
    (
        "peer-transport-security.skip-client-san-verification",
        "peer-skip-client-san-verification",
        Bool,
    ),
    ("socket-options.reuse-port", "socket-reuse-port", Bool),
    ("socket-options.reuse-address", "socket-reuse-address", Bool),
    ("discovery-config.token", "discovery-token", Text),
    (
        "discovery-config.client.endpoints",
        "discovery-endpoints",
        Texts,
    ),
    (
        "discovery-config.client.dial-timeout",
        "discovery-dial-timeout",
        Nanoseconds,
    ),
    (
        "discovery-config.client.request-timeout",
        "discovery-request-timeout",
        Nanoseconds,
    ),
    (
        "discovery-config.client.keepalive-time",
        "discovery-keepalive-time",
        Nanoseconds,
    ),
    (
        "discovery-config.client.keepalive-timeout",
        "discovery-keepalive-timeout",
        Nanoseconds,
    ),
    (
        "discovery-config.client.secure.cert",
        "discovery-cert",
        Text,
    ),
    ("discovery-config.client.secure.key", "discovery-key", Text),
    (
        "discovery-config.client.secure.cacert",
        "discovery-cacert",
        Text,
    ),
    (
        "discovery-config.client.secure.insecure-transport",
        "discovery-insecure-transport",
        Bool,
    ),
    (
        "discovery-config.client.secure.insecure-skip-tls-verify",
        "discovery-insecure-skip-tls-verify",
        Bool,
    ),
    (
        "discovery-config.client.auth.username",
        "discovery-user",
        Text,
    ),
    (
        "discovery-config.client.auth.password",
        "discovery-password",
        Text,
    ),
];

/// Common names that clients' certificates may have: a setting that etcd has in its file alone.
pub(super) const CLIENT_ALLOWED_CN: &str = "client-cert-allowed-cn";
/// Whether the addresses in a client's certificate are not compared with where it connects from: in the file alone, too.
pub(super) const CLIENT_SKIP_SAN: &str = "client-skip-client-san-verification";

/// Reads a file's text.
///
/// # Errors
/// What is wrong, and with which key.
pub(in crate::config) fn read(text: &str) -> Result<Settings, String> {
    let mut settings = Settings::default();
    match yaml::parse(text)? {
        Value::Null => {}
        Value::Map(entries) => settings.take("", entries)?,
        other => return Err(format!("expected a mapping, found {}", name(&other))),
    }
    Ok(settings)
}

impl Settings {
    /// Takes the entries of a block.
    fn take(&mut self, block: &str, entries: Vec<(String, Value)>) -> Result<(), String> {
        for (key, value) in entries {
            let key = format!("{block}{key}");
            let Some((flag, kind)) = field(&key) else {
                self.unknown.push(key);
                continue;
            };
            let value = match (kind, value) {
                // It leaves the default.
                (_, Value::Null) => continue,
                (Block, Value::Map(entries)) => {
                    self.take(&format!("{key}."), entries)?;
                    continue;
                }
                // Older releases accept a single name here.
                (Texts, Value::Text(name)) if flag.contains("-allowed-") => name,
                (Texts, Value::Text(list)) if known::OWN.contains(&flag) => list,
                (_, value) => match kind.read(&value) {
                    Ok(value) => value,
                    Err(what) if known::is_removed(flag) => {
                        self.stale
                            .push((key, format!("expected {}, found {what}", kind.name())));
                        continue;
                    }
                    Err(what) => {
                        return Err(format!("{key} must be {}, found {what}", kind.name()));
                    }
                },
            };
            self.known.push(Setting { key, flag, value });
        }
        Ok(())
    }
}

/// The flag of a key, and its type.
fn field(key: &str) -> Option<(&'static str, Kind)> {
    let same = |name: &str| name.eq_ignore_ascii_case(key);
    let as_flag = NAMED_AS_FLAGS.iter().find_map(|(kind, names)| {
        let name = names.iter().find(|name| same(name))?;
        Some((*name, *kind))
    });
    as_flag.or_else(|| {
        let (_, flag, kind) = NAMED_OTHERWISE.iter().find(|(name, ..)| same(name))?;
        Some((*flag, *kind))
    })
}

impl Kind {
    const fn name(self) -> &'static str {
        match self {
            Text => "a string (quote values that look like numbers or booleans)",
            Texts => "a list of strings",
            Bool => "true or false",
            Count => "a non-negative integer",
            Number => "an integer",
            Nanoseconds => "an integer number of nanoseconds",
            Self::Duration => "a duration such as 5s",
            Self::Size => "a size such as 100MiB",
            Self::Mode => "true, false or the name of a mode",
            Block => "a mapping",
        }
    }

    /// The value as its flag takes it; otherwise what it is instead.
    fn read(self, value: &Value) -> Result<String, String> {
        let fits = |number: i128| match self {
            Count => u64::try_from(number).is_ok(),
            // The flag checks its own range.
            Self::Size => true,
            _ => i64::try_from(number).is_ok(),
        };
        match (self, value) {
            (Text | Self::Duration | Self::Size | Self::Mode, Value::Text(text)) => {
                Ok(text.clone())
            }
            (Bool | Self::Mode, Value::Bool(value)) => Ok(value.to_string()),
            (Count | Number | Self::Size, Value::Integer(number)) if fits(*number) => {
                Ok(number.to_string())
            }
            (Nanoseconds | Self::Duration, Value::Integer(number)) if fits(*number) => {
                Ok(format!("{number}ns"))
            }
            (Texts, Value::List(values)) => {
                let texts = values.iter().filter(|value| **value != Value::Null);
                let texts: Result<Vec<_>, _> = texts.map(|value| Text.read(value)).collect();
                Ok(texts?.join(","))
            }
            (_, Value::Integer(number)) => Err(number.to_string()),
            (_, Value::Fraction(number)) => Err(number.clone()),
            (_, other) => Err(name(other).to_owned()),
        }
    }
}

fn name(value: &Value) -> &'static str {
    match value {
        Value::Null => "nothing",
        Value::Bool(_) => "a boolean",
        Value::Integer(_) | Value::Fraction(_) => "a number",
        Value::Text(_) => "a string",
        Value::List(_) => "a list",
        Value::Map(_) => "a mapping",
    }
}

#[cfg(test)]
mod tests;
