//! The time that a new member needs to become a voter.

use std::time::Instant;

use anyhow::Result;
use serde_json::json;

use crate::args::Args;
use crate::cluster::{Cluster, retry};
use crate::programs::Program;
use crate::stats::{Run, Table, max, median, number, paired};
use crate::usage::{cpu_seconds, measure, memory_mib, sampling};

pub(super) const HELP: &str = "Adds a learner to three members under load, and promotes it

  --mib N         MiB of values in the store [default: 1024]
  --val-size N    Bytes per value [default: 4096]
  --rate N        Puts per second meanwhile [default: 500]
  --rounds N      Rounds of A B B A [default: 1]
  --etcdctl FILE  Ignored";

fn join(cluster: &mut Cluster, one_second: &Program) -> Result<Run> {
    let leader = &cluster.members[cluster.leader()?];
    let (leader, pid) = (leader.api, leader.pid());
    let load = cluster.client(one_second, &[leader]);
    let sent = || leader.metric("etcd_network_peer_sent_bytes_total");
    rustix::fs::sync();
    let sent_before = sent()?;
    let (id, start) = (json!({"ID": cluster.add_learner()?}), Instant::now());
    let promote = || {
        let (_, used) = measure(&[pid], || {
            cluster.catch_up()?;
            retry(|| leader.call("cluster/member/promote", id.clone()))
        })?;
        let new = cluster.pids()[3];
        Ok(vec![
            ("Time until promoted (s)", start.elapsed().as_secs_f64()),
            ("Leader's CPU (s)", used.cpu),
            ("New member's CPU (s)", cpu_seconds(new)?),
            ("New member's heap (MiB)", memory_mib(new, "RssAnon")?),
            ("Peer traffic (MB)", (sent()? - sent_before) / 1e6),
        ])
    };
    let (mut run, reports) = sampling(0, || load.json(), promote)?;
    let reports = reports.into_iter().collect::<Result<Vec<_>>>()?;
    let ms = |key| {
        reports
            .iter()
            .map(move |r| number(&r["latency_us"][key]) / 1e3)
    };
    run.push(("Put p50 (ms)", median(ms("p50"))));
    run.push(("Longest put (ms)", max(ms("max"))));
    retry(|| leader.call("cluster/member/remove", id.clone()))?;
    let mut removed = cluster.members.remove(3);
    removed.process().kill()?;
    std::fs::remove_dir_all(removed.data)?;
    Ok(run)
}

pub(super) fn run(args: &Args) -> Result<()> {
    let ([a, b], bench, rate) = (args.sides()?, args.bench()?, args.get::<u32>("--rate")?);
    let size = args.get::<std::num::NonZeroU64>("--val-size")?.get();
    let mut clusters = Vec::new();
    for server in [&a, &b] {
        let mut cluster = Cluster::running(args, &server.with("--snapshot-count=10000"), 3)?;
        cluster.fill(&bench, (args.get::<u64>("--mib")? << 20) / size, size)?;
        clusters.push(cluster);
    }
    let load = bench
        .with("put --clients 50 --val-size 256 --key-space-size 1000 --prefix light-")
        .with(format!("--rate {rate} --total {rate}"));
    let pairs = paired(args.get("--rounds")?, |at| join(&mut clusters[at], &load))?;
    Table::comparing(args, [&a.name, &b.name])?.compare("New member", &pairs)
}
