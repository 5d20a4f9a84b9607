//! `varve-bench kubernetes` against an embedded Varve member.
use std::process::{Command, Output};

use serde_json::Value;
use varve_client::{Client, Config, range_prefix};
use varve_server::Server;

/// The latency limits are disabled, because the tests run on loaded machines.
const COMMON: &str = "kubernetes --output json --seed 1 --settle 0s --overload-timeout 2m \
    --max-write-p99 2m --max-watch-lag-p99 2m";

struct Store {
    endpoint: String,
    client: Client,
    runtime: tokio::runtime::Runtime,
    _server: Server,
}

impl Store {
    fn start() -> Self {
        let server = Server::builder().temporary().start().unwrap();
        server.wait_ready(varve_testkit::TIMEOUT).unwrap();
        let endpoint = server.client_addr().unwrap().to_string();
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        Self {
            client: Client::new(&Config::new([&endpoint])).unwrap(),
            runtime: runtime.worker_threads(1).enable_all().build().unwrap(),
            endpoint,
            _server: server,
        }
    }

    fn run(&self, flags: &str) -> Output {
        Command::new(env!("CARGO_BIN_EXE_varve-bench"))
            .args(COMMON.split_whitespace().chain(flags.split_whitespace()))
            .args(["--endpoints", &self.endpoint])
            .output()
            .unwrap()
    }

    fn report(&self, flags: &str) -> Value {
        let output = self.run(flags);
        let report = serde_json::from_slice::<Value>(&output.stdout);
        let report = report.unwrap_or_else(|error| panic!("{error}: {output:?}"));
        let held = report["held"] == true || report["largest_held"].is_u64();
        assert_eq!(output.status.success(), held, "{output:?}");
        report
    }

    #[track_caller]
    fn assert_rejects(&self, flags: &str, message: &str) {
        let output = self.run(flags);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.contains(message), "{error}");
    }

    fn key_count(&self) -> i64 {
        let all = Box::pin(self.client.range(range_prefix("")));
        self.runtime.block_on(all).unwrap().count
    }
}

/// Health checks and consistent reads have Kubernetes' fixed timeouts, which a loaded machine can exceed.
#[track_caller]
fn assert_correct(trial: &Value) {
    assert_eq!(trial["violation"], Value::Null, "{trial}");
    assert_eq!(trial["ended_early"], false, "{trial}");
    for error in trial["error_distribution"].as_object().unwrap().keys() {
        let timeouts = [
            "health check: context deadline exceeded",
            "consistent read: timed out",
        ];
        assert!(timeouts.contains(&error.as_str()), "{trial}");
    }
}

#[test]
fn pod_versions_are_history_that_the_caches_agree_with() {
    let store = Store::start();
    let report = store.report(
        "--nodes 1 --duration 1s --pods 250 --pod-versions 3 --cache-check-interval 1s --keep-keys",
    );
    assert_correct(&report);
    assert_eq!(report["cache_checks"], 9, "{report}");
    let pods = Box::pin(store.client.range(range_prefix("/varve-bench/pods/")));
    let pods = store.runtime.block_on(pods).unwrap().kvs;
    let versions: Vec<_> = pods.iter().map(|pod| pod.version).collect();
    assert_eq!(versions, [3; 250]);
}

#[test]
fn the_mix_runs_and_a_second_run_replaces_its_keys() {
    let store = Store::start();
    let first = store.report(
        "--nodes 200 --duration 2s --pods 30 --pods-per-second 10 --conflict-percent 50 --relist-at 1s \
         --cache-check-interval 2s --page-size 64 --compaction-interval 0 --keep-keys",
    );
    assert_correct(&first);
    assert_eq!(first["cache_checks"], 9, "{first}");
    assert_eq!(first["relist_seconds"].as_object().unwrap().len(), 3);
    assert!(first["conflicts"].as_u64().unwrap() > 0, "{first}");
    assert!(first["server"]["peak_db_bytes"].as_f64().unwrap() > 0.0);
    assert!(store.key_count() > 430);

    let second =
        store.report("--nodes 300 --duration 1s --api-servers 1 --compaction-interval 500ms");
    assert_correct(&second);
    assert_eq!(second["compactions"], 1, "{second}");
    assert!(second["writes"].as_u64().unwrap() > 0, "{second}");
    assert_eq!(second["watch_events"], second["writes"], "{second}");
    assert!(second["notes"][0].as_str().unwrap().contains("shortened"));
    assert_eq!(store.key_count(), 0);
}

#[test]
fn a_warm_up_is_not_measured() {
    let store = Store::start();
    let report =
        store.report("--nodes 200 --duration 1s --warm-up 999999us --compaction-interval 0");
    assert!(report["writes"].as_u64().unwrap() > 0, "{report}");
    assert_eq!(report["watch_lag_us"]["max"], 0.0, "{report}");
    let reasons = report["reasons"].to_string();
    assert!(
        reasons.contains("no write was due after the warm-up"),
        "{report}"
    );
    store.assert_rejects(
        "--nodes 200 --duration 1s --warm-up 1s",
        "--warm-up must be less",
    );
}

#[test]
fn an_overloaded_run_ends_early_and_does_not_hold() {
    let store = Store::start();
    let output = Command::new(env!("CARGO_BIN_EXE_varve-bench"))
        .args([
            "kubernetes",
            "--nodes",
            "100",
            "--duration",
            "1h",
            "--settle",
            "0s",
            "--keep-keys",
        ])
        .args(["--overload-timeout", "1ns", "--endpoints", &store.endpoint])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("Result: did not hold"), "{output:?}");
    assert!(report.contains("overloaded"), "{report}");
}

#[test]
fn a_search_reports_every_trial() {
    let flags =
        "--search --nodes 200 --max-nodes 400 --precision 100 --duration 300ms --node-size 100";
    let search = Store::start().report(flags);
    assert_eq!(search["complete"], true, "{search}");
    let trials = search["trials"].as_array().unwrap();
    trials.iter().for_each(assert_correct);
    let second = if trials[0]["held"] == true { 400 } else { 100 };
    assert_eq!(trials[0]["nodes"], 200);
    assert_eq!(trials[1]["nodes"], second);
}

#[test]
fn existing_data_is_protected() {
    let store = Store::start();
    let put = Box::pin(store.client.put("/registry/minions/worker", "real"));
    store.runtime.block_on(put).unwrap();
    store.assert_rejects("--nodes 1", "compaction would discard their history");
    store.assert_rejects("--nodes 1 --prefix /registry/", "did not write");
    store.assert_rejects("--nodes 1 --prefix /registry", "must end with a slash");
    store.assert_rejects("--nodes 1 --relist-at 1h", "less than --duration");
    assert_eq!(store.key_count(), 1);
}
