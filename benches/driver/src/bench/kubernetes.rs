//! The simulated load of a Kubernetes cluster.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};

use crate::args::Args;
use crate::cluster::Cluster;
use crate::programs::{Program, script};
use crate::stats::number;

pub(super) const HELP: &str =
    "Runs `varve-bench kubernetes` over mTLS against --varve, --etcd or both

Arguments after `--` are passed to varve-bench. The first argument is a mode:

  sweep               One trial for each of --nodes, until the store is overloaded
  search              The largest node count that holds the limits, starting from --nodes
  soak                A long trial for each of --nodes, with a relist and a time series
  join                A trial for each of --nodes, during which a learner must catch up
  report              The tables and the plot for the --results of earlier runs

  --engines NAME...   btree or lsm [default: lsm]
  --members LIST      Cluster sizes [default: 1]
  --nodes LIST        Node counts [default: 5000]
  --etcd-nodes LIST   Node counts for etcd, instead of --nodes
  --seconds N         Duration of a trial, instead of 30 (join: 90; soak: 1200)
  --out DIR           Where results.json and p99.svg go [default: target/kubernetes]
  --results FILE...   The results.json files to report";

const REAL_COMPACTION_SECONDS: u32 = 300;
const HEARTBEAT_SECONDS: u32 = 10;

fn generator(args: &Args, mode: &str, extra: &[String]) -> Result<Program> {
    let (mut seconds, intervals) = match mode {
        "sweep" | "search" => (30_u32, 3),
        "join" => (90, 3),
        "soak" => (1200, 4),
        _ => bail!("unknown mode {mode} (see --help)"),
    };
    if args.has("--seconds") {
        seconds = args.get("--seconds")?;
    }
    let compaction = REAL_COMPACTION_SECONDS.min(seconds.div_ceil(intervals));
    let mut times = vec![
        ("--duration", seconds),
        ("--compaction-interval", compaction),
    ];
    times.push(match mode {
        "soak" => ("--relist-at", seconds * 3 / 5),
        _ => ("--warm-up", HEARTBEAT_SECONDS.min(seconds / 3)),
    });
    times.retain(|(name, _)| !extra.iter().any(|flag| flag.starts_with(name)));
    let times = times.iter().map(|(name, time)| format!("{name}={time}s"));
    let bench = args.bench()?.with("kubernetes --keep-keys").args(times);
    let search = (mode == "search").then_some("--search");
    Ok(bench.args(search).args(extra))
}

/// Adds a learner once every node has sent a heartbeat. It has caught up when it is at most 100 ms behind.
fn join(cluster: &mut Cluster, nodes: u32, has_ended: impl Fn() -> bool) -> Result<Value> {
    let (first, pause) = (cluster.apis()[0], Duration::from_millis(100));
    // The load phase writes many objects per revision, so it stays far below this revision.
    while number(&first.status()?["header"]["revision"]) <= f64::from(nodes) {
        ensure!(!has_ended(), "the trial ended before all heartbeats");
        std::thread::sleep(pause);
    }
    let (size, index) = (number(&first.status()?["dbSize"]), cluster.members.len());
    cluster.add_learner()?;
    let (learner, start, mut seconds) = (cluster.apis()[index], Instant::now(), None);
    while seconds.is_none() && !has_ended() {
        let wanted = number(&first.status()?["raftAppliedIndex"]);
        std::thread::sleep(pause);
        let status = learner.status_within(pause).unwrap_or_default();
        let has_caught_up = number(&status["raftAppliedIndex"]) >= wanted;
        seconds = has_caught_up.then(|| start.elapsed().as_secs_f64());
    }
    Ok(json!({"db_bytes": size, "seconds": seconds}))
}

fn trial(mut cluster: Cluster, bench: &Program, mode: &str, nodes: u32) -> Result<Value> {
    cluster.enable_tls()?;
    cluster.start()?;
    let pids: Vec<_> = cluster.pids().iter().map(u32::to_string).collect();
    let bench = bench.with(format!("--nodes={nodes} --server-pid={}", pids.join(",")));
    let bench = cluster.client(&bench, &cluster.apis());
    // varve-bench also prints a report when a limit is exceeded, so its exit status does not matter.
    let load = std::thread::spawn(move || bench.piped()?.json());
    let joined = (mode == "join").then(|| join(&mut cluster, nodes, || load.is_finished()));
    let report = load.join().expect("the generator's thread panicked");
    let mut report = report.with_context(|| cluster.members[0].process().log_tail())?;
    if let Some(joined) = joined {
        report["join"] = joined?;
    }
    Ok(report)
}

pub(super) fn run(args: &Args) -> Result<()> {
    let (mode, extra) = args.operands.split_first().context("a mode is required")?;
    let out = args.text("--out")?;
    fs::create_dir_all(out)?;
    let report = script("kubernetes_report").args([format!("{out}/p99.svg")]);
    if mode == "report" {
        ensure!(args.has("--results"), "report needs --results");
        return report.args(args.all("--results")).run();
    }
    let (bench, mut servers) = (generator(args, mode, extra)?, args.etcd_and([]));
    if args.has("--varve") || args.has("--bin") || servers.is_empty() {
        for engine in args.list::<String>("--engines")? {
            let server = args.varve()?.args(["--backend", &engine]);
            servers.push(server.named(&format!("Varve {engine}")));
        }
    }
    let (file, mut results) = (format!("{out}/results.json"), Vec::new());
    for size in args.list("--members")? {
        for server in &servers {
            let has_own = server.name == "etcd" && args.has("--etcd-nodes");
            let (mut trials, mut error) = (Vec::new(), Value::Null);
            for nodes in args.list(if has_own { "--etcd-nodes" } else { "--nodes" })? {
                eprintln!("{} x {size}: {mode} with {nodes} nodes", server.name);
                let cluster = Cluster::new(args, &server.with("--log-level=error"), size)?;
                let outcome = match trial(cluster, &bench, mode, nodes) {
                    Ok(outcome) => outcome,
                    Err(cause) => {
                        error = format!("{cause:#} with {nodes} nodes").into();
                        break;
                    }
                };
                let searched = outcome["trials"].as_array().cloned();
                trials.extend(searched.unwrap_or_else(|| vec![outcome.clone()]));
                error = trials.last().unwrap_or(&outcome)["violation"].clone();
                if error.is_null() && outcome["complete"] == false {
                    error = "the search was interrupted by an error".into();
                }
                if mode == "search" || !error.is_null() || outcome["ended_early"] == true {
                    break;
                }
            }
            results.push(json!({
                "store": server.name, "members": size, "mode": mode, "trials": trials, "error": error,
            }));
            fs::write(&file, serde_json::to_string_pretty(&results)?)?;
        }
    }
    report.args([file]).run()
}
