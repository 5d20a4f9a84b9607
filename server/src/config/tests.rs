mod file;
mod image;
mod sources;

use std::net::{IpAddr, Ipv4Addr};

use super::*;

fn env(variables: &[(&str, &str)]) -> Environment {
    Environment {
        variables: variables
            .iter()
            .map(|(n, v)| ((*n).to_owned(), (*v).to_owned()))
            .collect(),
        default_host: Some(IpAddr::V4(Ipv4Addr::new(10, 1, 2, 3))),
    }
}

fn parse_with(args: &[&str], environment: &Environment) -> Result<Run, ConfigError> {
    let args: Vec<String> = args.iter().map(|a| (*a).to_owned()).collect();
    match Config::parse(&args, environment)? {
        Parsed::Run(run) => Ok(*run),
        Parsed::Print(text) => panic!("printed {text}"),
    }
}

fn parse(args: &[&str]) -> Result<Config, ConfigError> {
    parse_with(args, &env(&[])).map(|run| run.config)
}

fn refused(args: &[&str], text: &str, code: u8) {
    let e = parse(args).unwrap_err();
    assert!(e.to_string().contains(text), "{args:?}: {e}");
    assert_eq!(e.exit_code(), code, "{args:?}: {e}");
}

#[test]
fn without_flags_the_defaults_are_those_of_etcd() {
    let c = parse(&[]).unwrap();
    assert_eq!(c.compat, CompatVersion::V37);
    assert_eq!(c.name, "default");
    assert_eq!(c.data_dir, PathBuf::from("default.etcd"));
    assert_eq!(c.snapshot_count, 10_000);
    assert_eq!(
        c.initial_cluster.to_string(),
        "default=http://localhost:2380"
    );
    assert_eq!(c.listen_client_urls[0].to_string(), "http://localhost:2379");
    assert_eq!(c.quota_bytes(), Some(2 << 30));
    assert!(c.initial_cluster_is_new);
    assert_eq!(c.election_ticks(), 10);
    assert_eq!(c.request_timeout(), Duration::from_secs(7));
    assert_eq!(c.max_request_bytes, 1_572_864);
    assert_eq!(c.auto_compaction, AutoCompaction::Off);
    assert_eq!(c.log_outputs, [LogOutput::Stderr]);
    assert!(
        c.initial_cluster
            .verify(&c.name, &c.initial_advertise_peer_urls)
            .is_ok()
    );
}

#[test]
fn the_v2_api_goes_with_a_release_that_has_it() {
    let c = parse(&["--enable-v2"]).unwrap();
    assert_eq!((c.compat, c.snapshot_count), (CompatVersion::V34, 100_000));
    assert!(c.enable_v2);
    let c = parse(&["--enable-v2", "--compat-version=3.5"]).unwrap();
    assert_eq!(c.compat, CompatVersion::V35);
    let newer = ["--enable-v2", "--compat-version=3.6"];
    refused(&newer, "--enable-v2 needs --compat-version 3.4 or 3.5", 1);
}

#[test]
fn the_declared_release_changes_its_defaults() {
    let c = parse(&["--compat-version=3.5"]).unwrap();
    assert_eq!((c.compat, c.snapshot_count), (CompatVersion::V35, 100_000));
    assert_eq!(c.compat.server_version(), "3.5.30");
    let c = parse(&["--compat-version=3.7"]).unwrap();
    assert_eq!((c.compat, c.snapshot_count), (CompatVersion::V37, 10_000));
    refused(
        &["--compat-version", "3.8"],
        "expected 3.4, 3.5, 3.6 or 3.7",
        2,
    );
}

#[test]
fn flags_are_read_as_go_reads_them() {
    let c = parse(&[
        "-name",
        "a",
        "--name=s1",
        "-heartbeat-interval=50",
        "--pre-vote=false",
        "--unsafe-no-fsync",
        "--auto-compaction-mode",
        "revision",
        "--initial-cluster-token",
        "--odd",
        "--experimental-compaction-batch-limit",
        "7",
    ])
    .unwrap();
    assert_eq!(c.name, "s1");
    assert_eq!(c.heartbeat_interval, Duration::from_millis(50));
    assert!(!c.pre_vote);
    assert!(c.unsafe_no_fsync);
    assert_eq!(c.initial_cluster_token, "--odd");
    assert_eq!(c.compaction_batch_limit, 7);
    assert_eq!(c.initial_cluster.to_string(), "s1=http://localhost:2380");
}

