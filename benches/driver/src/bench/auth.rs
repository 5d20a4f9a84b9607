//! The cost of authentication.

use anyhow::{Context as _, Result};

use crate::args::Args;
use crate::cluster::{Cluster, WorkDir, retry};
use crate::programs::Program;
use crate::stats::{Table, paired};
use crate::usage::cpu_seconds;

pub(super) const HELP: &str = "Measures the CPU time that authentication adds to a request

  --pairs N     Paired runs [default: 40]
  --requests N  Requests per run [default: 50000]
  --nobody      Disable authentication on both sides, to show the noise";

pub(super) const COUNT_HELP: &str =
    "Counts the user-space instructions that authentication adds; needs valgrind

  --pairs N     Paired runs [default: 2]
  --requests N  Requests per run [default: 10000]";

/// Subtracting a run of this length removes the cost of connecting and logging in.
const BASELINE: u32 = 1000;

/// `counter` returns what a process has used so far.
fn compare(
    args: &Args,
    server: &Program,
    metric: &'static str,
    mut counter: impl FnMut(u32) -> Result<f64>,
) -> Result<()> {
    let (bench, requests) = (args.bench()?.pinned(1), args.get::<u32>("--requests")?);
    let start = || Cluster::running(args, &server.with("--bcrypt-cost=4").pinned(0), 1);
    let (without, mut with) = (start()?, start()?);
    if !args.has("--nobody") {
        with.client_flags.push(with.apis()[0].enable_auth()?);
    }
    let mut table = Table::comparing(args, ["without", "with authentication"])?;
    for request in ["put", "range k"] {
        let pairs = paired(args.get::<u32>("--pairs")?.div_ceil(2), |side| {
            let cluster = [&without, &with][side];
            let mut count_after = |total: u32| {
                let flags = format!("{request} --conns 10 --clients 100 --total {total}");
                cluster.client(&bench.with(flags), &cluster.apis()).json()?;
                counter(cluster.pids()[0])
            };
            let (warm, short) = (count_after(BASELINE)?, count_after(BASELINE)?);
            let cost = (count_after(BASELINE + requests)? - short) - (short - warm);
            Ok(vec![(metric, cost / f64::from(requests))])
        })?;
        table.compare(request, &pairs)?;
    }
    Ok(())
}

pub(super) fn run(args: &Args) -> Result<()> {
    let micros = |pid| Ok(cpu_seconds(pid)? * 1e6);
    compare(args, &args.varve()?, "CPU per request (us)", micros)
}

pub(super) fn count(args: &Args) -> Result<()> {
    let (dir, mut totals) = (WorkDir::new(args)?, std::collections::BTreeMap::new());
    let output = format!("--callgrind-out-file={}", dir.join("%p"));
    let valgrind = Program::new("valgrind").args(["--tool=callgrind", &output]);
    // valgrind cannot map the address space for a large quota.
    let server = args.varve()?.with("--quota-backend-bytes=0");
    let server = server.under(&valgrind);
    compare(args, &server, "Instructions per request", |pid| {
        // Each dump goes to a new file, and resets the counters.
        Program::new("callgrind_control")
            .with(format!("--dump {pid}"))
            .output()?;
        let (dumps, total) = totals.entry(pid).or_insert((0, 0.0));
        *dumps += 1;
        *total += retry(|| {
            let dump = std::fs::read_to_string(dir.join(&format!("{pid}.{dumps}")))?;
            let (_, count) = dump.split_once("\ntotals:").context("incomplete dump")?;
            Ok(count.trim().parse::<f64>()?)
        })?;
        Ok(*total)
    })
}
