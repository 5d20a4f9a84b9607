//! A request for a protection, which `protections` collects and checks.

use varve_client::Secret;

/// The settings whose loss would weaken access control, encryption, the archive or a member's role.
pub(crate) const PROTECTIONS: &[&str] = &[
    "archive",
    "archive-keep",
    "archive-key-file",
    "archive-lag",
    "archive-max-bytes",
    "audit-log",
    "auth-token",
    "auth-token-ttl",
    "auto-tls",
    "bcrypt-cost",
    "cert-file",
    "certs-dir",
    "cipher-suites",
    "client-cert-allowed-cn",
    "client-cert-allowed-hostname",
    "client-cert-auth",
    "client-crl-file",
    "config-file",
    "discovery-cacert",
    "discovery-cert",
    "host-whitelist",
    "join",
    "key-file",
    "limits-file",
    "listen-client-urls",
    "listen-peer-urls",
    "peer-auto-tls",
    "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname",
    "peer-cert-file",
    "peer-client-cert-auth",
    "peer-crl-file",
    "peer-key-file",
    "peer-trusted-ca-file",
    "prefix-quota",
    "serve-as-learner",
    "tls-min-version",
    "trusted-ca-file",
    "user-rate-limit",
];

pub(crate) fn is_protection(flag: &str) -> bool {
    PROTECTIONS.contains(&flag)
}

/// A flag, a variable or a key that turns a protection on.
#[derive(Debug)]
pub struct Request {
    pub(crate) source: Source,
    pub(crate) subject: Subject,
    pub(crate) value: Secret<String>,
}

/// The name that the operator has written.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Flag(String),
    Variable(String),
    Key(String),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Subject {
    /// The name of its flag.
    Setting(&'static str),
    /// An unknown key about TLS or the archive.
    Unknown,
    /// An unknown `ETCD_ARCHIVE_*` variable. Without an archive, it belongs to an installation script.
    UnknownOfArchive,
}