#[test]
fn compaction_has_a_fixed_pause_only_if_one_of_its_flags_is_set() {
    for (flag, pause_ms) in [
        ("--compaction-batch-limit=0", 0),
        ("--compaction-sleep-interval=0", 0),
        ("--compaction-batch-limit=1000", 10),
        ("--compaction-sleep-interval=50ms", 50),
    ] {
        let pause = parse(&[flag]).unwrap().compaction_sleep_interval;
        assert_eq!(pause, Duration::from_millis(pause_ms), "{flag}");
    }
}

#[test]
fn a_command_line_that_cannot_be_read_ends_with_2() {
    refused(&["--foo"], "--foo", 2);
    refused(&["--data-dri", "x"], "--data-dir", 2);
    refused(&["--name"], "flag needs an argument: -name", 2);
    refused(&["--heartbeat-interval", "abc"], "abc", 2);
    refused(&["--heartbeat-interval=-1"], "-1", 2);
    refused(&["--pre-vote=maybe"], "maybe", 2);
    refused(&["---name=x"], "bad flag syntax", 2);
    refused(
        &["--listen-client-urls", "localhost:1"],
        "URL scheme must be",
        2,
    );
    refused(&["--initial-cluster-state", "old"], "old", 2);
}

#[test]
fn values_that_cannot_be_used_end_with_1() {
    refused(&["stray"], "'stray' is not a valid flag", 1);
    refused(&["--pre-vote", "false"], "'false' is not a valid flag", 1);
    refused(
        &["--heartbeat-interval", "0"],
        "--heartbeat-interval must be >0 (set to 0ms)",
        1,
    );
    refused(
        &["--election-timeout", "0"],
        "--election-timeout must be >0",
        1,
    );
    refused(&["--election-timeout", "400"], "at least as 5 times", 1);
    refused(&["--election-timeout", "50001"], "is too long", 1);
    refused(&["--max-in-flight-bytes=9"], "must be at least 1048576", 1);
    refused(
        &["--listen-client-urls", "http://127.0.0.1:1"],
        "--advertise-client-urls is required",
        1,
    );
    refused(
        &["--listen-peer-urls", "http://example.com:1"],
        "expected IP in URL for binding",
        1,
    );
    refused(
        &["--listen-peer-urls", "https://127.0.0.1:1"],
        "KeyFile and CertFile are not presented",
        1,
    );
    refused(
        &["--auto-compaction-mode", "x"],
        "unknown auto-compaction-mode",
        1,
    );
    refused(&["--log-level", "loud"], "unknown --log-level", 1);
    refused(&["--logger", "syslog"], "unknown logger option", 1);
    refused(&["--initial-cluster", "a=nope"], "URL scheme must be", 1);
}

#[test]
fn flags_without_an_implementation_are_refused_by_name_unless_they_ask_for_what_we_do() {
    refused(
        &["--enable-v2", "--experimental-enable-v2v3", "x"],
        "--experimental-enable-v2v3 is not supported yet by this version of varve",
        2,
    );
    refused(&["--backend", "rocks"], "expected btree or lsm", 1);
    let e = parse_with(
        &["--enable-v2"],
        &env(&[("ETCD_EXPERIMENTAL_ENABLE_V2V3", "x")]),
    )
    .unwrap_err();
    assert_eq!(
        e,
        ConfigError::NotSupportedYet {
            flag: "experimental-enable-v2v3".to_owned()
        }
    );
    parse(&[
        "--discovery-insecure-skip-tls-verify=false",
        "--discovery=",
        "--proxy",
        "off",
    ])
    .unwrap();
    parse_with(&[], &env(&[("ETCD_PROXY", "off"), ("ETCD_DISCOVERY", "")])).unwrap();
}

