//! A setting has the same effect as a flag, a variable and a file key.
use serde_json::{Value, json};
use varve_settings::declare::Declaration;
use varve_settings::flags::{DECLARATIONS, declaration};
use varve_settings::syntax::Kind;

use super::*;

/// Returns a valid value other than the default.
fn sample(setting: &Declaration) -> &'static str {
    match (setting.name.as_str(), setting.kind) {
        ("advertise-host", _) => "host:7",
        ("archive", _) => "file:///archive",
        ("auth-token", _) => "jwt,sign-method=HS256",
        ("auto-compaction-mode", _) => "revision",
        ("backend", _) => "lsm",
        ("backend-bbolt-freelist-type", _) => "array",
        ("cipher-suites", _) => "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        ("compat-version", _) => "3.5",
        ("console", _) => "write",
        ("disable-actions", _) => "early_election,proposal_retry",
        ("discovery-fallback", _) => "proxy",
        ("election-timeout", _) => "2000",
        ("experimental-txn-mode-write-with-shared-buffer", _) => "false",
        ("feature-gates", _) => "LeaseCheckpoint=true",
        ("initial-cluster", _) => "default=http://127.0.0.1:7",
        ("initial-cluster-state", _) => "existing",
        ("listen-client-urls" | "listen-peer-urls", _) => "https://127.0.0.1:7",
        ("limits-file", _) => "/dev/null",
        ("log-format", _) => "console",
        ("log-level", _) => "warn",
        ("log-rotation-config-json", _) => r#"{"maxsize":7}"#,
        ("logger", _) => "capnslog",
        ("metrics", _) => "extensive",
        ("prefix-quota" | "user-rate-limit", _) => "a=7,b=8",
        ("proxy", _) => "readonly",
        ("tls-min-version" | "tls-max-version", _) => "TLS1.3",
        ("v2-deprecation", _) => "write-only-skip-check",
        (_, Kind::Bool) if setting.default == Some("true") => "false",
        (_, Kind::Bool) => "true",
        (_, Kind::Duration | Kind::Nanoseconds) => "7s",
        _ if setting.value_name == "SIZE" => "8MiB",
        _ if setting.value_name == "URLS" => "http://127.0.0.1:7",
        _ => "7",
    }
}

/// Returns the settings without which `name` is invalid or has no effect. The list may include `name`.
fn prerequisites(name: &str) -> &'static [&'static str] {
    match name {
        // With these, the directory is not read.
        "advertise-host" | "certs-dir" => &[
            "advertise-host",
            "certs-dir",
            "cert-file",
            "key-file",
            "peer-cert-file",
            "peer-key-file",
            "peer-cert-allowed-cn",
        ],
        "auto-compaction-mode" => &["auto-compaction-retention"],
        "compact-hash-check-time" => &["experimental-compact-hash-check-enabled"],
        "discovery-fallback" | "discovery-proxy" => &["discovery"],
        "discovery-srv" | "discovery-srv-name" => &["discovery-srv"],
        "enable-log-rotation" | "log-rotation-config-json" => {
            &["enable-log-rotation", "log-outputs"]
        }
        "enable-v2" => &["compat-version"],
        "experimental-enable-lease-checkpoint-persist" => &["feature-gates"],
        "auto-tls" => &["listen-client-urls", "advertise-client-urls"],
        "listen-client-urls" => &["advertise-client-urls", "auto-tls"],
        "listen-peer-urls" => &["peer-auto-tls"],
        "peer-auto-tls" => &["listen-peer-urls"],
        _ if name.starts_with("archive-") => &["archive"],
        _ if name.starts_with("audit-log-") => &["audit-log"],
        _ if name.starts_with("discovery-") => {
            &["discovery-endpoints", "discovery-token", "discovery-user"]
        }
        _ if name.starts_with("distributed-") => &["enable-distributed-tracing"],
        _ if name.starts_with("join-") => &["join", "join-cert-file", "join-key-file"],
        _ if name.starts_with("peer-") => &[
            "listen-peer-urls",
            "peer-cert-file",
            "peer-key-file",
            "peer-client-cert-file",
            "peer-client-key-file",
            "peer-trusted-ca-file",
        ],
        _ if name.starts_with("client-") || name.ends_with("-file") => &[
            "listen-client-urls",
            "advertise-client-urls",
            "cert-file",
            "key-file",
            "client-cert-file",
            "client-key-file",
            "trusted-ca-file",
        ],
        _ => &[],
    }
}

/// A setting under its current or its deprecated names.
#[derive(Clone, Copy)]
struct Spelling {
    setting: &'static Declaration,
    flag: &'static str,
    key: Option<&'static str>,
}

impl Spelling {
    fn current(setting: &'static Declaration) -> Self {
        Self {
            setting,
            flag: &setting.name,
            key: setting.key.as_deref(),
        }
    }

    fn deprecated(setting: &'static Declaration) -> Option<Self> {
        Some(Self {
            setting,
            flag: setting.alias.as_deref()?,
            key: setting.alias_key.as_deref(),
        })
    }
}

fn describe(run: Result<Run, ConfigError>) -> Result<String, ConfigError> {
    let mut config = run?.config;
    // Each source has its own spellings, which the flags for etcd keep.
    if !config.has_shorthands {
        config.etcd_command_line = varve_settings::for_etcd::CommandLine::default();
    }
    // `Debug` hides the password.
    let user = match &config.discovery {
        Some(Discovery::Endpoints { client, .. }) => client.user.as_ref(),
        _ => None,
    };
    let described = format!("{config:?} {user:?}");
    // The refusal quotes the setting as its source spells it.
    Ok(match &config.required_auth {
        Some(required) => described.replace(&format!("{:?}", required.setting()), "SETTING"),
        None => described,
    })
}

