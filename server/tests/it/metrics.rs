//! What can be scraped, beside genuine etcds.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::Path;

use serde_json::Value;
use varve_proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, HashKvRequest, HashRequest, LeaseRevokeRequest,
};

use super::client::{Client, block_on, delete, get as get_key, op_put, op_range, put, txn};
use super::harness::{Member, Program, binary, require_varve, scratch};

/// Families of etcd that have no counterpart here, by the beginning of their names.
const ABSENT: &[&str] = &[
    // Go and its libraries.
    "go_",
    "promhttp_",
    "etcd_server_go_version",
    // etcd's proxy, which is another process.
    "etcd_grpc_proxy_",
    // The v2 store: its content is kept, but nobody reads or writes it.
    "etcd_debugging_store_",
    // Phases of a commit: one pass merges, cuts and writes pages here.
    "etcd_debugging_disk_backend_commit_",
];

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

#[test]
#[ignore = "needs etcd 3.5 (VARVE_ETCD_DIR), etcd 3.6 (VARVE_ETCD36), etcd 3.7 (VARVE_ETCD37)"]
fn what_is_scraped_is_what_etcd_shows() {
    require_varve();
    for (release, path) in [
        ("3.5", varve_testkit::etcd35("etcd")),
        ("3.6", varve_testkit::required_path("VARVE_ETCD36")),
        ("3.7", varve_testkit::required_path("VARVE_ETCD37")),
    ] {
        let flags = vec![format!("--compat-version={release}")];
        let (ours, our_vars) = scraped(Program { flags, ..binary() });
        let flags = Vec::new();
        let (theirs, their_vars) = scraped(Program { path, flags });
        for (name, family) in &theirs {
            match ours.get(name) {
                Some(ours) => assert_eq!(ours, family, "{name} of {release}"),
                None => assert!(
                    ABSENT.iter().any(|absent| name.starts_with(absent)),
                    "{name} of {release} is missing"
                ),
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
    }
}

#[test]
fn the_dashboard_and_the_alerts_ask_for_what_is_there() {
    require_varve();
    let archive = scratch();
    let flags = vec![
        format!("--archive=file://{}", archive.path().display()),
        "--auto-tls".to_owned(),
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
            // These appear after an alarm or a comparison, which other tests cover.
            let later = [
                "etcd_debugging_server_alarms",
                "varve_hash_matched_timestamp_seconds",
            ];
            let is_there = families.contains_key(name) || later.contains(&name);
            assert!(is_there, "{file}: there is no {name}");
        }
    }
}