#[test]
fn the_environment_stands_behind_flags_and_may_not_be_shadowed() {
    let run = parse_with(
        &["--name", "flag"],
        &env(&[
            ("ETCD_DATA_DIR", "/d"),
            ("ETCD_PRE_VOTE", "false"),
            ("ETCD_WAL_DIR", ""),
            ("HOME", "/"),
        ]),
    )
    .unwrap();
    assert_eq!(run.config.data_dir, PathBuf::from("/d"));
    assert!(!run.config.pre_vote);
    assert_eq!(run.config.wal_dir, None);
    assert_eq!(run.warnings, []);
    for value in ["flag", ""] {
        let e = parse_with(&["--name", "flag"], &env(&[("ETCD_NAME", value)])).unwrap_err();
        assert!(
            matches!(&e, ConfigError::Shadowed { variable, .. } if variable == "ETCD_NAME"),
            "{e}"
        );
        assert_eq!(e.exit_code(), 1);
    }
}

#[test]
fn no_variable_reaches_a_flag_that_acts_at_once() {
    for name in ["ETCD_VERSION", "ETCD_HELP", "ETCD_H"] {
        for value in ["v3.5.1", "true", ""] {
            let run = parse_with(&[], &env(&[(name, value)])).unwrap();
            let warning = Warning::UnknownVariable(name.to_owned());
            assert_eq!(run.warnings, [warning]);
        }
    }
}

#[test]
fn what_has_no_effect_is_said() {
    let environment = env(&[
        ("ETCD_FOO", "1"),
        ("ETCD_UNSUPPORTED_ARCH", "arm"),
        ("ETCD_FORCE", "1"),
    ]);
    let run = parse_with(
        &["--snapshot", "--experimental-warning-apply-duration=5ms"],
        &environment,
    )
    .unwrap();
    assert_eq!(
        run.warnings,
        [
            Warning::Ignored("snapshot".to_owned()),
            Warning::OldName {
                given: "experimental-warning-apply-duration".to_owned(),
                current: "warning-apply-duration".to_owned(),
            },
            Warning::Ignored("force".to_owned()),
            Warning::UnknownVariable("ETCD_FOO".to_owned()),
        ]
    );
    assert_eq!(run.config.warning_apply_duration, Duration::from_millis(5));
}

#[test]
fn a_member_that_listens_everywhere_advertises_the_hosts_address() {
    let c = parse(&["--name", "m", "--listen-peer-urls", "http://0.0.0.0:7000"]).unwrap();
    assert_eq!(
        c.initial_advertise_peer_urls[0].to_string(),
        "http://10.1.2.3:7000"
    );
    assert_eq!(c.initial_cluster.to_string(), "m=http://10.1.2.3:7000");
    assert_eq!(
        c.advertise_client_urls[0].to_string(),
        "http://localhost:2379"
    );
}

#[test]
fn the_initial_cluster_must_hold_this_member_under_its_urls() {
    let c = InitialCluster::parse("a=http://x:1,b=http://y:1,a=http://x:0").unwrap();
    assert_eq!(c.to_string(), "a=http://x:0,a=http://x:1,b=http://y:1");
    let y = Url::parse_list("http://y:1").unwrap();
    assert_eq!(c.verify("b", &y), Ok(()));
    assert!(
        c.verify("z", &y)
            .unwrap_err()
            .contains("couldn't find local name \"z\"")
    );
    assert!(
        c.verify("a", &y)
            .unwrap_err()
            .contains("missing from --initial-advertise-peer-urls")
    );
    let more = Url::parse_list("http://y:1,http://y:2").unwrap();
    assert!(
        c.verify("b", &more)
            .unwrap_err()
            .contains("missing from --initial-cluster")
    );
    let twice = InitialCluster::parse("a=http://x:1,b=http://x:1").unwrap();
    assert!(
        twice
            .verify("a", &Url::parse_list("http://x:1").unwrap())
            .unwrap_err()
            .contains("duplicate url")
    );
}

