//! Every form of value a flag can have, beside genuine etcds.
//!
//! An etcd with a data directory that cannot be made reads its flags, says what it understood, and ends. What it says is
//! compared with what Varve understood; a row without a reason of its own must come out the same.

mod files;
mod rows;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use varve_server::advanced::{Access, AutoCompaction, Environment, Parsed};
use varve_server::{Config, Url};

use super::harness::{CLIENT_PORT, PEER_PORT, own_address, require_varve};
use rows::{Expect, Row, rows};

/// Where no directory can be made.
const NOWHERE: &str = "--data-dir=/proc/none";

/// How a command line ends.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Outcome {
    /// Something is printed, and that is all.
    Prints,
    /// It is refused with this exit status.
    Refused(u8),
    /// A server starts with these settings, as far as it says.
    Starts(BTreeMap<String, String>),
}

impl Outcome {
    /// Whether two programs did the same. Settings that one of them does not tell are passed over.
    fn agrees(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Starts(ours), Self::Starts(theirs)) => theirs
                .iter()
                .all(|(name, value)| ours.get(name).is_none_or(|ours| ours == value)),
            _ => self == other,
        }
    }
}

/// The flags of a row behind those that give a server its place.
fn command_line(row: &Row, address: Ipv4Addr) -> Vec<String> {
    let place = [
        NOWHERE.to_owned(),
        format!("--listen-client-urls=http://{address}:{CLIENT_PORT}"),
        format!("--advertise-client-urls=http://{address}:{CLIENT_PORT}"),
        format!("--listen-peer-urls=http://{address}:{PEER_PORT}"),
        format!("--initial-advertise-peer-urls=http://{address}:{PEER_PORT}"),
        format!("--initial-cluster=default=http://{address}:{PEER_PORT}"),
    ];
    place
        .into_iter()
        .filter(|flag| row.without.is_none_or(|without| !flag.starts_with(without)))
        .chain(row.args.iter().map(|arg| (*arg).to_owned()))
        .collect()
}

fn ours(row: &Row, address: Ipv4Addr) -> Outcome {
    let variables = row.variables.iter();
    let environment = Environment {
        variables: variables
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect(),
        default_host: None,
    };
    match Config::parse(&command_line(row, address), &environment) {
        Ok(Parsed::Run(run)) => Outcome::Starts(settings(&run.config)),
        Ok(_) => Outcome::Prints,
        Err(error) => Outcome::Refused(error.exit_code()),
    }
}

fn theirs(etcd: &Path, row: &Row, address: Ipv4Addr) -> Outcome {
    let mut command = Command::new(etcd);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("ETCD_") {
            command.env_remove(name);
        }
    }
    let output = command
        .args(command_line(row, address))
        .envs(row.variables.iter().copied())
        .output()
        .unwrap();
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text);
    let line = |what: &str| text.lines().find(|line| line.contains(what));
    if let Some(line) = line("\"starting an etcd server\"")
        && let Ok(Value::Object(fields)) = serde_json::from_str(line)
    {
        let told = fields
            .into_iter()
            .map(|(name, value)| (name, plain(&value)));
        return Outcome::Starts(told.collect());
    }
    if line("cannot access data directory").is_some() {
        return Outcome::Starts(BTreeMap::new());
    }
    match output.status.code() {
        Some(0) => Outcome::Prints,
        code => Outcome::Refused(code.unwrap_or(255).try_into().unwrap()),
    }
}

fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(all) => all.iter().map(plain).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

/// What Varve understood, under the names and in the words of etcd's log.
fn settings(c: &Config) -> BTreeMap<String, String> {
    let urls = |urls: &[Url]| {
        urls.iter()
            .map(Url::to_string)
            .collect::<Vec<_>>()
            .join(",")
    };
    let access = |access: &Access| match access {
        // Without a list, etcd allows every origin and Varve none. `web_pages` tests that.
        Access::Only(names) if !names.is_empty() => {
            let mut names = names.clone();
            names.sort();
            names.join(",")
        }
        _ => "*".to_owned(),
    };
    let ticks = u32::try_from(c.election_ticks()).unwrap();
    let state = if c.initial_cluster_is_new {
        "new"
    } else {
        "existing"
    };
    let retention = match c.auto_compaction {
        AutoCompaction::Periodic(time) => time,
        AutoCompaction::Revision(count) => Duration::from_nanos(count.unsigned_abs()),
        _ => Duration::ZERO,
    };
    [
        ("name", c.name.clone()),
        ("heartbeat-interval", go(c.heartbeat_interval)),
        ("election-timeout", go(c.heartbeat_interval * ticks)),
        (
            "initial-election-tick-advance",
            c.initial_election_tick_advance.to_string(),
        ),
        ("snapshot-count", c.snapshot_count.to_string()),
        ("max-wals", c.max_wals.to_string()),
        ("max-snapshots", c.max_snapshots.to_string()),
        (
            "snapshot-catchup-entries",
            c.snapshot_catchup_entries.to_string(),
        ),
        (
            "initial-advertise-peer-urls",
            urls(&c.initial_advertise_peer_urls),
        ),
        ("listen-peer-urls", urls(&c.listen_peer_urls)),
        ("advertise-client-urls", urls(&c.advertise_client_urls)),
        ("listen-client-urls", urls(&c.listen_client_urls)),
        ("listen-metrics-urls", urls(&c.listen_metrics_urls)),
        ("cors", access(&c.cors)),
        ("host-whitelist", access(&c.host_whitelist)),
        ("initial-cluster", c.initial_cluster.to_string()),
        ("initial-cluster-state", state.to_owned()),
        ("initial-cluster-token", c.initial_cluster_token.clone()),
        (
            "quota-backend-bytes",
            // Every negative quota is none.
            c.quota_backend_bytes.unwrap_or(-5).to_string(),
        ),
        ("max-request-bytes", c.max_request_bytes.to_string()),
        (
            "max-concurrent-streams",
            c.max_concurrent_streams.to_string(),
        ),
        ("pre-vote", c.pre_vote.to_string()),
        (
            "corrupt-check-time-interval",
            go(c.corruption.periodic.unwrap_or_default()),
        ),
        ("auto-compaction-interval", go(retention)),
        ("max-learners", c.max_learners.to_string()),
    ]
    .map(|(name, value)| (name.to_owned(), value))
    .into()
}

