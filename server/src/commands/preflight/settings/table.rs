//! The settings in which a new member can harm a cluster by differing from its voters.
//!
//! The defaults here are etcd's, which apply to a voter that does not set the flag.
use varve_syntax::parse_bool;
use varve_tls::{TlsFiles, TlsVersion};

use crate::config::{Config, TokenKind};

const BYPASS: &str = "clients could bypass the voters' restriction through this member";
const UNLIMITED: i64 = i64::MAX;
const TOKENS: [&str; 3] = ["simple", "jwt", ""];

/// How a setting is represented as a number.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Number,
    /// Bytes, or [`UNLIMITED`].
    Quota,
    Switch,
    /// A switch that is also this feature gate.
    Gate(&'static str),
    /// A switch that this CA flag also turns on.
    ClientAuth(&'static str),
    /// A position in [`TOKENS`].
    Token,
    /// Whether a path is set.
    File,
    /// 0 if empty, which allows everything. 1 if it has all of this member's entries, or else 2.
    AllowList,
    /// The minor version of TLS.
    TlsVersion,
}

pub(super) struct Setting {
    /// Without dashes and `experimental-`.
    pub(super) flag: &'static str,
    pub(super) kind: Kind,
    pub(super) metric: Option<&'static str>,
    pub(super) own: i64,
    pub(super) default: i64,
    /// Called with this member's value and a voter's.
    pub(super) is_safe: fn(&i64, &i64) -> bool,
    pub(super) harm: &'static str,
    /// This member's entries in a [`Kind::AllowList`].
    allowed: Vec<String>,
}

impl Setting {
    /// A number that must be equal on all members.
    fn equal(flag: &'static str, own: impl TryInto<i64>, default: i64, harm: &'static str) -> Self {
        let own = own.try_into().unwrap_or(i64::MAX);
        Self {
            flag,
            kind: Kind::Number,
            metric: None,
            own,
            default,
            is_safe: i64::eq,
            harm,
            allowed: Vec::new(),
        }
    }

    fn allow_list(flag: &'static str, own: &[String]) -> Self {
        Self {
            allowed: own.to_vec(),
            ..Self::equal(flag, !own.is_empty(), 0, BYPASS)
        }
        .of(Kind::AllowList)
        .or_higher()
    }

    fn of(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    fn in_metric(self, name: &'static str) -> Self {
        Self {
            metric: Some(name),
            ..self
        }
    }

    fn or_higher(self) -> Self {
        Self {
            is_safe: i64::ge,
            ..self
        }
    }

    fn or_lower(self) -> Self {
        Self {
            is_safe: i64::le,
            ..self
        }
    }

    pub(super) fn label(&self) -> String {
        match self.kind {
            Kind::Gate(name) => format!("feature gate {name}"),
            _ => format!("--{}", self.flag),
        }
    }

    pub(super) fn parse(&self, text: &str) -> Option<i64> {
        match self.kind {
            Kind::File | Kind::AllowList if text.is_empty() => Some(0),
            Kind::File => Some(1),
            Kind::AllowList => {
                let is_listed = |own: &String| text.split(',').any(|name| name == own);
                Some(if self.allowed.iter().all(is_listed) {
                    1
                } else {
                    2
                })
            }
            Kind::TlsVersion => TlsVersion::parse(text).map(minor),
            Kind::Number => text.parse().ok(),
            Kind::Quota => text
                .parse()
                .ok()
                .map(|bytes| if bytes > 0 { bytes } else { UNLIMITED }),
            Kind::Token => (0..)
                .zip(TOKENS)
                .find(|(_, name)| text.split(',').next() == Some(name))
                .map(|(at, _)| at),
            Kind::Switch | Kind::Gate(_) | Kind::ClientAuth(_) => {
                parse_bool(text).ok().map(i64::from)
            }
        }
    }

    pub(super) fn show(&self, value: i64) -> String {
        match (self.kind, value) {
            (Kind::Quota, UNLIMITED) => "unlimited",
            (Kind::Number | Kind::Quota, _) => return value.to_string(),
            (Kind::TlsVersion, _) => return format!("TLS1.{value}"),
            (Kind::File | Kind::AllowList, 0) => "unset",
            (Kind::File | Kind::AllowList, 1) => "set",
            (Kind::AllowList, _) => "set without some of these entries",
            (Kind::Token, 0) => "simple",
            (Kind::Token, 1) => "jwt",
            (Kind::Token, _) | (_, 0) => "off",
            _ => "on",
        }
        .to_owned()
    }
}

pub(super) fn settings(config: &Config) -> Vec<Setting> {
    const LEASES: &str = "the members would keep different lease times";
    const QUOTA: &str = "this member would fill up first and reject writes, and could raise NOSPACE for the whole cluster";
    const LEARNERS: &str =
        "the member lists would diverge if a learner is added while this member cannot reach etcd";
    const LOGINS: &str = "the voters would apply this member's logins with the wrong kind of token";
    let verifies = |tls: Option<&TlsFiles>| {
        tls.is_some_and(|tls| tls.client_cert_auth || tls.trusted_ca.is_some())
    };
    let token = match config.auth.token {
        TokenKind::Simple => 0,
        TokenKind::Jwt(_) => 1,
        _ => 2,
    };
    let (quota, checkpoints) = (
        config.quota_backend_bytes.unwrap_or(UNLIMITED),
        config.lease_checkpoints,
    );
    let mut settings = vec![
        Setting::equal("quota-backend-bytes", quota, 2 << 30, QUOTA)
            .of(Kind::Quota)
            .in_metric("etcd_server_quota_backend_bytes")
            .or_higher(),
        Setting::equal("max-learners", config.max_learners, 1, LEARNERS)
            .in_metric("varve_server_max_learners"),
        Setting::equal("enable-lease-checkpoint", checkpoints.enabled, 0, LEASES)
            .of(Kind::Gate("LeaseCheckpoint")),
        Setting::equal(
            "enable-lease-checkpoint-persist",
            checkpoints.persist,
            0,
            LEASES,
        )
        .of(Kind::Gate("LeaseCheckpointPersist")),
        // It determines the minimum TTL with which a lease grant is applied.
        Setting::equal(
            "election-timeout",
            config.election_timeout.as_millis(),
            1000,
            LEASES,
        ),
        Setting::equal("auth-token", token, 0, LOGINS).of(Kind::Token),
        Setting::equal("bcrypt-cost", config.auth.bcrypt_cost, 10, BYPASS).or_higher(),
        Setting::equal(
            "max-request-bytes",
            config.max_request_bytes,
            3 << 19,
            BYPASS,
        )
        .or_lower(),
        Setting::equal("max-txn-ops", config.max_txn_ops, 128, BYPASS).or_lower(),
        Setting::equal("enable-v2", config.enable_v2, 0, BYPASS)
            .of(Kind::Switch)
            .or_lower(),
        Setting::equal(
            "strict-reconfig-check",
            config.strict_reconfig_check,
            1,
            BYPASS,
        )
        .of(Kind::Switch)
        .or_higher(),
        Setting::equal(
            "client-cert-auth",
            verifies(config.client_tls.as_ref()),
            0,
            BYPASS,
        )
        .of(Kind::ClientAuth("trusted-ca-file"))
        .or_higher(),
        Setting::equal(
            "peer-client-cert-auth",
            verifies(config.peer_tls.as_ref()),
            0,
            BYPASS,
        )
        .of(Kind::ClientAuth("peer-trusted-ca-file"))
        .or_higher(),
    ];
    settings.extend(tls_restrictions(config));
    settings
}

fn tls_restrictions(config: &Config) -> [Setting; 8] {
    let client = config.client_tls.clone().unwrap_or_default();
    let peer = config.peer_tls.clone().unwrap_or_default();
    let limits = &config.tls_limits;
    let crl = |flag, tls: &TlsFiles| {
        Setting::equal(flag, tls.crl.is_some(), 0, BYPASS)
            .of(Kind::File)
            .or_higher()
    };
    [
        Setting::allow_list("client-cert-allowed-hostname", &client.allowed_hostnames),
        Setting::allow_list("peer-cert-allowed-hostname", &peer.allowed_hostnames),
        Setting::allow_list("peer-cert-allowed-cn", &peer.allowed_cns),
        Setting::allow_list("cipher-suites", &limits.cipher_suites),
        crl("client-crl-file", &client),
        crl("peer-crl-file", &peer),
        Setting::equal(
            "peer-skip-client-san-verification",
            peer.skip_client_san_verification,
            0,
            BYPASS,
        )
        .of(Kind::Switch)
        .or_lower(),
        Setting::equal(
            "tls-min-version",
            limits.min_version.map_or(2, minor),
            2,
            BYPASS,
        )
        .of(Kind::TlsVersion)
        .or_higher(),
    ]
}

fn minor(version: TlsVersion) -> i64 {
    if version == TlsVersion::V12 { 2 } else { 3 }
}
