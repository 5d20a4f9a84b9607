//! What is shipped for monitoring, in a genuine Prometheus that scrapes a member.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use varve_testkit::HttpRequest;

use super::client::{Client, block_on};
use super::cluster::group::wait_for;
use super::commands::Process;
use super::harness::{CLIENT_PORT, Member, own_address, require_varve, scratch};
use super::metrics::get;

/// What a healthy member without failed requests has nothing of.
const EMPTY: [&str; 2] = ["Alarms", "Error rate"];

/// A running Prometheus.
pub(crate) struct Prometheus {
    _process: Process,
    address: Ipv4Addr,
}

impl Prometheus {
    /// The rules must recognize members under any job name.
    pub(crate) const JOB: &str = "store";

    /// Scrapes the members each second, and evaluates the shipped rules.
    pub(crate) fn start(dir: &Path, members: &[Ipv4Addr]) -> Self {
        let program = varve_testkit::required_path("VARVE_PROMETHEUS");
        let rules =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/monitoring/alerts.yml");
        let targets: Vec<_> = members
            .iter()
            .map(|host| format!("{host}:{CLIENT_PORT}"))
            .collect();
        let config = dir.join("prometheus.yml");
        let text = format!(
            "global: {{scrape_interval: 1s, evaluation_interval: 250ms}}\n\
             rule_files: ['{}']\n\
             scrape_configs: [{{job_name: {}, static_configs: [{{targets: {targets:?}}}]}}]\n",
            rules.canonicalize().unwrap().display(),
            Self::JOB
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
            .arg("--web.enable-admin-api")
            .arg(format!("--web.listen-address={address}:{CLIENT_PORT}"));
        let mut process = Process::run(dir, &mut command);
        process.wait_for("Server is ready to receive web requests");
        Self {
            _process: process,
            address,
        }
    }

    pub(crate) fn delete_samples(&self) {
        let request = HttpRequest::new("POST", "/api/v1/admin/tsdb/delete_series");
        let request = request.form(&format!("match[]={{job=\"{}\"}}", Self::JOB));
        let response = request.send((self.address, CLIENT_PORT)).unwrap();
        assert_eq!(response.status(), 204, "{}", response.text());
    }

    pub(crate) fn ask(&self, path: &str) -> Value {
        let answer: Value = serde_json::from_str(&get(self.address, path)).unwrap();
        assert_eq!(answer["status"], "success", "{path}: {answer}");
        answer["data"].clone()
    }

    /// How many series an expression gives now.
    pub(crate) fn series(&self, expression: &str) -> usize {
        let encoded = utf8_percent_encode(expression, NON_ALPHANUMERIC);
        let data = self.ask(&format!("/api/v1/query?query={encoded}"));
        data["result"].as_array().unwrap().len()
    }
}

#[test]
#[ignore = "needs Prometheus (VARVE_PROMETHEUS)"]
fn prometheus_answers_the_dashboard_and_follows_the_alerts() {
    require_varve();
    let (dir, archive) = (scratch(), scratch());
    let mut member = Member::new(dir.path());
    let archive = format!("--archive=file://{}", archive.path().display());
    // The oldest version has the fewest series.
    let release = "--compat-version=3.4".to_owned();
    member.flags.extend([archive, release]);
    let server = member.start();
    let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/monitoring");
    let prometheus = Prometheus::start(dir.path(), &[member.address]);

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
    let missed_a_scrape = prometheus.series("min_over_time(up[1h]) == 0") > 0;
    for alert in data["alerts"].as_array().unwrap() {
        let justified = match alert["labels"]["alertname"].as_str().unwrap() {
            "VarveSlowDisk" | "VarveWritesStalled" => disk_is_slow,
            "VarveMemberDown" | "VarveClusterDown" => missed_a_scrape,
            _ => false,
        };
        assert!(justified, "a healthy member alerts: {alert}");
    }
    server.stop();
}