fn from_flags(given: &[Spelling]) -> Result<String, ConfigError> {
    let flag = |one: &Spelling| format!("--{}={}", one.flag, sample(one.setting));
    let args: Vec<_> = given.iter().map(flag).collect();
    let args: Vec<_> = args.iter().map(String::as_str).collect();
    describe(parse_with(&args, &Environment::default()))
}

fn from_variables(given: &[Spelling]) -> Result<String, ConfigError> {
    let mut environment = Environment::default();
    for one in given {
        let name = format!("ETCD_{}", one.flag.to_uppercase().replace('-', "_"));
        environment
            .variables
            .push((name, sample(one.setting).to_owned()));
    }
    describe(parse_with(&[], &environment))
}

fn from_file(given: &[Spelling]) -> Result<String, ConfigError> {
    let mut document = json!({});
    for one in given {
        let (path, text) = (one.key.unwrap().split('.'), sample(one.setting));
        *path.fold(&mut document, |block, key| &mut block[key]) = match one.setting.kind {
            Kind::Bool | Kind::Count | Kind::Number => text.parse().unwrap(),
            Kind::Nanoseconds => json!(varve_syntax::parse_duration(text).unwrap().as_nanos()),
            Kind::Texts => text.split(',').collect(),
            _ => Value::from(text),
        };
    }
    describe(file::beside(&document.to_string(), &[], &[]))
}

#[test]
fn every_setting_has_the_same_effect_from_every_source() {
    let selects_source = |name: &str| matches!(name, "version" | "config-file");
    for setting in DECLARATIONS
        .iter()
        .filter(|setting| !selects_source(&setting.name))
    {
        let name = setting.name.as_str();
        let others = prerequisites(name).iter().filter(|other| **other != name);
        let others: Vec<_> = others
            .map(|other| Spelling::current(declaration(other).unwrap()))
            .collect();
        let mut results = Vec::new();
        for spelling in [Spelling::current(setting)]
            .into_iter()
            .chain(Spelling::deprecated(setting))
        {
            let given = [&others[..], &[spelling]].concat();
            if setting.has_flag {
                results.extend([from_flags(&given), from_variables(&given)]);
            }
            results.extend(spelling.key.map(|_| from_file(&given)));
        }
        results.dedup();
        assert!(matches!(results[..], [Ok(_)]), "{name}: {results:#?}");
        assert_ne!(results[0], from_flags(&others), "{name}");
        assert!(
            !setting.is_varve_only || setting.has_flag && setting.key.is_some(),
            "{name}"
        );
    }
}

#[test]
fn a_file_accepts_a_scrub_rate_with_a_unit() {
    let run = file::beside("scrub-rate: 8MiB", &[], &[]).unwrap();
    assert_eq!(run.config.scrub_rate, 8 << 20);
}

#[test]
fn the_default_priority_is_the_one_assumed_for_peers() {
    assert_eq!(
        parse(&[]).unwrap().leader_priority,
        varve_raftnode::DEFAULT_LEADER_PRIORITY
    );
}

#[test]
fn debug_hides_passwords() {
    let args = [
        "--discovery-endpoints=a:1",
        "--discovery-token=t",
        "--discovery-user=alice",
    ];
    let environment = env(&[("ETCD_DISCOVERY_PASSWORD", "hunter2")]);
    let run = parse_with(&args, &environment).unwrap();
    let flags = Flags::read(&["--discovery-user=alice:hunter2".to_owned()]).unwrap();
    let builder = crate::Server::builder().flag("discovery-password", "hunter2");
    let shown = format!("{environment:?} {run:?} {flags:?} {builder:?}");
    assert!(
        shown.contains("alice") && !shown.contains("hunter2"),
        "{shown}"
    );
}

#[test]
fn messages_hide_the_password_in_a_malformed_url() {
    for url in [
        "http://root:SEC@host",
        "http://root:SEC/RET@host:1",
        "http://root:SEC,RET@host:1",
        "http://root:SEC@RET@host",
        "http://root:SEC://RET@host:1",
        "root:SEC@host:1",
        "root:SEC,RET@host:1",
    ] {
        let flags = ["join", "listen-peer-urls", "archive"];
        let errors = flags.map(|flag| parse(&[&format!("--{flag}={url}")]).unwrap_err());
        let variables = ["ETCD_JOIN", "ETCD_LISTEN_PEER_URLS"].map(|name| {
            let run = parse_with(&[], &env(&[(name, url)]));
            run.map(|run| run.warnings)
        });
        let shown = format!("{errors:?} {variables:?}");
        assert!(shown.contains("xxxxx@host"), "{shown}");
        assert!(!shown.contains("SEC") && !shown.contains("RET"), "{shown}");
    }
}

#[test]
fn a_mistyped_url_in_the_join_variable_does_not_create_a_cluster() {
    for url in ["http://host", "host:2379", "http:/host:2379", "host"] {
        let error = parse_with(&[], &env(&[("ETCD_JOIN", url)])).unwrap_err();
        assert!(error.to_string().contains("for ETCD_JOIN"), "{error}");
    }
    let run = parse_with(&[], &env(&[("ETCD_JOIN", "true")])).unwrap();
    assert!(format!("{:?}", run.warnings).contains("ETCD_JOIN"));
}

#[test]
fn a_variable_that_is_not_utf8_is_an_error() {
    parse_with(&[], &env(&[("ETCD_DATA_DIR", "\u{fffd}")])).unwrap();
    for name in ["ETCD_DATA_DIR", "ETCD_CONFIG_FILE"] {
        let error = parse_with(&[], &env(&[(name, "\0")])).unwrap_err();
        let expected = format!("{name} is not valid UTF-8");
        assert!(error.to_string().contains(&expected), "{error}");
    }
}