#[test]
fn automatic_compaction_is_read_in_both_modes() {
    let mode = |m: &str, r: &str| {
        let mut flags = Flags::default();
        flags.set("auto-compaction-mode", m).unwrap();
        flags.set("auto-compaction-retention", r).unwrap();
        AutoCompaction::read(&mut flags, &mut Vec::new())
    };
    assert_eq!(mode("periodic", "0").unwrap(), AutoCompaction::Off);
    assert_eq!(mode("revision", "0").unwrap(), AutoCompaction::Off);
    assert_eq!(
        mode("periodic", "2").unwrap(),
        AutoCompaction::Periodic(Duration::from_hours(2))
    );
    assert_eq!(
        mode("periodic", "5m").unwrap(),
        AutoCompaction::Periodic(Duration::from_mins(5))
    );
    assert_eq!(
        mode("revision", "1000").unwrap(),
        AutoCompaction::Revision(1000)
    );
    for (m, r) in [
        ("revision", "x"),
        ("periodic", "x"),
        ("", "1h"),
        ("periodic", "-1"),
    ] {
        assert!(mode(m, r).is_err(), "{m} {r}");
    }
}

#[test]
fn flags_that_nothing_here_corresponds_to_are_taken_with_a_warning() {
    for (arg, name) in [
        (
            "--log-package-levels=etcdserver=DEBUG",
            "log-package-levels",
        ),
        (
            "--feature-gates=TxnModeWriteWithSharedBuffer=false",
            "TxnModeWriteWithSharedBuffer",
        ),
    ] {
        let run = parse_with(&[arg], &env(&[])).unwrap();
        assert_eq!(run.warnings, [Warning::NoObject(name.to_owned())]);
    }
    let run = parse_with(&["--log-package-levels="], &env(&[])).unwrap();
    assert_eq!(run.warnings, []);
}

#[test]
fn log_rotation_is_for_one_file() {
    let rotation = |args: &[&str]| parse(args).map(|config| config.log_rotation);
    let on = "--enable-log-rotation";
    assert_eq!(rotation(&["--log-outputs=a.log"]), Ok(None));
    assert_eq!(
        rotation(&[on, "--log-outputs=stderr,a.log"]),
        Ok(Some(LogRotation::default()))
    );
    let json = "--log-rotation-config-json={\"maxbackups\": 3}";
    let some = rotation(&[on, "--log-outputs=a.log", json]).unwrap();
    assert_eq!(some.unwrap().max_backups, 3);
    refused(&[on], "--enable-log-rotation requires exactly one file", 1);
    refused(
        &[on, "--log-outputs=a.log,b.log"],
        "requires exactly one file",
        1,
    );
    refused(
        &[on, "--log-outputs=a.log", "--log-rotation-config-json="],
        "invalid --log-rotation-config-json",
        1,
    );
}

#[test]
fn a_collector_is_told_only_if_somebody_wants_it() {
    assert_eq!(
        parse(&["--distributed-tracing-address=a:1"])
            .unwrap()
            .tracing,
        None
    );
    let tracing = parse(&["--experimental-enable-distributed-tracing"])
        .unwrap()
        .tracing;
    let tracing = tracing.unwrap();
    assert_eq!(tracing.address, "localhost:4317");
    assert_eq!(
        (tracing.service_name, tracing.sampling_rate),
        ("etcd".to_owned(), 0)
    );
    assert_eq!(tracing.instance_id, None);
    refused(
        &[
            "--enable-distributed-tracing",
            "--distributed-tracing-sampling-rate=1000001",
        ],
        "is not between 0 and 1000000",
        1,
    );
}

#[test]
fn help_and_version_are_printed() {
    let print = |arg: &str| match Config::parse(&[arg.to_owned()], &env(&[])).unwrap() {
        Parsed::Print(text) => text,
        Parsed::Run(_) => panic!("{arg} started a member"),
    };
    assert!(print("--version").contains("etcd Version: 3.7.5"));
    assert_eq!(print("-V"), print("--version"));
    for arg in ["-h", "--help"] {
        let help = print(arg);
        assert!(help.contains("--initial-cluster-token"), "{arg}");
        let (_, differences) = help.split_once("Differences from etcd:").unwrap();
        for flag in [
            "--compat-version",
            "--experimental-enable-v2v3",
            "--log-package-levels",
        ] {
            assert!(differences.contains(flag), "{flag}: {differences}");
        }
    }
}

#[test]
fn only_one_deprecation_stage_skips_the_v2_check() {
    let skips = |stage| parse(&["--v2-deprecation", stage]).map(|config| config.skip_v2_check);
    assert!(skips("write-only-skip-check").unwrap());
    assert!(!skips("write-only").unwrap());
    assert!(skips("skip").is_err());
}
