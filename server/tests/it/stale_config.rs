//! Configurations that some etcd release serves with: stale settings, zero values and colliding variables.
use std::time::Duration;

use varve_server::Config;
use varve_server::advanced::{
    AutoCompaction, ConfigError, Environment, LogLevel, Parsed, ProxyMode, Run,
};

use crate::commands::Process;
use crate::harness::{CLIENT_PORT, Member, PEER_PORT, Program, scratch};

/// Variables and flags that etcd 3.7 serves with, each with a setting that Varve reports as ignored.
const STALE: &[&str] = &[
    "ETCD_ARCHIVE=etcd-v3.5.1.tar.gz",
    "ETCD_DEBUG=yes",
    "ETCD_PROXY=squid",
    "ETCD_EXPERIMENTAL_ENABLE_V2V3=/v2",
    "ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME=5",
    "ETCD_EXPERIMENTAL_WARNING_APPLY_DURATION=1s --warning-apply-duration=2s",
    "ETCD_EXPERIMENTAL_WARNING_APPLY_DURATION=1s ETCD_WARNING_APPLY_DURATION=2s",
    "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=true --feature-gates=InitialCorruptCheck=true",
    "ETCD_DISCOVERY=old-token",
];

fn split(line: &str) -> (Vec<(String, String)>, Vec<String>) {
    let (variables, args): (Vec<_>, _) = line
        .split(' ')
        .map(str::to_owned)
        .partition(|word| word.starts_with("ETCD_"));
    let pairs = variables.iter().map(|word| word.split_once('=').unwrap());
    (
        pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
        args,
    )
}

fn parse(line: &str) -> Result<Run, ConfigError> {
    let (variables, args) = split(line);
    match Config::parse(
        &args,
        &Environment {
            variables,
            default_host: None,
        },
    )? {
        Parsed::Run(run) => Ok(*run),
        other => panic!("{other:?}"),
    }
}

fn config(line: &str) -> Config {
    parse(line).unwrap().config
}

fn from_file(contents: impl AsRef<[u8]>) -> Config {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, contents).unwrap();
    config(&format!("--config-file={}", file.path().display()))
}

#[test]
fn stale_and_colliding_variables_are_ignored_with_a_warning() {
    for line in STALE {
        let run = parse(&format!("{line} --initial-cluster=default=http://h:1")).unwrap();
        assert!(
            run.warnings
                .iter()
                .any(|w| w.to_string().contains("ignoring")),
            "{line}"
        );
        assert!(
            run.config.archive.is_none() && run.config.discovery.is_none(),
            "{line}"
        );
        assert_ne!(
            run.config.warning_apply_duration,
            Duration::from_secs(1),
            "{line}"
        );
    }
    assert!(!config("ETCD_ENABLE_V2=true --compat-version=3.6").enable_v2);
    let archive = config("ETCD_ARCHIVE=file:///a ETCD_ARCHIVE_LAG=1s").archive;
    assert_eq!(archive.unwrap().lag, Duration::from_secs(1));
    assert!(parse("ETCD_ARCHIVE=s3:/bucket").is_err());
}

#[test]
fn the_console_mode_may_be_a_separate_argument_or_a_yaml_boolean() {
    for mode in ["write", "read", "true", "false"] {
        let expected = config(&format!("--console={mode}")).console;
        assert_eq!(config(&format!("--console {mode}")).console, expected);
        assert_eq!(from_file(format!("console: {mode}")).console, expected);
    }
    let bare = config("--console --name a");
    assert_eq!(bare.console, config("--console=true").console);
    assert_eq!(bare.name, "a");
    let error = parse("--console rw").unwrap_err().to_string();
    assert!(error.contains("expected true, write or false"), "{error}");
    // As in etcd.
    assert!(parse("--enable-pprof false").is_err());
}

