//! Throughput, latency and cost per request under `varve-bench`.

use std::time::Instant;

use anyhow::{Result, bail, ensure};
use varve_testkit::TIMEOUT;

use crate::args::Args;
use crate::cluster::Cluster;
use crate::programs::Program;
use crate::stats::{Run, Table, median, number, paired};
use crate::usage::{measure, memory_mib, sync_micros, total, wait_until_idle};

pub(super) const HELP: &str = "Compares two servers under varve-bench, with 100,000 keys of 256 B

  --members N       Members of each cluster [default: 1]
  --rounds N        Rounds of A B B A per workload [default: 3]
  --workloads LIST  Any of idle,put-1,put-100,put-1000,put-100-all,range-l,range-l-follower,range-s,txn-put,watch
  --percent N       Scale the number of keys and of requests per run [default: 100]
  --seconds N       After this time, run only one round of each workload [default: 300]
  --tls             Use mTLS for clients
  --users SIDES     Enable authentication on side a, b or ab
  --no-pin          Do not pin the servers to core 0 and the client to core 1";

/// A pair is dropped if the background load of its runs differs by more than this many cores.
const DISTURBANCE: f64 = 0.1;
/// With a busier client, the throughput is a lower bound.
const SATURATED: f64 = 0.85;

fn flags(workload: &str, percent: u64) -> Result<String> {
    let (flags, clients, total) = match workload {
        "idle" => return Ok("range k --rate 1 --total 6 --consistency s".into()),
        "watch" => {
            let watchers = "watch-latency --conns 10 --streams 10 --watchers-per-stream 10";
            return Ok(format!(
                "{watchers} --put-total 300 --put-rate 300 --val-size 256"
            ));
        }
        "put-1" => ("put --val-size 256", 1_u32, 5_000),
        "put-100" | "put-100-all" => ("put --val-size 256", 100, 50_000),
        "put-1000" => ("put --val-size 256", 1000, 60_000),
        "range-l" | "range-l-follower" => ("range --consistency l", 100, 100_000),
        "range-s" => ("range --consistency s", 100, 100_000),
        "txn-put" => ("txn-put --txn-ops 4 --val-size 256", 100, 16_000),
        _ => bail!("unknown workload {workload} (see --help)"),
    };
    let (conns, total, keys) = (clients.div_ceil(10), total * percent / 100, percent * 1000);
    Ok(format!(
        "{flags} --clients {clients} --conns {conns} --total {total} --key-size 8 --key-space-size {keys}"
    ))
}

struct Trial {
    metrics: Run,
    written_per_request: f64,
    background: f64,
    client_cores: f64,
    kept_leader: bool,
}

fn trial(cluster: &mut Cluster, bench: &Program, workload: &str) -> Result<Trial> {
    let (apis, pids, leader) = (cluster.apis(), cluster.pids(), cluster.leader()?);
    let targets = match workload.rsplit('-').next() {
        Some("all") => apis,
        Some("follower") => vec![apis[(leader + 1) % apis.len()]],
        _ => vec![apis[leader]],
    };
    let load = || {
        let report = cluster.client(bench, &targets).json()?;
        // Deferred commits are part of the cost.
        if workload != "idle" {
            wait_until_idle(&pids, TIMEOUT);
        }
        Ok(report)
    };
    let ((report, by_leader), used) = measure(&pids, || measure(&[pids[leader]], load))?;
    let events = report.get("watch-latency-watch-from-put-start");
    let report = events.unwrap_or(&report);
    // An idle server's cost is reported per second.
    let unit = if workload == "idle" {
        "seconds"
    } else {
        "requests"
    };
    let (count, client) = (number(&report[unit]), &report["client"]);
    let mut metrics = vec![
        ("Requests/s", number(&report["requests_per_second"])),
        ("p50 (ms)", number(&report["latency_us"]["p50"]) / 1e3),
        ("p99 (ms)", number(&report["latency_us"]["p99"]) / 1e3),
        ("CPU per request (us)", used.cpu * 1e6 / count),
        ("RSS (MiB)", total(&pids, |pid| memory_mib(pid, "VmRSS"))?),
    ];
    if pids.len() > 1 {
        metrics.push(("Leader's CPU per request (us)", by_leader.cpu * 1e6 / count));
    }
    cluster.catch_up()?;
    Ok(Trial {
        metrics,
        written_per_request: used.written_bytes / count,
        background: (used.other_cpu - number(&client["cpu_seconds"])).max(0.0) / used.seconds,
        client_cores: number(&client["cores_busy"]),
        kept_leader: cluster.leader()? == leader,
    })
}

