//! Whether the final settings provide a [`Protection`]. Members and the gRPC proxy share these rules.

use crate::flags::Flags;
use crate::request::{Protection, Side, Subject};

impl Side {
    fn pick(self, for_clients: &'static str, for_peers: &'static str) -> &'static str {
        match self {
            Self::Clients => for_clients,
            Self::Peers => for_peers,
        }
    }
}

impl Subject {
    pub(super) fn protection(self) -> Option<Protection> {
        match self {
            Self::Setting(name) | Self::Misspelled(name) => Protection::of_setting(name),
            Self::Implied(protection) | Self::Contents(protection) => Some(protection),
            Self::Blank(_) | Self::Unknown => None,
        }
    }
}

impl Protection {
    /// The protection that a setting is part of. The other settings of `PROTECTIONS`
    /// protect only through their exact value.
    pub(super) fn of_setting(name: &str) -> Option<Self> {
        let (side, name) = match name.strip_prefix("peer-") {
            Some(name) => (Side::Peers, name),
            None => (Side::Clients, name),
        };
        Some(match name {
            "auto-tls" | "cert-file" | "certs-dir" | "key-file" => Self::Tls(side),
            "client-cert-auth" | "trusted-ca-file" => Self::Authentication(side),
            "client-crl-file" | "crl-file" => Self::Revocation(side),
            _ if name.contains("-allowed-") => Self::AllowedNames(side),
            "archive-key-file" => Self::ArchiveEncryption,
            "cipher-suites" => Self::CipherSuites,
            "root-password-file" => Self::Passwords,
            _ => return None,
        })
    }

    /// The settings that each provide it. Messages recommend the first.
    pub fn settings(self) -> Vec<&'static str> {
        match self {
            Self::Tls(side) => vec![
                side.pick("cert-file", "peer-cert-file"),
                side.pick("auto-tls", "peer-auto-tls"),
            ],
            // A CA alone requires certificates.
            Self::Authentication(side) => {
                vec![side.pick("trusted-ca-file", "peer-trusted-ca-file")]
            }
            Self::Revocation(side) => vec![side.pick("client-crl-file", "peer-crl-file")],
            Self::AllowedNames(side) => vec![
                side.pick("client-cert-allowed-cn", "peer-cert-allowed-cn"),
                side.pick("client-cert-allowed-hostname", "peer-cert-allowed-hostname"),
            ],
            Self::Passwords => vec!["root-password-file"],
            Self::Join => vec!["join"],
            Self::CipherSuites => vec!["cipher-suites"],
            Self::Tls13 => vec!["tls-min-version"],
            Self::ArchiveEncryption => vec!["archive-key-file"],
            Self::AuditLog => vec!["audit-log"],
            Self::Learner => vec!["serve-as-learner"],
            Self::Limits => vec!["user-rate-limit", "prefix-quota", "limits-file"],
            Self::ConfigFile => vec!["config-file"],
        }
    }

    /// Whether `flags` provide it, or have nothing for it to protect. The server checks that a listener uses them.
    pub fn is_in_effect(self, flags: &Flags) -> bool {
        let is_set = || self.settings().iter().any(|name| flags.is_on(name));
        let mut sides = [Side::Clients, Side::Peers].into_iter();
        match self {
            Self::Tls13 => {
                flags.applied.get("tls-min-version") == Some("TLS1.3")
                    || !sides.any(|side| Self::Tls(side).is_in_effect(flags))
            }
            Self::CipherSuites => is_set() || Self::Tls13.is_in_effect(flags),
            Self::ArchiveEncryption => is_set() || !flags.is_on("archive"),
            Self::ConfigFile => flags.from_file,
            // Refusing to start would also keep a setup script from enabling authentication. See `RequiredAuth`.
            Self::Passwords => true,
            _ => is_set(),
        }
    }
}
