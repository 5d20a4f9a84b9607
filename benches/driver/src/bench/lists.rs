//! Concurrent range requests for the whole store.

use anyhow::{Result, ensure};

use crate::args::Args;
use crate::cluster::Cluster;
use crate::programs::Program;
use crate::stats::{Run, Table, number};
use crate::usage::{measure, memory_mib, sampling};

pub(super) const HELP: &str = "Lists all keys from several clients at once; needs curl with HTTP/2

  --keys N        Key-value pairs of 100 B [default: 500000]
  --clients LIST  Numbers of concurrent lists [default: 1,4,40]";

/// A `RangeRequest` for all keys, with gRPC's prefix.
const REQUEST: &[u8] = b"\0\0\0\0\x06\x0a\x01\0\x12\x01\0";

fn list(cluster: &Cluster, clients: u32) -> Result<Run> {
    let (pid, address) = (cluster.pids()[0], cluster.apis()[0].address());
    let curl = Program::new("curl")
        .with("-sS --noproxy * --http2-prior-knowledge -o /dev/null -D -")
        .with("-H content-type:application/grpc -H te:trailers")
        .args(["--data-binary", &format!("@{}", cluster.dir.join("range"))])
        .with(format!("http://{address}/etcdserverpb.KV/Range"));
    // This resets the peak.
    std::fs::write(format!("/proc/{pid}/clear_refs"), "5")?;
    let ((), used) = measure(&[pid], || {
        let running: Result<Vec<_>> = (0..clients).map(|_| curl.piped()).collect();
        for mut curl in running? {
            let mut headers = std::iter::from_fn(|| curl.line().ok());
            let is_complete =
                headers.any(|line| line == "grpc-status: 0") && curl.child.wait()?.success();
            ensure!(is_complete, "a list failed");
        }
        Ok(())
    })?;
    Ok(vec![
        ("Peak RSS (MiB)", memory_mib(pid, "VmHWM")?),
        ("CPU (s)", used.cpu),
        ("Elapsed (s)", used.seconds),
    ])
}

pub(super) fn run(args: &Args) -> Result<()> {
    let ([a, b], bench) = (args.sides()?, args.bench()?);
    let mut table = Table::comparing(args, [&a.name, &b.name])?;
    let start = |server| {
        let mut cluster = Cluster::running(args, server, 1)?;
        cluster.fill(&bench, args.get("--keys")?, 92)?;
        std::fs::write(cluster.dir.join("range"), REQUEST)?;
        anyhow::Ok(cluster)
    };
    let (a, b) = (start(&a)?, start(&b)?);
    for clients in args.list("--clients")? {
        let pair = [list(&a, clients)?, list(&b, clients)?];
        table.compare(&format!("{clients} at once"), &[pair])?;
    }
    let put = bench.with("put --rate 200 --total 1000 --clients 10 --val-size 100");
    let puts = |cluster: &Cluster| {
        let put = cluster.client(&put, &cluster.apis());
        let p99 = || Ok(number(&put.json()?["latency_us"]["p99"]) / 1e3);
        let (alone, (beside, lists)) = (p99()?, sampling(0, || list(cluster, 1), p99)?);
        lists.into_iter().try_for_each(|list| list.map(drop))?;
        anyhow::Ok(vec![("Alone (ms)", alone), ("During lists (ms)", beside)])
    };
    table.compare("p99 of 200 puts/s", &[[puts(&a)?, puts(&b)?]])
}