/// A duration as Go prints it.
fn go(time: Duration) -> String {
    let nanos = time.as_nanos();
    let decimal = |unit: u128| {
        let (whole, rest) = (nanos / unit, nanos % unit);
        let digits = unit.to_string().len() - 1;
        let fraction = format!("{rest:0digits$}");
        let fraction = fraction.trim_end_matches('0');
        if rest == 0 {
            whole.to_string()
        } else {
            format!("{whole}.{fraction}")
        }
    };
    match nanos {
        0 => "0s".to_owned(),
        1..1_000 => format!("{nanos}ns"),
        1_000..1_000_000 => format!("{}\u{b5}s", decimal(1_000)),
        1_000_000..1_000_000_000 => format!("{}ms", decimal(1_000_000)),
        _ => {
            let seconds = time.as_secs();
            let (hours, minutes) = (seconds / 3600, seconds / 60 % 60);
            let rest = go_seconds(time, &decimal(1_000_000_000));
            match (hours, minutes) {
                (0, 0) => rest,
                (0, _) => format!("{minutes}m{rest}"),
                _ => format!("{hours}h{minutes}m{rest}"),
            }
        }
    }
}

/// The seconds within a minute, with the fraction of all of them.
fn go_seconds(time: Duration, all: &str) -> String {
    let fraction = all
        .split_once('.')
        .map_or(String::new(), |(_, f)| format!(".{f}"));
    format!("{}{fraction}s", time.as_secs() % 60)
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36)"]
fn a_value_means_what_it_means_to_etcd() {
    check_rows(|expect| matches!(expect, Expect::AsEtcd));
}

#[test]
fn values_that_differ_from_etcd_have_their_documented_meaning() {
    check_rows(|expect| matches!(expect, Expect::Ours(..)));
}

fn check_rows(selected: fn(&Expect) -> bool) {
    require_varve();
    let mut rows = rows();
    rows.retain(|row| selected(&row.expect));
    assert!(!rows.is_empty());
    let check = |rows: &[Row]| {
        let address = own_address();
        let mut wrong = Vec::new();
        for row in rows {
            let ours = ours(row, address);
            match &row.expect {
                Expect::Ours(outcome, reason) if !outcome(&ours) => {
                    wrong.push(format!("{row:?} ({reason}): {ours:?}"));
                }
                Expect::AsEtcd => {
                    let etcd = varve_testkit::required_path("VARVE_ETCD36");
                    let theirs = theirs(&etcd, row, address);
                    if !ours.agrees(&theirs) {
                        wrong.push(difference(row, &ours, &theirs));
                    }
                }
                Expect::Ours(..) => {}
            }
        }
        wrong
    };
    let (first, second) = rows.split_at(rows.len() / 2);
    let wrong = std::thread::scope(|scope| {
        let other = scope.spawn(|| check(first));
        let mut wrong = check(second);
        wrong.extend(other.join().unwrap());
        wrong
    });
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn difference(row: &Row, ours: &Outcome, theirs: &Outcome) -> String {
    let (Outcome::Starts(a), Outcome::Starts(b)) = (ours, theirs) else {
        let short = |outcome: &Outcome| match outcome {
            Outcome::Starts(_) => "starts".to_owned(),
            other => format!("{other:?}"),
        };
        return format!("{row:?}: {}, etcd {}", short(ours), short(theirs));
    };
    let differ = b
        .iter()
        .filter(|(name, value)| a.get(*name).is_some_and(|a| a != *value));
    let differ: Vec<String> = differ
        .map(|(name, value)| format!("{name}={:?}, etcd {value:?}", a[name]))
        .collect();
    format!("{row:?}: {}", differ.join("; "))
}

/// Scripts and charts that spell everything out ask for nothing else than those that say nothing.
#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR), etcd 3.6 (VARVE_ETCD36)"]
fn every_default_of_etcd_can_be_spelt_out() {
    for etcd in [
        varve_testkit::etcd35("etcd"),
        varve_testkit::required_path("VARVE_ETCD36"),
    ] {
        let help = Command::new(&etcd).arg("--help").output().unwrap();
        let help = String::from_utf8([help.stdout, help.stderr].concat()).unwrap();
        let flags = help.lines().filter_map(|line| {
            let (name, default) = line.trim().strip_prefix("--")?.split_once(' ')?;
            Some((name, default.trim().trim_matches('\'')))
        });
        let mut seen = 0;
        for (name, default) in flags {
            // Two are descriptions, not values; the third means a duration and has none.
            if default.contains("${name}")
                || default.contains("math.")
                || name == "backend-batch-interval"
            {
                continue;
            }
            let arg = format!("--{name}={default}");
            let mut args = vec![arg.clone()];
            if name == "listen-client-urls" {
                args.push("--advertise-client-urls=http://localhost:2379".to_owned());
            }
            if let Err(error) = Config::parse(&args, &Environment::default()) {
                panic!("{arg}: {error}");
            }
            seen += 1;
        }
        assert!(
            seen > 60,
            "the help of {} is not understood",
            etcd.display()
        );
    }
}
