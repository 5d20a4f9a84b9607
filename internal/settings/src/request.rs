//! A request for a protection, which `protections` collects and checks.

use varve_client::Secret;

use crate::syntax::items;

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
    "discovery-insecure-transport",
    "host-whitelist",
    "join",
    "join-trusted-ca-file",
    "key-file",
    "limits-file",
    "listen-client-http-urls",
    "listen-client-urls",
    "listen-metrics-urls",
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
    "root-password-file",
    "serve-as-learner",
    "tls-min-version",
    "trusted-ca-file",
    "user-rate-limit",
];

pub(crate) fn is_protection(flag: &str) -> bool {
    PROTECTIONS.contains(&flag)
}

/// Whether a value is empty, or turns its setting off.
pub(crate) fn is_off(value: &str) -> bool {
    let words = [
        "0", "disable", "disabled", "f", "false", "n", "no", "none", "off",
    ];
    items(value).all(|item| words.iter().any(|word| word.eq_ignore_ascii_case(item)))
}

pub(crate) fn has_tls_url(urls: &str) -> bool {
    let urls = urls.to_ascii_lowercase();
    urls.contains("https:") || urls.contains("unixs:")
}

/// Whom a TLS setting is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    Clients,
    Peers,
}

/// What a member does to protect itself or its data, whichever settings make it do so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    Tls(Side),
    /// Callers need a certificate.
    Authentication(Side),
    /// Callers need a user.
    Passwords,
    Revocation(Side),
    AllowedNames(Side),
    CipherSuites,
    Tls13,
    ArchiveEncryption,
    AuditLog,
    Join,
    Learner,
    Limits,
    /// Whatever a configuration file asks for.
    ConfigFile,
}

/// A flag, a variable or a key that turns a protection on.
#[derive(Debug)]
pub struct Request {
    pub(crate) source: Source,
    pub(crate) subject: Subject,
    pub(crate) value: Secret<String>,
    /// The name is not a setting's, but is at most one typo from a real name. No flag overrules such a request.
    pub(crate) is_misnamed: bool,
}

impl Request {
    pub(crate) fn new(source: Source, subject: Subject, value: &str) -> Self {
        let value = value.to_owned().into();
        Self {
            source,
            subject,
            value,
            is_misnamed: false,
        }
    }

    pub(crate) fn is_blank(&self) -> bool {
        matches!(self.subject, Subject::Blank(_))
    }

    /// Whether one of the `flags` overrules this. An empty flag does not overrule itself.
    pub(crate) fn is_set_by<'a>(&self, mut flags: impl Iterator<Item = &'a String>) -> bool {
        match (self.subject, &self.source) {
            _ if self.is_misnamed => false,
            (Subject::Blank(_), Source::Flag(_)) => false,
            (Subject::Setting(name) | Subject::Blank(name) | Subject::Misspelled(name), _) => {
                flags.any(|flag| flag == name)
            }
            _ => false,
        }
    }
}

/// The name that the operator has written.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Flag(String),
    Variable(String),
    Key(String),
}

/// What a request asks for, and how that is known.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Subject {
    /// It has the name of this setting, with at most one typo.
    Setting(&'static str),
    /// It is this setting of Varve's own, but has no value.
    Blank(&'static str),
    /// Its name resembles this setting's, or is in the wrong place.
    Misspelled(&'static str),
    /// A word of its name speaks of this.
    Implied(Protection),
    /// Its value is a certificate, a key or another file for this.
    Contents(Protection),
    /// It is about the archive or in a TLS block, and resembles no setting.
    Unknown,
}
