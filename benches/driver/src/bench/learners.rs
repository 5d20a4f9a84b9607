//! What serving learners cost the leader.

use anyhow::{Result, ensure};

use crate::args::Args;
use crate::cluster::{Cluster, retry};
use crate::programs::{Program, cores};
use crate::stats::{Table, cell, figure, median, paired};
use crate::usage::measure;

pub(super) const HELP: &str = "Measures the leader's CPU time per write as learners are added to three voters

Runs alternate with a cluster that has no learners, so the row for 0 shows the noise. The leader runs on core 0, and
everything else on core 1. With --etcd (3.6 or later), its learners are measured too, although they do not serve.

  --learners LIST  Numbers of learners [default: 0,1,2,4,8]
  --rounds N       Rounds of A B B A [default: 2]";

/// Batching makes a write much cheaper, so this measures both extremes.
const LOADS: [(&str, &str, u32); 2] = [
    ("1 client", "--clients 1", 500),
    ("100 clients", "--clients 100 --conns 10", 10_000),
];

fn micros_per_put(cluster: &mut Cluster, put: &Program, total: u32) -> Result<f64> {
    let (leader, pids) = (cluster.leader()?, cluster.pids());
    for (index, pid) in pids.iter().enumerate() {
        let flags = format!("-apc {} {pid}", u8::from(index != leader));
        // This fails if a thread exits meanwhile.
        retry(|| Program::new("taskset").with(&flags).output())?;
    }
    let api = cluster.apis()[leader];
    let (put, wanted) = (
        cluster.client(put, &[api]),
        api.revision()? + f64::from(total),
    );
    let ((), used) = measure(&[pids[leader]], || {
        put.with(format!("--total {total}")).output()?;
        // Replication to a lagging learner is part of the cost.
        cluster.wait_until(|other| other == api || other.revision().is_ok_and(|r| r >= wanted))
    })?;
    ensure!(cluster.leader()? == leader, "the leader changed");
    Ok(used.cpu * 1e6 / f64::from(total))
}

pub(super) fn run(args: &Args) -> Result<()> {
    ensure!(cores() > 1, "this benchmark needs two cores");
    let mut counts: Vec<u8> = args.list("--learners")?;
    counts.sort_unstable();
    let put = args
        .bench()?
        .pinned(1)
        .with("put --val-size 256 --key-space-size 10000");
    let mut table = Table::default();
    for server in args.etcd_and([args.varve()?.with("--serve-as-learner")]) {
        let start = || Cluster::running(args, &server.with("--max-learners=255").pinned(1), 3);
        let mut clusters = [start()?, start()?];
        for &count in &counts {
            while clusters[1].members.len() < 3 + usize::from(count) {
                clusters[1].add_learner()?;
                clusters[1].catch_up()?;
            }
            if server.name != "etcd" {
                clusters[1].wait_until(|api| api.read("none").is_ok())?;
            }
            for (load, flags, total) in LOADS {
                let run = |at: usize| micros_per_put(&mut clusters[at], &put.with(flags), total);
                let pairs = paired(args.get("--rounds")?, run)?;
                let growth = median(pairs.iter().map(|[a, b]| b / a - 1.0));
                let each = (count > 0).then(|| figure(100.0 * growth / f64::from(count)));
                let cells = [
                    ("Learners", count.to_string()),
                    ("Leader's CPU per put (us), without / with", cell(&pairs)),
                    ("Added per learner (%)", each.unwrap_or_default()),
                ];
                table.row(&format!("{}, {load}", server.name), cells);
            }
        }
    }
    Ok(())
}
