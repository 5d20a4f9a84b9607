use super::*;
use crate::config::{Config, Environment, Parsed};

fn parse_with(args: &[&str], variables: &[(&str, &str)]) -> Result<Config, ConfigError> {
    let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
    let environment = Environment {
        variables: variables
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect(),
        default_host: None,
    };
    match Config::parse(&args, &environment)? {
        Parsed::Run(run) => Ok(run.config),
        Parsed::Print(text) => panic!("printed {text}"),
    }
}

#[test]
fn only_fair_admission_is_on_by_default() {
    let config = parse_with(&[], &[]).unwrap();
    assert!(config.limits.fair_admission);
    assert!(config.limits.user_rate_limits.is_empty() && config.limits.prefix_quotas.is_empty());
    assert_eq!(config.limits.audit_log, None);
    assert_eq!(config.limits.audit_log_max_bytes, 100 << 20);
    assert_eq!(config.limits.audit_log_max_files, 5);
    assert_eq!(config.limits.nospace_auto_compact, None);
}

#[test]
fn flags_variables_and_file_keys_agree() {
    let flags = [
        "--fair-admission=false",
        "--user-rate-limit=ci=10",
        "--user-rate-limit=*=500",
        "--prefix-quota=/a=b/=100MiB, /c/=4096",
        "--audit-log=audit.log",
        "--audit-log-max-bytes=2MB",
        "--audit-log-max-files=2",
        "--nospace-auto-compact=1d",
    ];
    let variables = [
        ("ETCD_FAIR_ADMISSION", "false"),
        ("ETCD_USER_RATE_LIMIT", "ci=10,*=500"),
        ("ETCD_PREFIX_QUOTA", "/a=b/=100mib,/c/=4KiB"),
        ("ETCD_AUDIT_LOG", "audit.log"),
        ("ETCD_AUDIT_LOG_MAX_BYTES", "2000000"),
        ("ETCD_AUDIT_LOG_MAX_FILES", "2"),
        ("ETCD_NOSPACE_AUTO_COMPACT", "24h"),
    ];
    let file = tempfile::NamedTempFile::new().unwrap();
    let yaml = "fair-admission: false\nuser-rate-limit: 'ci=10,*=500'\n\
                prefix-quota: ['/a=b/=100MiB', '/c/=4096']\naudit-log: audit.log\n\
                audit-log-max-bytes: 2MB\naudit-log-max-files: 2\nnospace-auto-compact: 1d\n";
    std::fs::write(file.path(), yaml).unwrap();
    let from_file = format!("--config-file={}", file.path().display());
    for config in [
        parse_with(&flags, &[]),
        parse_with(&[], &variables),
        parse_with(&[&from_file], &[]),
    ] {
        let config = config.unwrap();
        assert!(!config.limits.fair_admission);
        assert_eq!(
            config.limits.user_rate_limits,
            [("ci".to_owned(), 10), ("*".to_owned(), 500)]
        );
        assert_eq!(
            config.limits.prefix_quotas,
            [("/a=b/".to_owned(), 100 << 20), ("/c/".to_owned(), 4096)]
        );
        assert_eq!(config.limits.audit_log, Some(PathBuf::from("audit.log")));
        assert_eq!(config.limits.audit_log_max_bytes, 2_000_000);
        assert_eq!(config.limits.audit_log_max_files, 2);
        assert_eq!(
            config.limits.nospace_auto_compact,
            Some(Duration::from_hours(24))
        );
    }
}

#[test]
fn invalid_limits_are_rejected_with_their_cause() {
    for (arg, cause) in [
        ("--user-rate-limit=ci", "expected USER=PER_SECOND"),
        ("--user-rate-limit=ci=0", "expected 1 to 4294967295"),
        ("--user-rate-limit=ci=1,", "expected USER=PER_SECOND"),
        ("--user-rate-limit=a=1,a=2", "lists \"a\" more than once"),
        ("--user-rate-limit=ci=1 *=2", "separated by commas"),
        ("--user-rate-limit=a=1,b = 2;c=3", "separated by commas"),
        ("--prefix-quota=/a/=1MiB\n/b/=2MiB", "separated by commas"),
        ("--prefix-quota=/a/=1.5G|/b/=2MiB", "separated by commas"),
        ("--limits-file=/nonexistent", "limits file /nonexistent: "),
        ("--prefix-quota==5", "expected PREFIX=SIZE"),
        ("--prefix-quota=/a=0MiB", "greater than 0"),
        ("--prefix-quota=/a=1.5GiB", "expected a whole number"),
        ("--prefix-quota=/a=MiB", "expected a whole number"),
        ("--prefix-quota=/a=99999999999TiB", "too large"),
        ("--prefix-quota=/a=1,/a=2", "lists \"/a\" more than once"),
        ("--audit-log=/nonexistent/a", "directory /nonexistent"),
        ("--audit-log=/", "found a directory"),
        ("--audit-log=/dev/null/a", "/dev/null is not a directory"),
        ("--audit-log-max-bytes=0", "greater than 0"),
        ("--audit-log-max-files=0", "at least 1"),
        ("--audit-log-max-files=3", "require --audit-log"),
        ("--nospace-auto-compact=0", "greater than 0"),
        ("--nospace-auto-compact=-5m", "expected a duration"),
    ] {
        let error = parse_with(&[arg], &[]).unwrap_err().to_string();
        assert!(error.contains(cause), "{arg}: {error}");
    }
}

#[test]
fn the_in_flight_default_follows_the_memory_limit() {
    let bytes = |given, limit| in_flight_bytes(given, || limit).unwrap();
    assert_eq!(bytes(None, None), 512 << 20);
    assert_eq!(bytes(None, Some(u64::MAX)), 512 << 20);
    assert_eq!(bytes(None, Some(256 << 20)), 64 << 20);
    assert_eq!(bytes(None, Some(4096)), 1 << 20);
    assert_eq!(bytes(Some(1 << 30), Some(256 << 20)), 1 << 30);
}

#[test]
fn names_may_contain_spaces_and_equals_signs() {
    let lists =
        LimitLists::parse("user-rate-limit: O=Acme Inc=5\nprefix-quota: [/shard=1/=7]").unwrap();
    assert_eq!(lists.rates, [("O=Acme Inc".to_owned(), 5)]);
    assert_eq!(lists.quotas, [("/shard=1/".to_owned(), 7)]);
}

#[test]
fn a_limits_file_holds_only_limits_and_excludes_their_flags() {
    for (text, cause) in [
        ("prefix-quotas: /a=1", "found the key \"prefix-quotas\""),
        ("name: a", "found the key \"name\""),
        ("prefix-quota: {a: 1}", "must be a list"),
        ("prefix-quota: a=1\nprefix-quota: a=2", "more than once"),
        ("user-rate-limit:\n  a=1\n  b=2", "separated by commas"),
    ] {
        let error = LimitLists::parse(text).unwrap_err();
        assert!(error.contains(cause), "{text}: {error}");
    }
    let error = parse_with(&["--limits-file=f", "--prefix-quota=a=1"], &[]).unwrap_err();
    assert!(error.to_string().contains("cannot be combined"), "{error}");
}

#[test]
fn a_limits_file_has_one_document() {
    let one = "# limits\n---\nuser-rate-limit: a=1\n";
    assert!(LimitLists::parse(one).is_ok());
    assert!(LimitLists::parse(&one.repeat(2)).is_err());
}
