//! The time until a cluster serves requests.

use anyhow::{Context as _, Result};
use varve_testkit::{Signal, TIMEOUT};

use crate::args::Args;
use crate::cluster::Cluster;
use crate::programs::Program;
use crate::stats::{Table, figure, quantile};
use crate::usage::measure;

pub(super) const HELP: &str =
    "Measures the seconds until all members serve, as a median and a range

Polling adds up to a quarter of the time, and at most 50 ms.

  NAME=PROGRAM...  The servers to start, instead of --a and --b
  --members N      Members of each cluster [default: 3]
  --rounds N       Starts of each server [default: 5]
  --flag FLAG      A flag for every member; repeatable
  --mib N          Also write this much in values of 4 KiB, and restart with a warm page cache";

pub(super) fn run(args: &Args) -> Result<()> {
    let mut servers = Vec::new();
    for operand in &args.operands {
        let (name, path) = operand.split_once('=').context("expected NAME=PROGRAM")?;
        servers.push(Program::new(path).named(name));
    }
    if servers.is_empty() {
        servers.extend(args.sides()?);
    }
    let time = |cluster: &mut Cluster| Ok(measure(&[], || cluster.start())?.1.seconds);
    let repeat = |start: &mut dyn FnMut() -> Result<f64>| {
        let times = (0..args.get::<u32>("--rounds")?).map(|_| start());
        let times = times.collect::<Result<Vec<_>>>()?;
        let [median, min, max] = [500, 0, 1000].map(|rank| figure(quantile(times.clone(), rank)));
        anyhow::Ok(format!("{median} ({min} to {max})"))
    };
    let (mut table, size) = (Table::default(), args.get("--members")?);
    for server in servers.iter().map(|s| s.args(args.all("--flag"))) {
        let mut bootstrap = || time(&mut Cluster::new(args, &server, size)?);
        let mut cells = vec![("New cluster (s)", repeat(&mut bootstrap)?)];
        if args.has("--mib") {
            let mut cluster = Cluster::running(args, &server, size)?;
            cluster.fill(&args.bench()?, args.get::<u64>("--mib")? * 256, 4096)?;
            // The kills come first, because a clean shutdown saves the index.
            for (name, signal) in [
                ("After SIGKILL (s)", Signal::KILL),
                ("After SIGTERM (s)", Signal::TERM),
            ] {
                let mut restart = || {
                    for member in &mut cluster.members {
                        member.process().signal(signal)?;
                        member.process().wait(TIMEOUT)?;
                    }
                    time(&mut cluster)
                };
                cells.push((name, repeat(&mut restart)?));
            }
        }
        table.row(&server.name, cells);
    }
    Ok(())
}
