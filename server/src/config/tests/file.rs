//! `--config-file`.
use super::*;

/// What comes of a file, with these flags and variables beside it.
pub(super) fn beside(
    text: &str,
    args: &[&str],
    variables: &[(&str, &str)],
) -> Result<Run, ConfigError> {
    let file = tempfile::NamedTempFile::with_suffix("f").unwrap();
    std::fs::write(&file, text).unwrap();
    let args = [&["--config-file", file.path().to_str().unwrap()], args].concat();
    parse_with(
        &args,
        &Environment {
            default_host: None,
            ..env(variables)
        },
    )
}

fn config(text: &str) -> Config {
    beside(text, &[], &[]).unwrap().config
}

fn refused(text: &str, what: &str) {
    let error = beside(text, &[], &[]).unwrap_err();
    assert!(error.to_string().contains(what), "{text}: {error}");
    assert_eq!(error.exit_code(), 1, "{text}");
}

#[test]
fn an_empty_file_asks_for_the_defaults() {
    for text in [
        "",
        "initial-cluster-state: ''\nlisten-peer-urls: ''\nlog-outputs: []",
    ] {
        let c = config(text);
        assert_eq!(c.name, "default");
        assert_eq!(
            c.initial_cluster.to_string(),
            "default=http://localhost:2380"
        );
        assert!(c.initial_cluster_is_new);
    }
}

#[test]
fn a_file_may_name_listeners_without_what_to_advertise() {
    let c = config("listen-client-urls: http://127.0.0.1:9");
    assert_eq!(c.listen_client_urls[0].to_string(), "http://127.0.0.1:9");
    assert_eq!(
        c.advertise_client_urls[0].to_string(),
        "http://localhost:2379"
    );
}

#[test]
fn flags_and_variables_have_no_effect_beside_a_file_but_for_those_it_has_no_keys_for() {
    let run = beside(
        "name: a\ncompat-version: '3.6'",
        &[
            "--name=b",
            "--compat-version=3.5",
            "--raft-read-timeout=9s",
            "--discovery=x",
        ],
        &[("ETCD_NAME", "c"), ("ETCD_DATA_DIR", "d"), ("HOME", "/")],
    )
    .unwrap();
    assert_eq!(run.config.name, "a");
    assert_eq!(run.config.compat.to_string(), "3.5");
    assert_eq!(run.config.raft_read_timeout.as_secs(), 9);
    assert_eq!(run.config.data_dir.to_str(), Some("a.etcd"));
    let ignored = ["--discovery", "--name", "ETCD_NAME", "ETCD_DATA_DIR"];
    let Warning::FromFile {
        path,
        ignored: found,
    } = &run.warnings[0]
    else {
        panic!("{:?}", run.warnings)
    };
    assert!(path.ends_with('f'));
    assert_eq!(found, &ignored);
}

#[test]
fn what_etcd_has_in_its_file_alone_is_taken() {
    let c = config(
        "listen-client-urls: https://127.0.0.1:9\n\
         client-transport-security: {cert-file: c, key-file: k, trusted-ca-file: ca, allowed-cn: [a, b], skip-client-san-verification: true}",
    );
    let tls = c.client_tls.unwrap();
    assert_eq!(tls.allowed_cns, ["a", "b"]);
    assert!(tls.skip_client_san_verification);
}

#[test]
fn wrong_files_are_refused_with_the_reason() {
    refused("name: 5", "f: name must be a string");
    refused("a: [", "f: line ");
    refused(
        "listen-client-urls: h:1",
        "f: listen-client-urls: URL scheme must be",
    );
    refused(
        "initial-cluster-state: old",
        "initial-cluster-state: expected new or existing",
    );
    refused(
        "feature-gates: Nothing=true",
        "unrecognized feature gate: Nothing",
    );
    refused(
        "max-concurrent-streams: 4294967296",
        "max-concurrent-streams: ",
    );
    refused("heartbeat-interval: 0", "--heartbeat-interval must be >0");
    refused(
        "enable-v2: true\nexperimental-enable-v2v3: x",
        "--experimental-enable-v2v3 is not supported yet",
    );
}

#[test]
fn keys_of_the_sample_without_an_effect_are_told() {
    let run = beside("enable-v2: true\nother: 1", &["--compat-version=3.6"], &[]).unwrap();
    assert_eq!(
        run.warnings[1..],
        [
            Warning::UnknownKey("other".to_owned()),
            Warning::Missing("enable-v2".to_owned()),
        ]
    );
    assert!(!run.config.enable_v2);
    let run = beside("enable-v2: true", &["--compat-version=3.5"], &[]).unwrap();
    assert_eq!(run.warnings.len(), 1);
    assert!(run.config.enable_v2);
}

#[test]
fn a_file_is_named_by_flag_or_variable() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let (a, b) = (path("a", "name: a"), path("b", "name: b"));
    let parse = |args: &[String], variable: &str| {
        let environment = Environment {
            variables: vec![("ETCD_CONFIG_FILE".to_owned(), variable.to_owned())],
            default_host: None,
        };
        match Config::parse(args, &environment) {
            Ok(Parsed::Run(run)) => run.config.name,
            other => format!("{other:?}"),
        }
    };
    assert_eq!(parse(&[format!("--config-file={a}")], ""), "a");
    assert_eq!(parse(&[format!("--config-file={a}")], &b), "a");
    assert_eq!(parse(&["--name=c".to_owned()], &b), "b");
    assert_eq!(parse(&["--name=c".to_owned()], ""), "c");
    let missing = dir.path().join("none");
    assert!(
        parse(&[], missing.to_str().unwrap()).contains("failed to read the configuration file")
    );
}

#[test]
fn varve_only_variables_apply_unless_the_file_or_a_flag_sets_them() {
    let variables = [
        ("ETCD_ARCHIVE", "file:///archive"),
        ("ETCD_AUDIT_LOG_MAX_FILES", "3"),
        ("ETCD_AUTO_REJOIN", "true"),
        ("ETCD_AUTO_REPAIR", "false"),
    ];
    let Run { config, warnings } = beside(
        "audit-log: a.log\nauto-repair: true",
        &["--auto-rejoin=false"],
        &variables,
    )
    .unwrap();
    assert!(config.archive.is_some() && config.auto_repair && !config.auto_rejoin);
    assert_eq!(config.limits.audit_log_max_files, 3);
    assert!(matches!(&warnings[0], Warning::FromFile { ignored, .. } if ignored.is_empty()));
    for (name, _) in &variables[2..] {
        assert!(
            format!("{warnings:?}").contains(&format!("ignoring {name}: ")),
            "{warnings:?}"
        );
    }
}
