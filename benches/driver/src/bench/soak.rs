//! Disk and memory of the server and of `Db` under saturating overwrites.

use std::path::Path;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use varve_mvcc::{Db, Durability, EngineKind};

use crate::args::Args;
use crate::cluster::{Cluster, WorkDir};
use crate::programs::Program;
use crate::stats::{Table, max};
use crate::usage::memory_mib;

pub(super) const HELP: &str =
    "Overwrites 200,000 keys of 256 B without pause, in the server and in Db, on both engines

  --seconds N     Duration; the cases run at the same time [default: 3600]
  --only LIST     Run the cases whose names contain one of these
  --write-db DIR  Be the writer of a Db case
  --lsm           With --write-db, use the LSM engine";

const KEYS: u64 = 200_000;
const VALUE_BYTES: usize = 256;
const RETAINED_REVISIONS: u64 = 1000;
/// The table shows the peak in each of this many equal periods.
const PERIODS: usize = 6;

type Case = fn(&Args) -> Result<Vec<Sample>>;

const CASES: &[(&str, Case)] = &[
    ("server-btree", |args| server(args, "btree")),
    ("server-lsm", |args| server(args, "lsm")),
    ("db-btree", |args| db(args, "")),
    ("db-lsm", |args| db(args, "--lsm")),
];

/// One sample per second.
struct Sample {
    disk_mib: f64,
    heap_mib: f64,
    revision: f64,
}

/// Files that are deleted during the walk count as empty.
fn bytes_in(path: &Path) -> f64 {
    use std::os::unix::fs::MetadataExt as _;

    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|e| bytes_in(&e.path())).sum(),
        Err(_) => path.metadata().map_or(0.0, |file| {
            f64::from(u32::try_from(file.blocks()).unwrap_or(u32::MAX)) * 512.0
        }),
    }
}

/// `step` runs once per second and returns the current revision.
fn watch(
    args: &Args,
    pid: u32,
    dir: &str,
    mut step: impl FnMut() -> Result<f64>,
) -> Result<Vec<Sample>> {
    let end = Instant::now() + Duration::from_secs(args.get("--seconds")?);
    let mut samples = Vec::new();
    while Instant::now() < end {
        sleep(Duration::from_secs(1));
        samples.push(Sample {
            disk_mib: bytes_in(Path::new(dir)) / f64::from(1 << 20),
            heap_mib: memory_mib(pid, "RssAnon")?,
            revision: step()?,
        });
    }
    Ok(samples)
}

/// Large transactions outrun a compaction most easily, and random puts leave old rows scattered over the pages.
fn server(args: &Args, engine: &str) -> Result<Vec<Sample>> {
    let (varve, bench) = (args.varve()?, args.bench()?);
    let mut cluster = Cluster::running(args, &varve.with(format!("--backend={engine}")), 1)?;
    cluster.fill(&bench, KEYS, VALUE_BYTES as u64)?;
    let (api, member) = (cluster.apis()[0], &cluster.members[0]);
    let start = |load: &str, keys: u64| {
        let sizes = format!("--key-size 8 --key-space-size {keys} --val-size {VALUE_BYTES}");
        let load = bench.with(load).with(sizes).with("--total 1000000000000");
        cluster.client(&load, &[api]).piped()
    };
    let mut clients = [
        start("txn-put --txn-ops 100 --clients 8", KEYS / 2)?,
        start("put --clients 32", KEYS)?,
    ];
    let mut compacted = 0.0;
    watch(args, member.pid(), &member.data, || {
        for client in &mut clients {
            ensure!(client.child.try_wait()?.is_none(), "a client exited");
        }
        let revision = api.revision()?;
        let target = revision - f64::from(u32::try_from(RETAINED_REVISIONS)?);
        if target > compacted {
            api.call("kv/compaction", json!({"revision": target.to_string()}))?;
            compacted = target;
        }
        Ok(revision)
    })
}

/// A child process writes, so that the memory is the database's own.
fn db(args: &Args, flags: &str) -> Result<Vec<Sample>> {
    let (work, driver) = (WorkDir::new(args)?, std::env::current_exe()?);
    let (dir, driver) = (work.join("db"), driver.to_str().context("invalid path")?);
    let writer = Program::new(driver).args(["soak", "--write-db", &dir]);
    let mut writer = writer.with(flags).piped()?;
    // The description of the machine.
    writer.line()?;
    watch(args, writer.child.id(), &dir, || {
        writer.send("")?;
        Ok(writer.line()?.parse()?)
    })
}

/// Answers each line of input with the revision. One transaction in 100 is durable.
fn write_db(dir: &str, engine: EngineKind) -> Result<()> {
    let options = Db::options().engine(engine).durability(Durability::Batch);
    let db = options.retain_revisions(RETAINED_REVISIONS).open(dir)?;
    let reporter = db.clone();
    std::thread::spawn(move || {
        for _ in std::io::stdin().lines() {
            println!("{}", reporter.revision());
        }
    });
    let values = super::random_bytes(1 << 20);
    for round in 0.. {
        db.transaction(|tx| {
            if round % 100 == 0 {
                tx.set_durability(Durability::Immediate);
            }
            (round * 100..round * 100 + 100).try_for_each(|n: u64| {
                let key = if n < KEYS { n } else { fastrand::u64(..KEYS) };
                let at = fastrand::usize(..values.len() - VALUE_BYTES);
                tx.put(key.to_be_bytes(), &values[at..at + VALUE_BYTES])
            })
        })?;
    }
    Ok(())
}

pub(super) fn run(args: &Args) -> Result<()> {
    if let Ok(dir) = args.text("--write-db") {
        let is_lsm = args.has("--lsm");
        return write_db(
            dir,
            [EngineKind::Btree, EngineKind::Lsm][usize::from(is_lsm)],
        );
    }
    scope(|threads| {
        let start =
            |&&(name, case): &&(&'static str, Case)| (name, threads.spawn(move || case(args)));
        let runs: Vec<_> = args.select(CASES)?.iter().map(start).collect();
        let mut table = Table::default();
        for (name, run) in runs {
            let samples = run.join().expect("a case does not panic").context(name)?;
            ensure!(samples.len() >= PERIODS, "--seconds is too small");
            let peaks = |value: fn(&Sample) -> f64| {
                let periods = samples.chunks(samples.len().div_ceil(PERIODS));
                let peaks = periods.map(|period| format!("{:.0}", max(period.iter().map(value))));
                peaks.collect::<Vec<_>>().join(", ")
            };
            table.row(
                name,
                [
                    ("Peak disk in each sixth (MiB)", peaks(|s| s.disk_mib)),
                    ("Peak heap in each sixth (MiB)", peaks(|s| s.heap_mib)),
                    ("Revision (thousands)", peaks(|s| s.revision / 1e3)),
                ],
            );
        }
        Ok(())
    })
}
