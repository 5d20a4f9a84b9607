//! The shipped alert rules fire on staged incidents. Prometheus scrapes hours of timestamped samples at once.

use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::cluster::group::wait_for;
use super::commands::Process;
use super::harness::{CLIENT_PORT, own_address, scratch};
use super::metrics::get;

const MINUTES: u64 = 240;

/// A series, and its value by minute.
type Series = (&'static str, fn(u64) -> u64);

/// The value of a series in a minute without a sample.
const ABSENT: u64 = u64::MAX;

/// The member is repaired in minutes 10 and 100, and restarts without a repair in minute 180.
const SERIES: [Series; 43] = [
    // The member is outvoted in minute 10 and repaired at once, and again from minute 20 to 39.
    ("varve_server_outvoted", outvoted),
    ("varve_archive_paused{reason=\"outvoted\"}", outvoted),
    ("varve_archive_paused{reason=\"disk_space\"}", |minute| {
        u64::from((60..80).contains(&minute))
    }),
    // Authentication is enabled after 3 minutes, and is missing again from minute 20 to 39.
    ("varve_server_awaits_auth", |minute| {
        u64::from(matches!(minute, 10..13 | 20..40))
    }),
    // Scrapes fail during a restart in minute 10, and from minute 20 to 99. In minute 150, the pod is deleted.
    ("up{job=\"pods\",instance=\"a\"}", |minute| match minute {
        10 | 20..100 => 0,
        150.. => ABSENT,
        _ => 1,
    }),
    (
        "etcd_server_has_leader{job=\"pods\",instance=\"a\"}",
        |minute| match minute {
            10 | 20..100 | 150.. => ABSENT,
            _ => 1,
        },
    ),
    ("up{job=\"other\",instance=\"b\"}", |_| 0),
    // This member was never scraped.
    ("up{job=\"new\",container=\"varve\"}", |minute| {
        if minute < 230 { ABSENT } else { 0 }
    }),
    // Peer 2 restarts in minute 10, is down from minute 20, flaps from minute 60 and is removed in minute 100.
    ("etcd_server_id{server_id=\"1\"}", |_| 1),
    ("etcd_network_known_peers{Local=\"1\",Remote=\"1\"}", |_| 1),
    (
        "etcd_network_known_peers{Local=\"1\",Remote=\"2\"}",
        |minute| if minute < 100 { 1 } else { ABSENT },
    ),
    (
        "etcd_network_active_peers{Local=\"1\",Remote=\"2\"}",
        |minute| u64::from(!matches!(minute, 10 | 20..40 | 100..)),
    ),
    (
        "etcd_network_disconnected_peers_total{Local=\"1\",Remote=\"2\"}",
        |minute| u64::from(minute >= 10) + u64::from(minute >= 20) + minute.clamp(60, 80) - 60,
    ),
    // Writes stall from minute 20, and the member is idle from minute 40.
    ("etcd_server_has_leader", |_| 1),
    ("etcd_server_proposals_pending", |minute| {
        u64::from(minute < 40)
    }),
    ("etcd_server_proposals_applied_total", |minute| {
        minute.min(20)
    }),
    ("etcd_server_proposals_failed_total", |minute| {
        minute.clamp(60, 80) - 60
    }),
    ("varve_admission_queued", burst_then_flood),
    ("etcd_server_is_learner", |minute| u64::from(minute < 100)),
    ("etcd_server_is_leader", |minute| u64::from(minute >= 120)),
    ("varve_server_leader_priority", |minute| {
        u64::from(minute >= 140)
    }),
    ("varve_server_leader_contact_age_seconds", |minute| {
        60 * u64::from((20..30).contains(&minute))
    }),
    ("varve_server_replication_lag_seconds", |minute| {
        60 * u64::from(minute >= 50)
    }),
    ("varve_server_auto_rejoin", |_| 1),
    ("varve_server_max_learners", |minute| {
        1 + u64::from(minute >= 60)
    }),
    (
        "varve_hash_matched_timestamp_seconds{peer=\"1\"}",
        |minute| 10_000_000_000 * u64::from((40..100).contains(&minute)),
    ),
    // The certificate has 20 days left from minute 20, 2 days from minute 60, and is renewed in minute 100.
    ("varve_certificate_expiry_timestamp_seconds", |minute| {
        let days = match minute {
            20..60 => 20,
            60..100 => 2,
            _ => 22,
        };
        UNIX_EPOCH.elapsed().unwrap().as_secs() + days * 86_400
    }),
    ("etcd_mvcc_db_total_size_in_bytes", |_| 900),
    // The quota is disabled until minute 20.
    ("etcd_server_quota_backend_bytes", |minute| match minute {
        0..20 => 0,
        20..40 => 1000,
        _ => 2000,
    }),
    // A deadline in 1970 has passed, and one in the year 2286 has not.
    (
        "varve_scrub_deadline_timestamp_seconds",
        |minute| match minute {
            0..20 => 0,
            20..30 => 1,
            _ => 10_000_000_000,
        },
    ),
    (
        "varve_automatic_actions_total{action=\"repair_from_peer\"}",
        |minute| u64::from((10..180).contains(&minute)),
    ),
    ("varve_derived_file_failed{file=\"times\"}", |minute| {
        u64::from((20..30).contains(&minute))
    }),
    ("varve_backend_commits_deferred", |minute| {
        u64::from((20..30).contains(&minute))
    }),
    ("varve_scrub_passes_total", uptime),
    ("etcd_disk_wal_write_bytes_total", |minute| {
        4096 * uptime(minute)
    }),
    ("varve_quota_reserve_active", |minute| {
        u64::from((20..30).contains(&minute))
    }),
    (
        "varve_admission_rejected_total{reason=\"user_rate\"}",
        |minute| minute.clamp(20, 50) - 20,
    ),
    ("varve_audit_dropped_total", |minute| {
        u64::from(minute >= 20)
    }),
    // The API server is denied from minute 20 to 39. Another client is denied once in minute 10, and hourly from minute 150.
    ("varve_compaction_denied{client=\"kubernetes\"}", |minute| {
        u64::from((20..40).contains(&minute))
    }),
    ("varve_compaction_denied{client=\"other\"}", |minute| {
        u64::from(matches!(minute, 10..70 | 150..))
    }),
    (
        "varve_tls_handshake_failure_age_seconds{reason=\"server_certificate\"}",
        |minute| handshake_age(minute, 40),
    ),
    (
        "varve_tls_handshake_failure_age_seconds{reason=\"client_certificate\"}",
        |minute| handshake_age(minute, 100),
    ),
    (
        "varve_tls_handshake_failure_age_seconds{reason=\"no_certificate\"}",
        |_| 0,
    ),
];

/// An alert, the minutes in which it fires, and minutes in which it must not.
const EXPECTED: [(&str, &[u64], &[u64]); 25] = [
    ("VarveMemberOutvoted", &[22, 39], &[10, 12, 19, 40, 70]),
    ("VarveArchivePaused", &[25, 39, 65], &[10, 15, 22, 40, 80]),
    ("VarveAwaitsAuthentication", &[26, 39], &[12, 15, 22, 41]),
    ("VarveCommitsDeferred", &[21, 29], &[19, 31]),
    ("VarveDerivedFileFailed", &[27], &[19, 22, 31]),
    (
        "VarveMemberDown",
        &[24, 99, 235],
        &[9, 10, 13, 21, 101, 160],
    ),
    (
        "VarveClusterDown",
        &[27, 99, 160, 205, 235],
        &[9, 10, 12, 101, 215],
    ),
    ("VarvePeerUnreachable", &[26, 70], &[9, 12, 15, 45, 90, 120]),
    ("VarveWritesStalled", &[25, 70], &[19, 50, 90]),
    ("VarveOverloaded", &[55], &[15, 20, 45, 70]),
    ("VarveLearnerStale", &[25, 55], &[19, 35, 110]),
    ("VarveLearnerNotCompared", &[30], &[45, 130]),
    ("VarveArbiterLeads", &[125], &[110, 145]),
    ("VarveRejoinBlocked", &[40], &[95, 140]),
    ("VarveCertificateExpiresSoon", &[35], &[19, 22, 75, 101]),
    ("VarveCertificateExpiryImminent", &[75], &[35, 62, 101]),
    ("VarveDatabaseNearlyFull", &[35], &[15, 55]),
    ("VarveScrubOverdue", &[22], &[19, 31]),
    (
        "VarveMemberRepaired",
        &[11, 60, 101, 150],
        &[5, 90, 170, 190],
    ),
    ("VarveQuotaReserveActive", &[22], &[19, 20, 31]),
    ("VarveRequestsRejected", &[35], &[19, 25, 60]),
    ("VarveAuditRecordsDropped", &[21], &[19, 40]),
    (
        "VarveCompactionDenied",
        &[26, 39, 230],
        &[19, 41, 69, 85, 200],
    ),
    (
        "VarveCertificateRejectedByClients",
        &[46, 59],
        &[12, 15, 39, 65, 110],
    ),
    (
        "VarveClientCertificatesRejected",
        &[106, 119],
        &[12, 15, 50, 99, 125],
    ),
];

/// One handshake fails in minute 10. From `locked_out`, a client retries every other minute for 20 minutes.
fn handshake_age(minute: u64, locked_out: u64) -> u64 {
    let retries = (locked_out..locked_out + 20).step_by(2);
    let last = retries.chain([10]).filter(|at| *at <= minute).max();
    last.map_or(1_000_000, |at| 60 * (minute - at) + 30)
}

/// The flood lasts from minute 40 to 59, but every other scrape misses it.
fn burst_then_flood(minute: u64) -> u64 {
    500 * u64::from(minute == 10 || (40..60).contains(&minute) && minute.is_multiple_of(2))
}

fn outvoted(minute: u64) -> u64 {
    u64::from(matches!(minute, 10 | 20..40))
}

fn uptime(minute: u64) -> u64 {
    let last_start = [180, 100, 10].into_iter().find(|start| *start <= minute);
    minute - last_start.unwrap_or(0)
}

/// Serves the samples to one scrape.
fn serve_once(listener: TcpListener, start: u64) {
    let mut body = String::new();
    for minute in 0..MINUTES {
        let time_ms = (start + 60 * minute) * 1000;
        for (series, value) in SERIES {
            let value = value(minute);
            if value != ABSENT {
                writeln!(body, "{series} {value} {time_ms}").unwrap();
            }
        }
    }
    let (mut stream, _) = listener.accept().unwrap();
    let request = BufReader::new(&stream).lines().map(Result::unwrap);
    request.take_while(|line| !line.is_empty()).for_each(drop);
    let length = body.len();
    let head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4";
    write!(stream, "{head}\r\nContent-Length: {length}\r\n\r\n{body}").unwrap();
}

#[test]
#[ignore = "needs Prometheus (VARVE_PROMETHEUS)"]
fn alerts_fire_during_their_incidents_only() {
    let program = varve_testkit::required_path("VARVE_PROMETHEUS");
    let (dir, address) = (scratch(), own_address());
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let start = now.as_secs() - 60 * MINUTES;
    let listener = TcpListener::bind((address, 0)).unwrap();
    let target = listener.local_addr().unwrap();
    std::thread::spawn(move || serve_once(listener, start));

    let rules = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/monitoring/alerts.yml");
    let config = dir.path().join("prometheus.yml");
    let text = format!(
        "global: {{scrape_interval: 10s}}\n\
         rule_files: ['{}']\n\
         scrape_configs: [{{job_name: staged, honor_labels: true, static_configs: [{{targets: ['{target}']}}]}}]\n",
        rules.canonicalize().unwrap().display()
    );
    std::fs::write(&config, text).unwrap();
    let mut command = Command::new(program);
    command
        .arg(format!("--config.file={}", config.display()))
        .arg(format!(
            "--storage.tsdb.path={}/series",
            dir.path().display()
        ))
        // Timestamped samples have no staleness markers, so a series must expire before the next minute.
        .arg("--query.lookback-delta=30s")
        .arg(format!("--web.listen-address={address}:{CLIENT_PORT}"));
    let mut prometheus = Process::run(dir.path(), &mut command);
    prometheus.wait_for("Server is ready to receive web requests");

    let data =
        |path: &str| serde_json::from_str::<Value>(&get(address, path)).unwrap()["data"].take();
    let holds = |query: &str, minute: u64| {
        let query = utf8_percent_encode(query, NON_ALPHANUMERIC);
        let time = start + 60 * minute + 1;
        let found = data(&format!("/api/v1/query?time={time}&query={query}"));
        !found["result"].as_array().unwrap().is_empty()
    };
    wait_for("the scrape", || {
        holds("varve_audit_dropped_total", MINUTES - 1).then_some(())
    });
    let loaded = data("/api/v1/rules");
    let groups = loaded["groups"].as_array().unwrap();
    let rules = groups
        .iter()
        .flat_map(|group| group["rules"].as_array().unwrap());
    for (name, firing, quiet) in EXPECTED {
        let rule = rules.clone().find(|rule| rule["name"] == name).unwrap();
        let query = rule["query"].as_str().unwrap();
        // An alert fires once its expression has held for the duration in `for`.
        let pending = rule["duration"].as_u64().unwrap() / 60;
        let fires = |minute: u64| (minute - pending..=minute).all(|minute| holds(query, minute));
        for &minute in firing {
            assert!(fires(minute), "{name} is silent in minute {minute}");
        }
        for &minute in quiet {
            assert!(!fires(minute), "{name} fires in minute {minute}");
        }
    }
}
