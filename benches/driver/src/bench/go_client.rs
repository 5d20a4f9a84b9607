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

The client loads keys of 500 B, and overwrites twice as many random ones with ten compactions. It then runs each shape,
and checks every response. All callers share one connection to the leader. Every run starts a new cluster, and no other
server is running meanwhile.

  --members N    Members of each cluster [default: 1]
  --rounds N     Rounds of A B B A [default: 2]
  --keys N       Number of keys [default: 1000000]
  --shapes LIST  The shapes after the load; `load` alone skips the overwrites [default: guarded,get,guarded-1,compact-updates]";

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
    let mut table = Table::comparing(args, [&a.name, &b.name])?;
    let mut shapes = args.list::<String>("--shapes")?;
    shapes.retain(|name| name != "load");
    if !shapes.is_empty() {
        shapes.insert(0, "age".into());
    }
    shapes.insert(0, "load".into());
    let pairs = paired(args.get("--rounds")?, |side| {
        let cluster = Cluster::running(args, [&a, &b][side], args.get("--members")?)?;
        let mut client = ShapeClient::new(&program, &cluster, 5 * TIMEOUT)?;
        let trials = shapes.iter().map(|name| trial(&mut client, name));
        trials.collect::<Result<Vec<_>>>()
    })?;
    let mut notes = Vec::new();
    for (index, name) in shapes.iter().enumerate() {
        let of_shape = |pair: &[Vec<Value>; 2]| pair.each_ref().map(|run| metrics(&run[index]));
        table.compare(name, &pairs.iter().map(of_shape).collect::<Vec<_>>())?;
        for (side, server) in [&a, &b].into_iter().enumerate() {
            let per_request =
                |run: &Value| number(&run["apply_cpu"]) * 1e6 / number(&run["requests"]);
            let applying = median(pairs.iter().map(|pair| per_request(&pair[side][index])));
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
