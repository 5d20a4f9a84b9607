//! Compares `Db` with redb, fjall and LMDB at equal durability, and prints a Markdown table (`benches/README.md`).
//!
//! Each round runs a workload on every database in a shuffled order, so background load affects them equally.
//! Times are medians over the rounds. An argument selects the workloads whose names contain it.

mod contender;
mod data;
mod engine;
mod fjall;
mod lmdb;
mod redb;
mod varve;
mod workloads;

use std::env;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use varve_mvcc::EngineKind::{Btree, Lsm};

use contender::{Contender, Result};
use data::{Data, Order};
use workloads::Workload;

type Open = fn(&Path) -> Result<Box<dyn Contender>>;

const CONTENDERS: [(&str, Open); 6] = [
    ("Db btree", |dir| varve::open(dir, Btree)),
    ("Db lsm", |dir| varve::open(dir, Lsm)),
    ("lsm engine", engine::open),
    ("redb", redb::open),
    ("fjall", fjall::open),
    ("LMDB", lmdb::open),
];

/// Makes this process load the given directory, which is named after its contender.
const LOAD: &str = "VARVE_BENCH_LOAD";

fn main() -> Result<()> {
    let data = Data {
        keys: positive("VARVE_BENCH_KEYS", 1_000_000)?,
        order: match env::var("VARVE_BENCH_ORDER").as_deref() {
            Ok("random") | Err(_) => Order::Random,
            Ok("sequential") => Order::Sequential,
            Ok("zipfian") => Order::Zipfian,
            Ok(_) => {
                Err("failed to parse VARVE_BENCH_ORDER: expected random, sequential or zipfian")?
            }
        },
    };
    if let Some(dir) = env::var_os(LOAD) {
        return load(Path::new(&dir), data);
    }
    let filter = env::args().skip(1).find(|arg| !arg.starts_with('-'));
    let filter = filter.unwrap_or_default();
    let selected = workloads::ALL.iter().filter(|w| w.name.contains(&filter));
    let selected: Vec<_> = selected.collect();
    if selected.is_empty() {
        return Err(format!("failed to select a workload: no name contains {filter:?}").into());
    }
    let rounds = positive("VARVE_BENCH_ROUNDS", 5)?;

    let parent = env::var_os("VARVE_BENCH_DIR").map_or_else(env::temp_dir, Into::into);
    let root = tempfile::tempdir_in(parent)?;
    let (mut databases, mut setups) = (Vec::new(), Vec::new());
    let only = env::var_os("VARVE_BENCH_ONLY").map(|only| only.to_string_lossy().into_owned());
    let is_selected = |name| {
        only.as_ref()
            .is_none_or(|only| only.split(',').any(|n| n == name))
    };
    let contenders: Vec<_> = CONTENDERS
        .into_iter()
        .filter(|c| is_selected(c.0))
        .collect();
    if contenders.len() < only.as_ref().map_or(0, |only| only.split(',').count()) {
        Err("failed to parse VARVE_BENCH_ONLY: expected column names, separated by commas")?;
    }
    let columns: Vec<_> = contenders.iter().map(|c| c.0).collect();
    for (name, open) in contenders {
        let dir = root.path().join(name);
        let [micros, memory] = load_in_child(&dir)?;
        let start = Instant::now();
        let db = open(&dir)?;
        let opened = start.elapsed();
        // Fills the caches and faults the mapped pages in.
        db.scan(&[0; 24], usize::MAX)?;
        let scan = (start.elapsed() - opened).as_secs_f64() * 1e6 / data.keys as f64;
        setups.push([micros, memory, opened.as_secs_f64() * 1e3, scan]);
        databases.push((name, db));
    }

    println!(
        "{} keys, {:?} order, median of {rounds} rounds\n",
        data.keys, data.order
    );
    println!("| Workload | {} |", columns.join(" | "));
    println!("|---{}|", "|---:".repeat(columns.len()));
    let names = [
        "Bulk load, \u{b5}s per key",
        "Peak memory of that load, MiB",
        "Open after a close, ms",
        "First scan after opening, \u{b5}s per key",
    ];
    for (row, name) in names.into_iter().enumerate() {
        print_row(name, setups.iter().map(|setup| setup[row]));
    }
    for workload in selected {
        let samples = measure(workload, &databases, data, rounds)?;
        let column = |i| median(samples.iter().map(|round: &Vec<f64>| round[i]).collect());
        print_row(workload.name, (0..columns.len()).map(column));
    }
    Ok(())
}

fn positive(variable: &str, default: u64) -> Result<u64> {
    let number = env::var(variable).map_or(Some(default), |n| n.parse().ok());
    let number = number.filter(|number| *number > 0);
    Ok(number.ok_or_else(|| format!("failed to parse {variable}: expected a positive integer"))?)
}

/// Prints the microseconds per key and the peak resident MiB, which only Linux reports.
fn load(dir: &Path, data: Data) -> Result<()> {
    let contender = CONTENDERS.iter().find(|(name, _)| dir.ends_with(name));
    let (_, open) = contender.ok_or("the directory is not named after a database")?;
    std::fs::create_dir(dir)?;
    let (db, start) = (open(dir)?, Instant::now());
    workloads::load(&*db, data)?;
    let micros = start.elapsed().as_secs_f64() * 1e6 / data.keys as f64;
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = peak.and_then(|peak| peak.trim().strip_suffix(" kB")?.parse().ok());
    println!("{micros} {}", kib.unwrap_or(f64::NAN) / 1024.0);
    Ok(())
}

fn load_in_child(dir: &Path) -> Result<[f64; 2]> {
    let mut command = Command::new(env::current_exe()?);
    let output = command.env(LOAD, dir).stderr(Stdio::inherit()).output()?;
    let text = String::from_utf8(output.stdout)?;
    let figures = text
        .trim()
        .split_once(' ')
        .filter(|_| output.status.success());
    let (micros, memory) = figures.ok_or_else(|| format!("failed to load {}", dir.display()))?;
    Ok([micros.parse()?, memory.parse()?])
}

/// Microseconds per operation, by round and database.
fn measure(
    workload: &Workload,
    databases: &[(&str, Box<dyn Contender>)],
    data: Data,
    rounds: u64,
) -> Result<Vec<Vec<f64>>> {
    let operations = workload.operations.unwrap_or(data.keys);
    let mut order: Vec<usize> = (0..databases.len()).collect();
    let mut samples = Vec::new();
    for round in 0..rounds {
        fastrand::Rng::with_seed(round).shuffle(&mut order);
        let mut times = vec![0.0; databases.len()];
        let mut expected = None;
        for &i in &order {
            let start = Instant::now();
            let checksum = (workload.run)(&*databases[i].1, data, operations, round)?;
            times[i] = start.elapsed().as_secs_f64() * 1e6 / operations as f64;
            if *expected.get_or_insert(checksum) != checksum {
                let (workload, name) = (workload.name, databases[i].0);
                return Err(format!("failed to run {workload:?}: {name} read other data").into());
            }
        }
        samples.push(times);
    }
    Ok(samples)
}

fn print_row(name: &str, cells: impl Iterator<Item = f64>) {
    let cells: Vec<_> = cells.map(format_number).collect();
    println!("| {name} | {} |", cells.join(" | "));
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn format_number(number: f64) -> String {
    let decimals = usize::from(number < 100.0) + usize::from(number < 10.0);
    format!("{number:.decimals$}")
}
