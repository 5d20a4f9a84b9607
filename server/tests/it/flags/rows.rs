//! Command lines and environments, by what is unusual about them.

use super::Outcome;

/// What has to come of a row.
#[derive(Clone, Copy)]
pub(super) enum Expect {
    /// The same as of etcd 3.6.
    AsEtcd,
    /// This, for this reason.
    Ours(fn(&Outcome) -> bool, &'static str),
}

pub(super) struct Row {
    pub(super) args: Vec<&'static str>,
    pub(super) variables: Vec<(&'static str, &'static str)>,
    /// Beginning of a flag that is usually there.
    pub(super) without: Option<&'static str>,
    pub(super) expect: Expect,
}

impl std::fmt::Debug for Row {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} {:?}", self.args, self.variables)
    }
}

/// One flag or none, and its values.
type Values = (&'static str, &'static [&'static str]);

/// Values behind `=`.
const VALUES: &[Values] = &[
    (
        "--max-request-bytes=",
        &[
            "100",
            "0x64",
            "0X6_4",
            "0b1100100",
            "0o144",
            "0144",
            "1_00",
            "1__0",
            "_1",
            "+100",
            "-100",
            "",
            "1e2",
            "1.0",
            " 100",
            "08",
            "99999999999999999999",
            "ten",
        ],
    ),
    (
        "--snapshot-count=",
        &["0x10", "-1", "18446744073709551615", "18446744073709551616"],
    ),
    (
        "--max-concurrent-streams=",
        &["0", "0x10", "4294967295", "4294967296", "-1"],
    ),
    (
        "--quota-backend-bytes=",
        &["0", "0x10", "+5", "-5", "-0x5", "9223372036854775808", ""],
    ),
    ("--max-learners=", &["2", "0x2", "+2", "x"]),
    ("--max-wals=", &["0", "7"]),
    ("--max-snapshots=", &["0", "7"]),
    ("--snapshot-catchup-entries=", &["1_000"]),
    (
        "--pre-vote=",
        &[
            "1", "t", "T", "true", "TRUE", "True", "0", "f", "F", "false", "FALSE", "False", "",
            "yes", "tRUE", " true", "2",
        ],
    ),
    (
        "--corrupt-check-time=",
        &[
            "0", "0s", "+0", "5", "5s", "+5s", ".5s", "1.5h", "1h30m", "1m1.5s", "1h 30m", "5S",
            "1d", "", "1us", "1\u{b5}s", "1500ms", "9999999h",
        ],
    ),
    (
        "--initial-advertise-peer-urls=",
        &[
            "http://h:1",
            "HTTP://h:1",
            "https://h:1",
            "http://H:1",
            "http://h_x:1",
            "http://h",
            "http://h:1/",
            "http://h:1/a",
            "http://h:x",
            "http://:1",
            "http://h b:1",
            "http://h:1,http://h:1",
            "http://b:1,http://a:1",
            " http://h:1 , http://g:1",
            "http://h:1,",
            "http://user@h:1",
            "http://[::1]:1",
            "http://::1:1",
            "http://[::1]",
            "http:h:1",
            "http:/h:1",
            "//h:1",
            "h:1",
            "ftp://h:1",
            "",
        ],
    ),
    (
        "--listen-metrics-urls=",
        &[
            "",
            "http://localhost:1",
            "http://127.0.0.1:1",
            "http://0.0.0.0:1",
            "http://[::]:1",
            "http://:1",
            "http://example.com:1",
            "http://LOCALHOST:1",
        ],
    ),
    (
        "--initial-cluster-state=",
        &["new", "existing", "", "NEW", "old"],
    ),
    ("--initial-cluster-token=", &["", "x"]),
    (
        "--initial-cluster=",
        &[
            "a=http://h:1,b=http://h:2",
            "a=http://h:1,a=http://h:0",
            "a=h",
            "a",
        ],
    ),
    ("--name=", &["", "a", "a=b"]),
    (
        "--v2-deprecation=",
        &[
            "write-only",
            "write-only-drop-data",
            "gone",
            "write-only,gone",
            "",
            "x",
        ],
    ),
    ("--logger=", &["zap", "", "ZAP"]),
    (
        "--log-level=",
        &["debug", "DEBUG", "", "warn", "dpanic", "panic", "fatal"],
    ),
    ("--log-format=", &["json", "console", "", "xml"]),
    (
        "--log-outputs=",
        &["stderr", "stdout", "stderr,stdout", "default,stderr", ""],
    ),
    ("--auto-compaction-mode=", &["periodic", "revision", "x"]),
    (
        "--auto-compaction-retention=",
        &["0", "", "5", "+5", "05", "-5", "0x5", "5m", "x"],
    ),
    ("--metrics=", &["basic", "extensive", "", "x"]),
    (
        "--backend-bbolt-freelist-type=",
        &["map", "array", "", "hashmap"],
    ),
    ("--backend-batch-interval=", &["0", "1s", "-1s"]),
    ("--backend-batch-limit=", &["0", "5", "-5"]),
    ("--grpc-keepalive-interval=", &["0", "-1s", "10s"]),
    ("--grpc-keepalive-min-time=", &["0", "-1s", "10s", "10"]),
    ("--memory-mlock=", &["true", "x"]),
    ("--bootstrap-defrag-threshold-megabytes=", &["0", "5", "-1"]),
    (
        "--distributed-tracing-sampling-rate=",
        &["0", "-1", "1000001", "x"],
    ),
    ("--compact-hash-check-time=", &["0", "-1s", "1s"]),
    ("--raft-read-timeout=", &["1s", "-1s"]),
    ("--cors=", &["*", "http://a:1", "http://b:1,http://a:1"]),
    ("--host-whitelist=", &["*", "a", "b,a"]),
    ("--heartbeat-interval=", &["0", "10", "200", "201"]),
    (
        "--election-timeout=",
        &["0", "499", "1050", "50000", "50001"],
    ),
    (
        "--feature-gates=",
        &[
            "",
            "LeaseCheckpoint=true",
            ",LeaseCheckpoint=T,",
            " LeaseCheckpoint = 1 ",
            "LeaseCheckpoint",
            "LeaseCheckpoint=perhaps",
            "LeaseCheckpointPersist=true",
            "Nothing=true",
            "AllAlpha=true,AllBeta=false",
            "AllAlpha=true,LeaseCheckpoint=false",
            "StopGRPCServiceOnDefrag=true,SetMemberLocalAddr=true",
            "TxnModeWriteWithSharedBuffer=false",
        ],
    ),
    ("--discovery-fallback=", &["exit", "x"]),
    ("--enable-grpc-gateway=", &["true", "1", "false", "x"]),
    ("--bcrypt-cost=", &["10", "0xa", "x"]),
    ("--discovery-dial-timeout=", &["2s", "2000ms", "x"]),
];

/// Whole command lines.
const LINES: &[&[&str]] = &[
    &[],
    &["--pre-vote"],
    &["--pre-vote", "false"],
    &["-pre-vote=false"],
    &["--name", "a"],
    &["-name", "a"],
    &["--name", "--odd"],
    &["--name"],
    &["--name=a", "--name=b"],
    &["--name=a", "-name=b"],
    &["--pre-vote=false", "--pre-vote"],
    &["--"],
    &["--", "stray"],
    &["--", "--name=a"],
    &["-"],
    &["---name=a"],
    &["--=a"],
    &["stray"],
    &["stray", "--heartbeat-interval=x"],
    &["--heartbeat-interval=x", "stray"],
    &["--no-such"],
    &["--no-such=1"],
    &["--Name=a"],
    &["--version"],
    &["--version=true"],
    &["--version=false"],
    &["--version=perhaps"],
    &["--version", "stray"],
    &["--version", "--no-such"],
    &["--version", "--heartbeat-interval=0"],
    &["--help"],
    &["-h"],
    &["--help=x"],
    &["--help", "--no-such"],
    &["--no-such", "--help"],
    &["--heartbeat-interval=x", "--help"],
    &["--heartbeat-interval=0", "--help"],
    &["stray", "--help"],
    &["--snapshot"],
    &["--force=anything"],
    &["--v"],
    &[
        "--warning-apply-duration=1s",
        "--experimental-warning-apply-duration=1s",
    ],
    &[
        "--experimental-compaction-batch-limit=5",
        "--compaction-batch-limit=5",
    ],
    &[
        "--experimental-warning-unary-request-duration=1s",
        "--warning-unary-request-duration=1s",
    ],
    &["--experimental-warning-apply-duration=1s"],
    &["--experimental-memory-mlock", "--memory-mlock"],
    &["--enable-log-rotation"],
    &["--enable-log-rotation", "--log-outputs=stdout"],
    &["--enable-log-rotation", "--log-outputs=/dev/null,/dev/zero"],
    &[
        "--enable-log-rotation",
        "--log-outputs=/dev/null",
        "--log-rotation-config-json={",
    ],
    &[
        "--enable-log-rotation",
        "--log-outputs=/dev/null",
        "--log-rotation-config-json={\"maxsize\": \"5\"}",
    ],
    &["--log-rotation-config-json={"],
    &[
        "--enable-distributed-tracing",
        "--distributed-tracing-sampling-rate=-1",
    ],
    &[
        "--enable-distributed-tracing",
        "--distributed-tracing-sampling-rate=1000001",
    ],
    &[
        "--experimental-initial-corrupt-check",
        "--feature-gates=InitialCorruptCheck=true",
    ],
    &[
        "--experimental-initial-corrupt-check=false",
        "--feature-gates=LeaseCheckpoint=true",
    ],
];

type Variables = &'static [(&'static str, &'static str)];

/// Environments, with what is typed.
const ENVIRONMENTS: &[(Variables, &[&str])] = &[
    (&[("ETCD_NAME", "a")], &[]),
    (&[("ETCD_NAME", "")], &[]),
    (&[("ETCD_NAME", "a")], &["--name=b"]),
    (&[("ETCD_NAME", "")], &["--name=b"]),
    (&[("etcd_name", "a")], &[]),
    (&[("ETCD_VERSION", "v3.5.1")], &[]),
    (&[("ETCD_VERSION", "true")], &[]),
    (&[("ETCD_VERSION", "v3.5.1")], &["--version"]),
    (&[("ETCD_HELP", "true"), ("ETCD_H", "true")], &[]),
    (&[("ETCD_NO_SUCH", "a")], &[]),
    (&[("ETCD_PRE_VOTE", "false")], &[]),
    (&[("ETCD_PRE_VOTE", "perhaps")], &[]),
    (&[("ETCD_HEARTBEAT_INTERVAL", "0x32")], &[]),
    (&[("ETCD_HEARTBEAT_INTERVAL", "x")], &[]),
    (&[("ETCD_HEARTBEAT_INTERVAL", "x")], &["--version"]),
    (&[("ETCD_HEARTBEAT_INTERVAL", "x")], &["--no-such"]),
    (&[("ETCD_INITIAL_CLUSTER_STATE", "old")], &[]),
    (&[("ETCD_LISTEN_METRICS_URLS", "h:1")], &[]),
    (&[("ETCD_V2_DEPRECATION", "x")], &[]),
    (&[("ETCD_FEATURE_GATES", "Nothing=true")], &[]),
    (&[("ETCD_FORCE", "1")], &[]),
    (&[("ETCD_FORCE", "1")], &["--force"]),
    (&[("ETCD_BCRYPT_COST", "x")], &[]),
];

fn refused(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Refused(_))
}

fn starts(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Starts(_))
}

