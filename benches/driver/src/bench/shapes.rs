//! The cost of each request shape on a large store.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Map, Value};

use crate::args::Args;
use crate::cluster::Cluster;
use crate::programs::{Piped, Program, go_client};
use crate::shape_client::ShapeClient;
use crate::stats::{Table, figure, number};

pub(super) const HELP: &str = "Measures each request shape on one member, with etcd's Go client

The client loads keys of 500 B in scattered order, changes 1.3% of them, and checks every response. The shapes after
`age` run on an aged store if you select it. Results are merged into DIR/KEYS.json, so you can rerun one store or shape.
Without --etcd and --varve, the saved results are printed.

The CPU time of writes includes background work. Heap growth misses memory that the allocator kept from earlier shapes.
The longest put is that of another client, which sends one every 20 ms. ~ marks an extrapolation, and > a timeout.

  --varve [NAME=]FILE  A Varve binary to measure; repeatable
  --engines LIST       Varve's engines [default: btree,lsm]
  --keys N             Number of keys [default: 100000]
  --pages N            Pages per paginated list [default: 100]
  --list               Print the shapes and exit
  --only LIST          Shapes to run; * is a wildcard [default: *]
  --skip LIST          Shapes to skip
  --time-limit N       Seconds per shape, except for `load` and `age` [default: 120]
  --sample-seconds N   Stop repeating a request after this time, and extrapolate [default: 4]
  --perf LIST          Shapes to profile into DIR/KEYS-STORE-SHAPE.perf
  --perf-options TEXT  Options for perf record [default: -F 2000 -g]
  --dir DIR            Where data, results and profiles go [default: target/shapes]";

const METRICS: [(&str, &str, f64); 5] = [
    ("cpu", "CPU (ms)", 1e3),
    ("apply_cpu", "Apply thread's CPU (ms)", 1e3),
    ("wall", "Elapsed (ms)", 1e3),
    ("heap", "Heap growth (MiB)", 1.0),
    ("longest_put", "Longest put (ms)", 1e3),
];

/// The results of each store, by shape.
type Results = Map<String, Value>;

fn glob(pattern: &str, name: &str) -> bool {
    let Some((prefix, pattern)) = pattern.split_once('*') else {
        return pattern == name;
    };
    let rest = name.strip_prefix(prefix);
    rest.is_some_and(|rest| (0..=rest.len()).any(|at| glob(pattern, &rest[at..])))
}

fn cell(shape: &Value, baseline: &Value, metric: &str, unit: f64) -> String {
    let read = |shape: &Value| {
        let value = number(&shape[metric]) * unit;
        let scale = number(&shape["planned"]) / number(&shape["completed"]);
        match metric {
            _ if shape["timed_out"] == true => (">", value),
            "cpu" | "apply_cpu" | "wall" if scale > 1.0 => ("~", value * scale),
            _ => ("", value),
        }
    };
    match (read(shape), read(baseline)) {
        ((_, value), _) if value.is_nan() => String::new(),
        ((mark @ ("" | "~"), value), ("" | "~", base)) if shape != baseline && base > 1.0 => {
            format!("{mark}{} ({})", figure(value), figure(value / base))
        }
        ((mark, value), _) => format!("{mark}{}", figure(value)),
    }
}

fn report(results: &Results, shapes: &[(String, String)]) -> Result<()> {
    ensure!(!results.is_empty(), "no results: specify --etcd or --varve");
    let (mut table, mut hashes) = (Table::default(), BTreeMap::new());
    for (name, title) in shapes {
        // Results for other --pages have another title, and are not comparable.
        let of = |store: &str| {
            let shape = results.get(store).map(|shapes| &shapes[name]);
            shape
                .filter(|s| s["title"] == *title)
                .unwrap_or(&Value::Null)
        };
        for (metric, label, unit) in METRICS {
            let cell = |store| (store, cell(of(store), of("etcd"), metric, unit));
            let cells: Vec<_> = results.keys().map(String::as_str).map(cell).collect();
            if cells.iter().any(|(_, cell)| !cell.is_empty()) {
                table.row(&format!("{title}: {label}"), cells);
            }
        }
    }
    for (store, shapes) in results {
        if let (Some(hash), revision) = (shapes["hash"].get("hash"), &shapes["hash"]["revision"]) {
            println!("\n{store}: HashKV at revision {revision} is {hash}.");
            let first = hashes.entry(revision.to_string()).or_insert(hash);
            ensure!(*first == hash, "the hashes differ");
        }
    }
    Ok(())
}

pub(super) fn run(args: &Args) -> Result<()> {
    let (keys, limit) = (args.get::<u64>("--keys")?, args.get("--time-limit")?);
    let client = go_client("shapes")?
        .with(format!("-keys={keys} -time-limit={limit}s"))
        .with(format!("-pages={}", args.text("--pages")?))
        .with(format!("-sample-time={}s", args.text("--sample-seconds")?));
    let (mut shapes, limit) = (Vec::new(), Duration::try_from_secs_f64(limit)?);
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    for line in client.with("-list").output()?.lines() {
        let shape: Value = serde_json::from_str(line)?;
        shapes.push((text(&shape["name"]), text(&shape["title"])));
    }
    if args.has("--list") {
        for (name, title) in shapes {
            println!("{name:20}{title}");
        }
        return Ok(());
    }
    let matcher = |option| {
        let patterns: Vec<String> = args.list(option)?;
        for pattern in &patterns {
            let is_known = shapes.iter().any(|(name, _)| glob(pattern, name));
            ensure!(is_known, "no shape matches {pattern} (see --list)");
        }
        Ok(move |name: &str| patterns.iter().any(|pattern| glob(pattern, name)))
    };
    let (only, skip, profile) = (matcher("--only")?, matcher("--skip")?, matcher("--perf")?);
    shapes.retain(|(name, _)| name == "load" || only(name) && !skip(name));

    let mut servers = args.etcd_and([]);
    for build in args.all("--varve") {
        let (name, path) = build.split_once('=').unwrap_or(("Varve", build));
        for engine in args.list::<String>("--engines")? {
            let server = Program::new(path).args(["--backend", &engine]);
            servers.push(server.named(&format!("{name}-{engine}")));
        }
    }
    let stem = format!("{}/{keys}", args.text("--dir")?);
    let file = format!("{stem}.json");
    let mut results: Value = serde_json::from_slice(&fs::read(&file).unwrap_or("{}".into()))?;
    for server in &servers {
        let (cluster, store) = (Cluster::running(args, server, 1)?, &server.name);
        let (pid, mut client) = (
            cluster.pids()[0],
            ShapeClient::new(&client, &cluster, limit)?,
        );
        for (name, _) in &shapes {
            eprintln!("{store}: {name}");
            let shape = client.prepare(name)?;
            // perf records from the shell's first line until the shell exits.
            let perf = Program::new("perf")
                .with(format!("record --pid={pid}"))
                .with(args.text("--perf-options")?)
                .args([format!("--output={stem}-{store}-{name}.perf")])
                .args(["--", "sh", "-c", "echo; cat"]);
            let mut perf = profile(name).then(|| perf.piped()).transpose()?;
            perf.as_mut().map(Piped::line).transpose()?;
            let shape = client.run(shape)?;
            if let Some(mut perf) = perf {
                ensure!(perf.child.wait()?.success(), "perf record failed");
            }
            results[store][name] = shape;
            fs::write(&file, format!("{results:#}"))?;
        }
    }
    report(results.as_object().context("invalid results")?, &shapes)
}
