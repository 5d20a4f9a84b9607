//! A request for a protection, which `protections` collects and checks.

use varve_client::Secret;

use crate::argv::variable_of;
use crate::flags::declaration;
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

impl Request {
    pub(crate) fn new(source: Source, subject: Subject, value: &str) -> Option<Self> {
        let is_off = |item: &str| {
            let words = ["0", "f", "false", "n", "no", "off"];
            words.iter().any(|word| word.eq_ignore_ascii_case(item))
        };
        let is_harmless = matches!(subject, Subject::Setting(name) if !is_protection(name));
        let request = Self {
            source,
            subject,
            value: value.to_owned().into(),
        };
        (!is_harmless && (request.is_blank() || !items(value).all(is_off))).then_some(request)
    }

    /// Whether the name is the setting's own, and not a guess.
    pub(crate) fn is_exact(&self) -> bool {
        let Subject::Setting(name) = self.subject else {
            return false;
        };
        match &self.source {
            Source::Flag(_) => true,
            Source::Variable(given) => *given == variable_of(name),
            Source::Key(path) => declaration(name)
                .and_then(|setting| setting.key.as_ref())
                .is_some_and(|key| key.eq_ignore_ascii_case(path)),
        }
    }

    /// Whether one of Varve's own protections has no value, as after a failed substitution. Templates for etcd leave
    /// its settings empty on purpose.
    pub(crate) fn is_blank(&self) -> bool {
        let is_own = |name| declaration(name).is_some_and(|setting| setting.is_varve_only);
        items(self.value.as_str()).next().is_none()
            && matches!(self.subject, Subject::Setting(name) if is_own(name))
            && self.is_exact()
    }

    /// Whether one of the `flags` sets what this asks for. An empty flag does not satisfy itself.
    pub(crate) fn is_set_by<'a>(&self, mut flags: impl Iterator<Item = &'a String>) -> bool {
        let is_blank_flag = matches!(self.source, Source::Flag(_)) && self.is_blank();
        !is_blank_flag
            && matches!(self.subject, Subject::Setting(name) if flags.any(|flag| flag == name))
    }
}
