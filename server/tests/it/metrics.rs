//! What can be scraped, beside genuine etcds.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use serde_json::Value;
use varve_proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, HashKvRequest, HashRequest, LeaseRevokeRequest,
};
use varve_testkit::{CLIENT_PORT, HttpRequest, wait_for};

use super::client::{Client, block_on, delete, get as get_key, op_put, op_range, put, txn};
use super::harness::{Member, Program, binary, require_varve, scratch, test_varve_and_etcd};

/// The names in the guide's table of etcd metrics that a member does not export. A final `*` matches any text.
fn listed_as_absent() -> Vec<String> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guide/src/metrics.md");
    let page = std::fs::read_to_string(page).unwrap();
    let (_, table) = page.split_once("## etcd metrics that are absent").unwrap();
    let cells = table.lines().filter_map(|row| row.split('|').nth(1));
    let names = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    names.map(str::to_owned).collect()
}

fn matches(pattern: &str, name: &str) -> bool {
    let prefix = pattern.strip_suffix('*');
    prefix.map_or(pattern == name, |prefix| name.starts_with(prefix))
}

/// A family's type, the names of its labels, and the bounds of its buckets.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Family {
    kind: String,
    labels: BTreeSet<String>,
    bounds: BTreeSet<String>,
}

/// What `/metrics` and `/debug/vars` answer after some traffic of every kind.
fn scraped(program: Program) -> (BTreeMap<String, Family>, Value) {
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.program = program;
    member
        .flags
        .extend(["--metrics=extensive", "--snapshot-count=5"].map(str::to_owned));
    let server = member.start();
    block_on(async {
        let mut client = Client::connect(&server).await;
        traffic(&mut client).await;
    });
    for path in ["/health", "/livez", "/readyz"] {
        // An older etcd has the first alone.
        server.get(path);
    }
    let metrics = get(member.address, "/metrics");
    let vars = serde_json::from_str(&get(member.address, "/debug/vars")).unwrap();
    server.stop();
    (families(&metrics), vars)
}

async fn traffic(client: &mut Client) {
    for n in 0..10 {
        client.put(&format!("k{n}"), "v").await;
    }
    client.all(0).await;
    client.kv.put(put("", "v")).await.unwrap_err();
    client.kv.delete_range(delete("k1")).await.unwrap();
    let ops = [op_put(put("k2", "w")), op_range(get_key("k2"))];
    client.kv.txn(txn(ops)).await.unwrap();
    let id = client.grant(60, 0).await;
    client
        .lease
        .lease_revoke(LeaseRevokeRequest { id })
        .await
        .unwrap();
    let compaction = CompactionRequest {
        revision: 5,
        physical: true,
    };
    client.kv.compact(compaction).await.unwrap();
    let maintenance = &mut client.maintenance;
    let request = HashKvRequest { revision: 0 };
    maintenance.hash_kv(request).await.unwrap();
    maintenance.hash(HashRequest {}).await.unwrap();
    maintenance.defragment(DefragmentRequest {}).await.unwrap();
}

/// Returns the body of a successful response.
pub(crate) fn get(address: Ipv4Addr, path: &str) -> String {
    crate::harness::get(address, path).unwrap_or_else(|| panic!("failed to get {path}"))
}

/// The families of a scrape, by name.
pub(crate) fn families(text: &str) -> BTreeMap<String, Family> {
    let mut families: BTreeMap<String, Family> = BTreeMap::new();
    for line in text.lines() {
        if let Some(declared) = line.strip_prefix("# TYPE ") {
            let (name, kind) = declared.split_once(' ').unwrap();
            kind.clone_into(&mut families.entry(name.to_owned()).or_default().kind);
            continue;
        }
        if line.starts_with('#') {
            continue;
        }
        let end = line.find(['{', ' ']).unwrap();
        let name = &line[..end];
        let base = ["_bucket", "_sum", "_count"].iter().find_map(|end| {
            name.strip_suffix(end)
                .filter(|base| families.contains_key(*base))
        });
        let family = families.get_mut(base.unwrap_or(name)).unwrap();
        // No value of these has a quote or a comma within.
        for label in line[end..].split(['{', ',', '}']) {
            if let Some((name, value)) = label.split_once("=\"") {
                if name == "le" {
                    let bound: f64 = value.trim_end_matches('"').parse().unwrap();
                    family.bounds.insert(bound.to_string());
                } else {
                    family.labels.insert(name.to_owned());
                }
            }
        }
    }
    families
}

