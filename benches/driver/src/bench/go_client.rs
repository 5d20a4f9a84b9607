//! Throughput under etcd's own client.

use anyhow::Result;
use varve_testkit::TIMEOUT;

use crate::args::Args;
use crate::cluster::Cluster;
use crate::programs::go_client;
use crate::stats::{Table, number, paired};
use crate::usage::{measure, wait_until_idle};

pub(super) const HELP: &str = "Compares two servers under etcd's Go client, without CPU pinning

All callers share one connection to the leader, and one key with a value of 256 B.

  --members N   Members of each cluster [default: 1]
  --rounds N    Rounds of A B B A per workload [default: 3]
  --requests N  Requests per run; a single caller sends a tenth of them [default: 50000]";

pub(super) fn run(args: &Args) -> Result<()> {
    let ([a, b], client) = (args.sides()?, go_client("calls")?);
    let start = |server| Cluster::running(args, server, args.get("--members")?);
    let (requests, clusters) = (args.get::<u32>("--requests")?, [start(&a)?, start(&b)?]);
    let mut table = Table::comparing(args, [&a.name, &b.name])?;
    for (kind, callers, divisor) in [("put", 100, 1), ("get", 100, 1), ("put", 1, 10)] {
        let pairs = paired(args.get("--rounds")?, |side| {
            let (cluster, calls) = (&clusters[side], requests / divisor);
            let leader = cluster.apis()[cluster.leader()?].address();
            let client = client.with(format!("{leader} {kind} {calls} {callers}"));
            let (seconds, used) = measure(&cluster.pids(), || {
                let seconds = number(&client.json()?);
                wait_until_idle(&cluster.pids(), TIMEOUT);
                Ok(seconds)
            })?;
            Ok(vec![
                ("Requests/s", f64::from(calls) / seconds),
                ("CPU per request (us)", used.cpu * 1e6 / f64::from(calls)),
            ])
        })?;
        table.compare(&format!("{kind}-{callers}"), &pairs)?;
    }
    Ok(())
}