#[test]
fn sizes_accept_units_and_etcds_integers() {
    for (text, bytes) in [
        ("8GiB", Some(8 << 30)),
        ("2GB", Some(2_000_000_000)),
        ("0x1B", Some(27)),
        ("-1", None),
    ] {
        for config in [
            config(&format!("--quota-backend-bytes {text}")),
            config(&format!("ETCD_QUOTA_BACKEND_BYTES={text}")),
            from_file(format!("quota-backend-bytes: {text}")),
        ] {
            assert_eq!(config.quota_backend_bytes, bytes, "{text}");
        }
    }
    for (text, cause) in [
        ("08", "expected a number"),
        ("8G", "a size such as"),
        ("-1GiB", "a size such as"),
        ("8388608TiB", "too large"),
    ] {
        let error = parse(&format!("--quota-backend-bytes={text}")).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
    for flag in [
        "max-request-bytes",
        "max-in-flight-bytes",
        "archive-max-bytes",
    ] {
        let configs = |size| {
            let typed = config(&format!("--archive=file:///a --{flag}={size}"));
            let file = from_file(format!("archive: file:///a\n{flag}: {size}"));
            format!("{typed:?} {file:?}")
        };
        assert_eq!(configs("64MiB"), configs("67108864"), "{flag}");
    }
}

#[test]
fn the_retention_period_accepts_days() {
    let line = |keep| format!("--archive=file:///a --archive-keep={keep}");
    for (keep, hours) in [
        ("7d", 168),
        ("1d12h", 36),
        ("0.5d", 12),
        ("36h", 36),
        ("0", 0),
    ] {
        assert_eq!(
            config(&line(keep)).archive.unwrap().keep,
            Duration::from_hours(hours)
        );
    }
    for keep in ["d", "7", "-7d", "1h2d", "7days"] {
        assert!(parse(&line(keep)).is_err(), "{keep}");
    }
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn etcd_serves_with_the_same_stale_variables() {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.program = Program {
        path: std::env::var_os("VARVE_ETCD37").unwrap().into(),
        flags: Vec::new(),
    };
    for line in STALE {
        let (variables, args) = split(line);
        Process::run(dir.path(), member.command().envs(variables).args(args))
            .wait_for("ready to serve client requests");
    }
}

#[test]
fn zero_and_unusual_values_mean_what_they_mean_to_etcd() {
    let zero = config(
        "--snapshot-count=0 --snapshot-catchup-entries=0 --watch-progress-notify-interval=0",
    );
    assert_eq!(
        (zero.snapshot_count, zero.snapshot_catchup_entries),
        (10_000, 5000)
    );
    assert_eq!(zero.watch_progress_notify_interval, Duration::from_mins(10));
    assert_eq!(config("--log-level=Warning").log_level, LogLevel::Warn);
    for retention in ["5s", "5000000000"] {
        let line =
            format!("--auto-compaction-mode=revision --auto-compaction-retention={retention}");
        assert_eq!(
            config(&line).auto_compaction,
            AutoCompaction::Revision(5_000_000_000)
        );
    }
    let gates =
        config("--feature-gates=LeaseCheckpoint=true --feature-gates=InitialCorruptCheck=true");
    assert!(gates.lease_checkpoints.enabled && gates.corruption.initial);
    let renamed = config("--name=a --initial-cluster=default=http://localhost:2380");
    assert_eq!(
        renamed.initial_cluster.to_string(),
        "a=http://localhost:2380"
    );
    let url = &config("--proxy=on --listen-client-urls=unix:/run/s").listen_client_urls[0];
    assert_eq!(
        (url.address(), &*url.to_string()),
        ("/run/s", "unix:/run/s")
    );
    assert!(parse("--advertise-client-urls=http://h:+1").is_err());
}

#[test]
fn old_configuration_files_are_accepted() {
    assert_eq!(from_file("proxy: 'on'").http_proxy.mode, ProxyMode::On);
    let stale = "name: a\nlog-output: default\nv2-deprecation: ''\nproxy: off\nexperimental-corrupt-check-time: 5m";
    assert_eq!(from_file(stale).name, "a");
    let both = from_file("warning-apply-duration: 5\nexperimental-warning-apply-duration: 6");
    assert_eq!(both.warning_apply_duration, Duration::from_nanos(5));
    let marked = "\u{feff}name: a";
    assert_eq!(from_file(marked).name, "a");
    for order in [u16::to_le_bytes, u16::to_be_bytes] {
        let bytes: Vec<u8> = marked.encode_utf16().flat_map(order).collect();
        assert_eq!(from_file(bytes).name, "a");
    }
}

#[test]
fn a_file_in_a_legacy_encoding_is_refused_with_the_line() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, b"name: a\n# caf\xe9\n").unwrap();
    let error = parse(&format!("--config-file={}", file.path().display())).unwrap_err();
    assert!(
        error.to_string().ends_with("invalid UTF-8 in line 2"),
        "{error}"
    );
}

#[test]
fn a_mistyped_command_gets_a_suggestion() {
    let error = parse("gatway start").unwrap_err().to_string();
    assert!(
        error.ends_with("did you mean the command 'gateway'?"),
        "{error}"
    );
}

#[test]
fn enable_v2_in_a_file_or_variable_follows_the_data_directory() {
    for (version, has_v2) in [("3.5", true), ("3.6", false)] {
        let dir = scratch();
        let mut member = Member::new(dir.path());
        member.program.flags = vec![format!("--compat-version={version}")];
        member.start().stop();
        member.program.flags.clear();
        let (address, data) = (member.address, member.data_dir.display());
        let file = dir.path().join("etcd.yml");
        let text = format!(
            "name: s1\ndata-dir: {data}\nenable-v2: true\nlisten-client-urls: http://{address}:{CLIENT_PORT}\n\
             listen-peer-urls: http://{address}:{PEER_PORT}"
        );
        std::fs::write(&file, text).unwrap();
        for (name, value) in [
            ("ETCD_CONFIG_FILE", file.to_str().unwrap()),
            ("ETCD_ENABLE_V2", "true"),
        ] {
            let mut server = Process::run(dir.path(), member.command().env(name, value));
            server.wait_for("ready to serve client requests");
            assert_eq!(
                crate::harness::get(address, "/v2/keys").is_some(),
                has_v2,
                "{version} {name}"
            );
        }
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_member_serves_with_unused_broken_settings_and_no_limits() {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.start().stop();
    let flags = [
        "--initial-cluster=s1=",
        "--max-concurrent-streams=0",
        "--max-request-bytes=18446744073709551615",
    ];
    member.flags.extend(flags.map(str::to_owned));
    let server = member.start();
    let client = varve_client::Client::new(&varve_client::Config::new([server.url()])).unwrap();
    let response = client
        .with_timeout(varve_testkit::TIMEOUT)
        .put("k", "v")
        .await
        .unwrap();
    assert_eq!(response.header.unwrap().revision, 2);
}