/// Compares Varve with the etcd at `path`, and returns the families that only etcd exports.
fn compare(release: &str, path: PathBuf) -> Vec<String> {
    require_varve();
    let flags = vec![format!("--compat-version={release}")];
    let (ours, our_vars) = scraped(Program { flags, ..binary() });
    let flags = Vec::new();
    let (theirs, their_vars) = scraped(Program { path, flags });
    let listed = listed_as_absent();
    let mut absent = Vec::new();
    for (name, family) in theirs {
        let is_listed = listed.iter().any(|pattern| matches(pattern, &name));
        if let Some(ours) = ours.get(&name) {
            assert!(!is_listed, "{name} is exported, but listed as absent");
            assert_eq!(*ours, family, "{name} of {release}");
        } else {
            assert!(is_listed, "{name} of {release} is missing and not listed");
            absent.push(name);
        }
    }
    let names = |value: &Value| -> Vec<String> {
        let fields = value.as_object().unwrap();
        fields.keys().cloned().collect()
    };
    assert_eq!(names(&our_vars), names(&their_vars));
    let (ours, theirs) = (&our_vars["raft.status"], &their_vars["raft.status"]);
    assert_eq!(names(ours), names(theirs));
    // Both run alone, under the same name and address but for a digit or two.
    for field in ["raftState", "leadtransferee"] {
        assert_eq!(ours[field], theirs[field]);
    }
    assert_eq!(ours["vote"], ours["id"]);
    assert_eq!(ours["progress"].as_object().unwrap().len(), 1);
    for name in names(&our_vars["memstats"]) {
        assert!(their_vars["memstats"].get(&name).is_some(), "{name}");
    }
    absent
}

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR)"]
fn each_metric_of_etcd_35_is_exported_or_listed() {
    compare("3.5", varve_testkit::etcd35("etcd"));
}

#[test]
#[ignore = "needs etcd 3.6 (VARVE_ETCD36)"]
fn each_metric_of_etcd_36_is_exported_or_listed() {
    compare("3.6", varve_testkit::required_path("VARVE_ETCD36"));
}

#[test]
#[ignore = "needs etcd 3.7 (VARVE_ETCD37)"]
fn the_guide_lists_exactly_the_absent_metrics_of_etcd_37() {
    let mut absent = compare("3.7", varve_testkit::required_path("VARVE_ETCD37"));
    // etcd exports this one only after such a failure.
    absent.push("etcd_network_server_stream_failures_total".to_owned());
    for pattern in listed_as_absent() {
        let exists = absent.iter().any(|name| matches(&pattern, name));
        assert!(exists, "etcd 3.7 has no {pattern}");
    }
}

