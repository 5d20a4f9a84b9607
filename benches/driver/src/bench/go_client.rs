//! Throughput and cost on an aged store, under etcd's own client.

use anyhow::{Result, ensure};
use serde_json::Value;
use varve_testkit::TIMEOUT;

use crate::args::Args;
use crate::cluster::Cluster;
use crate::programs::go_client;
use crate::shape_client::ShapeClient;
use crate::stats::{Run, Table, figure, median, number, paired};

pub(super) const HELP: &str = "Compares two servers on an aged store under etcd's Go client, without CPU pinning

The client loads keys of 500 B, and overwrites twice as many random ones with ten compactions. It then repeats each shape
on both clusters, and checks every response. All callers share one connection to the leader. The shape `load` comes first,
and starts a new cluster each time, with no other server on the disk.

  --members N    Members of each cluster [default: 1]
  --rounds N     Rounds of A B B A per shape [default: 3]
  --keys N       Number of keys [default: 1000000]
  --shapes LIST  The shapes to repeat [default: load,guarded,get,guarded-1,compact-updates]";

fn metrics(shape: &Value) -> Run {
    let [requests, wall, cpu] = ["requests", "wall", "cpu"].map(|name| number(&shape[name]));
    let mut metrics = if requests > 0.0 {
        vec![
            ("Requests/s", requests / wall),
            ("CPU per request (us)", cpu * 1e6 / requests),
        ]
    } else {
        vec![("Elapsed (ms)", wall * 1e3), ("CPU (ms)", cpu * 1e3)]
    };
    if let Some(seconds) = shape["longest_put"].as_f64() {
        metrics.push(("Longest put (ms)", seconds * 1e3));
    }
    metrics
}

fn trial(client: &mut ShapeClient, name: &str) -> Result<Value> {
    let shape = client.prepare(name)?;
    let shape = client.run(shape)?;
    ensure!(shape["timed_out"] == false, "{name} timed out");
    Ok(shape)
}

pub(super) fn run(args: &Args) -> Result<()> {
    let ([a, b], keys) = (args.sides()?, args.get::<u32>("--keys")?);
    let program = go_client("shapes")?.with(format!("-keys={keys} -probe-load"));
    let start = |server| Cluster::running(args, server, args.get("--members")?);
    let mut table = Table::comparing(args, [&a.name, &b.name])?;
    let mut shapes = args.list::<String>("--shapes")?;
    if shapes.extract_if(.., |name| name == "load").count() > 0 {
        let runs = paired(args.get("--rounds")?, |side| {
            let cluster = start([&a, &b][side])?;
            let mut client = ShapeClient::new(&program, &cluster, 5 * TIMEOUT)?;
            Ok(metrics(&trial(&mut client, "load")?))
        })?;
        table.compare("load", &runs)?;
    }
    if shapes.is_empty() {
        return Ok(());
    }
    let clusters = [start(&a)?, start(&b)?];
    let connect = |side: usize| ShapeClient::new(&program, &clusters[side], 5 * TIMEOUT);
    let mut clients = [connect(0)?, connect(1)?];
    let mut trial = |side: usize, name: &str| trial(&mut clients[side], name);
    (0..2).try_for_each(|side| trial(side, "load").map(drop))?;
    let pair = [trial(0, "age")?, trial(1, "age")?];
    table.compare("age", &[pair.each_ref().map(metrics)])?;
    let mut notes = Vec::new();
    for name in shapes {
        let pairs = paired(args.get("--rounds")?, |side| trial(side, &name))?;
        let runs: Vec<_> = pairs.iter().map(|p| p.each_ref().map(metrics)).collect();
        table.compare(&name, &runs)?;
        for (side, server) in [&a, &b].into_iter().enumerate() {
            let per_request =
                |run: &Value| number(&run["apply_cpu"]) * 1e6 / number(&run["requests"]);
            let applying = median(pairs.iter().map(|pair| per_request(&pair[side])));
            if name == "guarded" && applying.is_finite() {
                let micros = figure(applying);
                notes.push(format!(
                    "The apply thread of {}'s leader used {micros} us per guarded update.",
                    server.name
                ));
            }
        }
    }
    println!("\n{}", notes.join("\n"));
    Ok(())
}
