//! What is shipped for monitoring, in a genuine Prometheus that scrapes a member.

use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::client::{Client, block_on};
use super::cluster::group::wait_for;
use super::commands::Process;
use super::harness::{CLIENT_PORT, Member, own_address, require_varve, scratch};
use super::metrics::get;

/// What a healthy member without failed requests has nothing of.
const EMPTY: [&str; 2] = ["Alarms", "Error rate"];

/// A running Prometheus.
struct Prometheus {
    _process: Process,
    address: Ipv4Addr,
}

impl Prometheus {
    /// Scrapes a member each second, and follows the rules.
    fn start(program: &Path, dir: &Path, member: Ipv4Addr, rules: &Path) -> Self {
        let config = dir.join("prometheus.yml");
        let text = format!(
            "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\n\
             rule_files: ['{}']\n\
             scrape_configs: [{{job_name: varve, static_configs: [{{targets: ['{member}:{CLIENT_PORT}']}}]}}]\n",
            rules.display()
        );
        std::fs::write(&config, text).unwrap();
        let address = own_address();
        let mut command = Command::new(program);
        command
            .arg(format!("--config.file={}", config.display()))
            .arg(format!(
                "--storage.tsdb.path={}",
                dir.join("series").display()
            ))
            .arg(format!("--web.listen-address={address}:{CLIENT_PORT}"));
        let mut process = Process::run(dir, &mut command);
        process.wait_for("Server is ready to receive web requests");
        Self {
            _process: process,
            address,
        }
    }

    fn ask(&self, path: &str) -> Value {
        let answer: Value = serde_json::from_str(&get(self.address, path)).unwrap();
        assert_eq!(answer["status"], "success", "{path}: {answer}");
        answer["data"].clone()
    }

    /// How many series an expression gives now.
    fn series(&self, expression: &str) -> usize {
        let mut encoded = String::new();
        for byte in expression.bytes() {
            write!(encoded, "%{byte:02x}").unwrap();
        }
        let data = self.ask(&format!("/api/v1/query?query={encoded}"));
        data["result"].as_array().unwrap().len()
    }
}

#[test]
#[ignore = "needs Prometheus (VARVE_PROMETHEUS)"]
fn prometheus_answers_the_dashboard_and_follows_the_alerts() {
    require_varve();
    let program = varve_testkit::required_path("VARVE_PROMETHEUS");
    let (dir, archive) = (scratch(), scratch());
    let mut member = Member::new(dir.path());
    let archive = format!("--archive=file://{}", archive.path().display());
    // Older releases do not tell how long requests take.
    let release = "--compat-version=3.7".to_owned();
    member.flags.extend([archive, release]);
    let server = member.start();
    let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/monitoring");
    let rules = shipped.join("alerts.yml").canonicalize().unwrap();
    let prometheus = Prometheus::start(&program, dir.path(), member.address, &rules);

    let dashboard = std::fs::read_to_string(shipped.join("dashboard.json")).unwrap();
    let dashboard: Value = serde_json::from_str(&dashboard).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let panels = panels
        .iter()
        .filter_map(|panel| panel["targets"].as_array().map(|all| (panel, all)));
    let mut asked = 0;
    for (panel, targets) in panels {
        let title = panel["title"].as_str().unwrap();
        for target in targets {
            let expression = target["expr"].as_str().unwrap().replace("$job", ".*");
            // Rates need two scrapes, with requests between them.
            wait_for(title, || {
                block_on(async { Client::connect(&server).await.put("k", "v").await });
                (prometheus.series(&expression) > 0 || EMPTY.contains(&title)).then_some(())
            });
            asked += 1;
        }
    }
    assert!(asked > 10, "{asked}");

    let unread = |rule: &&Value| rule["health"] != "ok";
    wait_for("all rules", || {
        let data = prometheus.ask("/api/v1/rules");
        let groups = data["groups"].as_array().unwrap();
        let all = groups
            .iter()
            .flat_map(|group| group["rules"].as_array().unwrap());
        let bad: Vec<&Value> = all.clone().filter(unread).collect();
        assert!(
            bad.iter().all(|rule| rule["health"] == "unknown"),
            "{bad:?}"
        );
        (all.count() > 7 && bad.is_empty()).then_some(())
    });
    let data = prometheus.ask("/api/v1/alerts");
    // On a busy host the disk alert can be right, but only if an fsync was recorded in the 50 ms bucket or above.
    let slow_fsyncs = "etcd_disk_wal_fsync_duration_seconds_count \
        > ignoring(le) etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.032\"}";
    let disk_is_slow = prometheus.series(slow_fsyncs) > 0;
    for alert in data["alerts"].as_array().unwrap() {
        let justified = disk_is_slow && alert["labels"]["alertname"] == "VarveSlowDisk";
        assert!(justified, "a healthy member alerts: {alert}");
    }
    server.stop();
}