/// Checks the growth of each series, because etcd also uses its v2 store for the membership.
fn v2_requests_and_scrapes_are_counted(mut program: Program) {
    program.flags.push("--enable-v2".to_owned());
    let dir = scratch();
    let mut member = Member::new(dir.path());
    member.program = program;
    let server = member.start();
    let before = get(member.address, "/metrics");
    for (method, target, form, status) in [
        ("PUT", "a", "value=1", 201),
        ("PUT", "a", "value=2&prevValue=0", 412),
        ("PUT", "a", "value=2&prevValue=1", 200),
        ("GET", "missing", "", 404),
        ("GET", "a?quorum=true", "", 200),
        ("GET", "a?wait=true&waitIndex=1", "", 200),
        ("DELETE", "a?prevValue=2", "", 200),
        ("PUT", "b", "value=1&ttl=1", 201),
    ] {
        let request = HttpRequest::new(method, &format!("/v2/keys/{target}")).form(form);
        let response = request.send((member.address, CLIENT_PORT)).unwrap();
        assert_eq!(response.status(), status, "{method} {target}");
    }
    let value = |text: &str, series: &str| {
        let mut lines = text.lines();
        let value = lines.find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        value.map_or(0, |value| value.parse::<u64>().unwrap())
    };
    let mut scrapes = 0;
    let after = wait_for("the key to expire", || {
        scrapes += 1;
        let text = get(member.address, "/metrics");
        (value(&text, "etcd_debugging_store_expires_total") == 1).then_some(text)
    });
    for (series, growth) in [
        (r#"etcd_http_received_total{method="PUT"}"#, 4),
        (r#"etcd_http_received_total{method="GET"}"#, 1),
        (r#"etcd_http_received_total{method="QGET"}"#, 1),
        (r#"etcd_http_failed_total{code="412",method="PUT"}"#, 1),
        (r#"etcd_http_failed_total{code="404",method="GET"}"#, 1),
        (
            r#"etcd_http_successful_duration_seconds_count{method="PUT"}"#,
            3,
        ),
        (
            r#"etcd_debugging_store_writes_total{action="compareAndSwap"}"#,
            2,
        ),
        (
            r#"etcd_debugging_store_writes_total{action="compareAndDelete"}"#,
            1,
        ),
        ("etcd_debugging_store_watch_requests_total", 1),
        (
            r#"promhttp_metric_handler_requests_total{code="200"}"#,
            scrapes,
        ),
    ] {
        let actual = value(&after, series) - value(&before, series);
        assert_eq!(actual, growth, "{series}");
    }
    assert!(value(&after, r#"etcd_debugging_store_reads_total{action="get"}"#) >= 2);
    assert_eq!(
        value(&after, "promhttp_metric_handler_requests_in_flight"),
        1
    );
    assert!(after.contains("\netcd_debugging_store_watchers 0\n"));
    server.stop();
}
test_varve_and_etcd!(v2_requests_and_scrapes_are_counted);

#[test]
fn every_query_window_holds_two_samples_at_the_default_scrape_interval() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/monitoring");
    for file in ["dashboard.json", "alerts.yml"] {
        let text = std::fs::read_to_string(directory.join(file)).unwrap();
        let windows: Vec<_> = (text.split('[').skip(1))
            .filter_map(|rest| varve_syntax::parse_duration(rest.split_once(']')?.0).ok())
            .collect();
        assert!(windows.len() > 5, "{file} has {windows:?}");
        // The default is a minute, and the newest scrape may still be in progress.
        assert!(
            windows.iter().all(|window| window.as_secs() >= 180),
            "{file} has {windows:?}"
        );
    }
}

#[test]
fn the_dashboard_and_the_alerts_ask_for_what_is_there() {
    require_varve();
    for version in ["3.4", "3.5", "3.6", "3.7"] {
        assert_queried_series_exist(version);
    }
}

fn assert_queried_series_exist(version: &str) {
    let archive = scratch();
    let flags = vec![
        format!("--archive=file://{}", archive.path().display()),
        "--auto-tls".to_owned(),
        format!(
            "--listen-metrics-urls=https://{}:0",
            varve_testkit::loopback_address()
        ),
        format!("--compat-version={version}"),
    ];
    let (families, _) = scraped(Program { flags, ..binary() });
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/monitoring");
    for file in ["dashboard.json", "alerts.yml"] {
        let text = std::fs::read_to_string(directory.join(file)).unwrap();
        let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let series: BTreeSet<&str> = words
            .filter(|word| {
                ["etcd_", "grpc_server_", "process_", "varve_"]
                    .iter()
                    .any(|start| word.starts_with(start))
            })
            .map(|word| word.strip_suffix("_bucket").unwrap_or(word))
            .collect();
        assert!(series.len() > 8, "{file} asks for {series:?}");
        for name in series {
            // These appear after an alarm, a comparison or a peer's connection, which other tests cover.
            let later = [
                "etcd_network_active_peers",
                "etcd_network_disconnected_peers_total",
                "etcd_network_known_peers",
                "etcd_debugging_server_alarms",
                "varve_hash_matched_timestamp_seconds",
            ];
            let is_there = families.contains_key(name) || later.contains(&name);
            assert!(is_there, "{file}: there is no {name} at {version}");
        }
    }
}
