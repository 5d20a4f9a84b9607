//! Two sites and a distant arbiter.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::api::Api;
use crate::args::Args;
use crate::cluster::{Cluster, retry};
use crate::network::Network;
use crate::programs::{Program, go_client};
use crate::stats::{Table, figure, number, quantile};
use crate::steady;
use crate::usage::{memory_mib, peak_heap, sampling};

pub(super) const HELP: &str = "Fails and restores each of two sites and an arbiter under load

etcd's Go client sends puts of 256 B and linearizable reads to both sites, with a 5 s timeout. The fault lasts from a
sixth to two thirds of the run. The benchmark fails if any member lacks an acknowledged put afterwards.
Without --etcd, only Varve is measured.

  --only TEXT...  Run only the cases whose names contain one of these
  --seconds N     Duration of each case [default: 12]
  --rate N        Requests per second [default: 500]
  --site-ms N     Round trip between the sites [default: 2]
  --arbiter-ms N  Round trip to the arbiter [default: 50]
  --sync-ms N     Delay of each sync on the arbiter's disk [default: 20]";

const ARBITER: usize = 2;
const POLL_MILLIS: u64 = 20;
/// Long enough for a site to miss committed writes, and shorter than an election timeout.
const LAG: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    None,
    Leader,
    Follower,
    Arbiter,
    Partition,
    /// The leader fails while the other site lags, so only the arbiter can win the election.
    LeaderAhead,
}

const CASES: &[(&str, Fault)] = &[
    ("No fault", Fault::None),
    ("Leader's site fails", Fault::Leader),
    ("Other site fails", Fault::Follower),
    ("Arbiter fails", Fault::Arbiter),
    ("Partition between the sites", Fault::Partition),
    ("Only the arbiter can be elected", Fault::LeaderAhead),
];

/// Returns the cluster with a leader in one of the sites.
fn start(args: &Args, server: &Program) -> Result<(Cluster, Network)> {
    let (mut cluster, is_etcd) = (Cluster::new(args, server, 3)?, server.name == "etcd");
    let arbiter = &mut cluster.members[ARBITER];
    arbiter.set_sync_delay(Duration::from_millis(args.get("--sync-ms")?))?;
    arbiter.add_flags(if is_etcd { "" } else { "--leader-priority=0" });
    let network = Network::start(&mut cluster)?;
    let (near, far) = (args.get("--site-ms")?, args.get("--arbiter-ms")?);
    network.update(|links| links.round_trip_ms = [[0, near, far], [near, 0, far], [far, far, 0]]);
    // A manual transfer would suspend Varve's leader placement.
    if is_etcd {
        cluster.move_leader(0)?;
    }
    retry(|| {
        ensure!(cluster.leader()? != ARBITER, "the arbiter remains leader");
        Ok(())
    })?;
    Ok((cluster, network))
}

fn inject(cluster: &mut Cluster, network: &Network, fault: Fault, run: Duration) -> Result<()> {
    sleep(run / 6);
    let leader = cluster.leader()?;
    ensure!(leader != ARBITER, "the arbiter leads before the fault");
    if let Fault::Partition | Fault::LeaderAhead = fault {
        network.partition(0, 1);
    }
    if fault == Fault::LeaderAhead {
        sleep(LAG);
    }
    let victim = match fault {
        Fault::None | Fault::Partition => None,
        Fault::Leader | Fault::LeaderAhead => Some(leader),
        Fault::Follower => Some(1 - leader),
        Fault::Arbiter => Some(ARBITER),
    };
    if let Some(victim) = victim {
        // As after a power cut, the other members do not see its connections close.
        (0..3).for_each(|other| network.partition(victim, other));
        cluster.members[victim].process().kill()?;
    }
    sleep(run / 2);
    if let Some(victim) = victim {
        cluster.members[victim].spawn()?;
    }
    network.update(|links| (links.is_blocked, links.pids) = ([[false; 3]; 3], cluster.pids()));
    Ok(())
}

/// Returns the member that claims leadership in the highest term.
fn current_leader(apis: &[Api]) -> Option<usize> {
    let claims = apis.iter().enumerate().filter_map(|(index, api)| {
        // A restarting member accepts connections long before it responds.
        let status = api.status_within(Duration::from_millis(50)).ok()?;
        let leads = status["leader"] == status["header"]["member_id"];
        leads.then(|| (number(&status["raftTerm"]), index))
    });
    Some(claims.max_by(|a, b| a.0.total_cmp(&b.0))?.1)
}

fn measure(args: &Args, server: &Program, fault: Fault) -> Result<Vec<(&'static str, String)>> {
    let (seconds, rate) = (args.get("--seconds")?, args.get::<u32>("--rate")?);
    let client = go_client("steady")?.with(format!("-seconds={seconds} -rate={rate}"));
    let (mut cluster, network) = start(args, server)?;
    let (apis, pid) = (cluster.apis(), cluster.pids()[ARBITER]);
    let faults = || inject(&mut cluster, &network, fault, Duration::from_secs(seconds));
    let load = || peak_heap(pid, || steady::run(&client, &apis[..ARBITER], faults));
    let poll = || Some((current_leader(&apis)?, Instant::now()));
    let ((outcome, heap), polls) = sampling(POLL_MILLIS, poll, load)?;

    let mut leaders: Vec<_> = polls.into_iter().flatten().collect();
    leaders.dedup_by_key(|(leader, _)| *leader);
    let (mut led, mut until) = (0.0, Instant::now());
    for &(leader, since) in leaders.iter().rev() {
        if leader == ARBITER {
            led += (until - since).as_secs_f64();
        }
        until = since;
    }
    let is_as_named = fault != Fault::LeaderAhead || led > 0.0;
    ensure!(is_as_named, "the arbiter was never seen as the leader");
    let still_leads = matches!(leaders.last(), Some((ARBITER, _)));
    let suffix = if still_leads { ", until the end" } else { "" };

    let verified = outcome.verify(&apis)?;
    ensure!(verified > 0, "no put was acknowledged");
    // The arbiter may have been restarted.
    let heap = heap.max(memory_mib(cluster.pids()[ARBITER], "RssAnon")?);
    let is_put = |r: &&serde_json::Value| r["put"].is_string() && r["failed"] == false;
    let puts = outcome.requests.iter().filter(is_put);
    let times: Vec<f64> = puts.map(|put| number(&put["ms"])).collect();
    let latency = |times: &[f64], rank| figure(quantile(times.to_vec(), rank));
    let at_end = &times[times.len() * 9 / 10..];
    let (failed, sent) = (outcome.failed(), outcome.requests.len());
    Ok(vec![
        ("Store", server.name.clone()),
        ("Failed", format!("{failed} of {sent}")),
        ("Put p50 (ms)", latency(&times, 500)),
        ("p99", latency(&times, 990)),
        ("p50 of the last tenth", latency(at_end, 500)),
        (
            "Leader changes",
            leaders.len().saturating_sub(1).to_string(),
        ),
        ("Arbiter led (s)", figure(led) + suffix),
        ("Arbiter's heap (MiB)", figure(heap)),
        ("Puts verified", verified.to_string()),
    ])
}

pub(super) fn run(args: &Args) -> Result<()> {
    let (cases, mut table) = (args.select(CASES)?, Table::default());
    let servers = args.etcd_and([args.varve()?]);
    for (name, fault) in cases {
        for server in &servers {
            table.row(name, measure(args, server, *fault)?);
        }
    }
    Ok(())
}