/// A command line, what Varve does with it, and why that is not what etcd does.
type Difference = (&'static str, fn(&Outcome) -> bool, &'static str);

/// Where Varve differs.
const DIFFERENT: &[Difference] = &[
    (
        "--initial-advertise-peer-urls=http://h:",
        refused,
        "nobody can reach a member without a port",
    ),
    (
        "--initial-advertise-peer-urls=http://h:99999",
        refused,
        "there is no such port",
    ),
    (
        "--initial-advertise-peer-urls=http://h:1?x=1",
        refused,
        "a query means nothing here",
    ),
    (
        "--initial-advertise-peer-urls=http://h:1#x",
        refused,
        "nor does a fragment",
    ),
    ("--log-level=loud", refused, "etcd panics"),
    ("--logger=capnslog", starts, "the default of etcd 3.4"),
    ("--auto-compaction-mode=", starts, "etcd 3.5 accepts it"),
    (
        "--snapshot-catchup-entries=0",
        starts,
        "etcd logs 0, then uses the default",
    ),
    ("--cors=", starts, "an empty list allows no origin"),
    (
        "--cors=https://example.com",
        starts,
        "browsers send the origin without the usual port",
    ),
    (
        "--host-whitelist=",
        starts,
        "an empty list means everybody, as etcd's help has it",
    ),
    (
        "--discovery-fallback=proxy",
        starts,
        "the default of etcd 3.5",
    ),
    (
        "--v2-deprecation=not-yet",
        starts,
        "the default of etcd 3.5",
    ),
];

pub(super) fn rows() -> Vec<Row> {
    let row = |args: &[&'static str]| Row {
        args: args.to_vec(),
        variables: Vec::new(),
        without: None,
        expect: Expect::AsEtcd,
    };
    let mut rows: Vec<Row> = LINES.iter().map(|args| row(args)).collect();
    for (flag, values) in VALUES {
        // Leaked, as rows live as long as the test.
        rows.extend(
            values
                .iter()
                .map(|value| row(&[format!("{flag}{value}").leak()])),
        );
    }
    rows.extend(ENVIRONMENTS.iter().map(|(variables, args)| Row {
        variables: variables.to_vec(),
        ..row(args)
    }));
    for flag in ["--advertise-client-urls", "--initial-cluster"] {
        rows.push(Row {
            without: Some(flag),
            ..row(&["--name=a"])
        });
    }
    rows.extend(DIFFERENT.iter().map(|(arg, outcome, reason)| Row {
        expect: Expect::Ours(*outcome, reason),
        ..row(&[arg])
    }));
    rows
}