pub(super) fn run(args: &Args) -> Result<()> {
    let (size, percent) = (args.get("--members")?, args.get("--percent")?);
    let (rounds, seconds) = (args.get("--rounds")?, args.get::<u64>("--seconds")?);
    let workloads = args.text("--workloads").unwrap_or(match size {
        _ if args.has("--tls") => "put-100,range-l",
        1 => "put-1,put-100,put-1000,range-l,range-s,txn-put,watch",
        _ => "idle,put-1,put-100,put-1000,put-100-all,range-l,range-l-follower",
    });
    let workloads = workloads.split(',').map(|w| Ok((w, flags(w, percent)?)));
    let workloads = workloads.collect::<Result<Vec<_>>>()?;
    let users = args.text("--users").unwrap_or_default();
    ensure!(
        matches!(users, "" | "a" | "b" | "ab" | "ba"),
        "--users must be a, b or ab"
    );
    let ([mut a, mut b], mut bench) = (args.sides()?, args.bench()?);
    if !args.has("--no-pin") {
        (a, b, bench) = (a.pinned(0), b.pinned(0), bench.pinned(1));
    }
    let (mut clusters, mut revisions) = (Vec::new(), Vec::new());
    for (server, side) in [(&a, 'a'), (&b, 'b')] {
        let server = server.with("--log-level=warn --snapshot-count=10000 --bcrypt-cost=4");
        let mut cluster = Cluster::new(args, &server, size)?;
        if args.has("--tls") {
            cluster.enable_tls()?;
        }
        cluster.start()?;
        revisions.push(cluster.fill(&bench, percent * 1000, 256)?.to_string());
        if users.contains(side) {
            cluster.client_flags.push(cluster.apis()[0].enable_auth()?);
        }
        wait_until_idle(&cluster.pids(), TIMEOUT);
        clusters.push(cluster);
    }
    let is_equal = revisions[0] == revisions[1];
    ensure!(is_equal, "the same puts led to the revisions {revisions:?}");

    let mut table = Table::comparing(args, [&a.name, &b.name])?;
    let (before, start) = (sync_micros(args.text("--dir")?)?, Instant::now());
    let mut background = Vec::new();
    for (name, flags) in workloads {
        let (bench, is_late) = (bench.with(flags), start.elapsed().as_secs() >= seconds);
        let rounds = if is_late { 1 } else { rounds };
        let mut pairs = paired(rounds, |side| trial(&mut clusters[side], &bench, name))?;
        // Zero-filling comes in bursts, which a median would omit or double.
        for side in [0, 1] {
            let sum: f64 = pairs
                .iter()
                .map(|pair| pair[side].written_per_request)
                .sum();
            let mean = (sum / f64::from(2 * rounds)).round();
            for pair in &mut pairs {
                pair[side]
                    .metrics
                    .push(("Mean bytes written per request", mean));
            }
        }
        let is_quiet = |[a, b]: &[Trial; 2]| {
            a.kept_leader && b.kept_leader && (a.background - b.background).abs() <= DISTURBANCE
        };
        let mut label = name.to_owned();
        match pairs.iter().filter(|pair| is_quiet(pair)).count() {
            quiet if quiet >= pairs.len().min(3) => pairs.retain(is_quiet),
            _ => label += " (disturbed)",
        }
        if median(pairs.iter().map(|[_, b]| b.client_cores)) > SATURATED {
            label += " (limited by the client)";
        }
        background.extend(pairs.iter().flatten().map(|trial| trial.background));
        let runs: Vec<_> = pairs.into_iter().map(|p| p.map(|t| t.metrics)).collect();
        table.compare(&label, &runs)?;
    }
    let after = sync_micros(args.text("--dir")?)?;
    println!("\nMedian background load: {:.2} cores.", median(background));
    println!("Median fdatasync of 4 KiB: {before:.0} us before, {after:.0} us after.");
    Ok(())
}
