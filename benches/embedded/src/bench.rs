//! Compares `Db` with the low-level `Store`, redb and fjall at equal durability, and prints a Markdown table.
//!
//! Each round runs a workload on every database in a shuffled order, so background load affects them equally.
//! Times are medians over the rounds. A `Db / Store` column is the median of the ratios within each round.
//!
//! An argument selects the workloads whose names contain it. `VARVE_BENCH_DIR` sets the directory for the
//! databases, and `VARVE_BENCH_ROUNDS` the number of rounds.

mod contender;
mod fjall;
mod redb;
mod varve;
mod workloads;

use std::env;
use std::path::Path;
use std::time::Instant;

use varve_mvcc::EngineKind::{Btree, Lsm};

use contender::{Contender, Result};
use workloads::{LOADED_KEYS, VALUE_BYTES, Workload};

type Open = fn(&Path) -> Result<Box<dyn Contender>>;

const CONTENDERS: [(&str, Open); 6] = [
    ("Db btree", |dir| varve::open_db(dir, Btree)),
    ("Store btree", |dir| varve::open_store(dir, Btree)),
    ("Db lsm", |dir| varve::open_db(dir, Lsm)),
    ("Store lsm", |dir| varve::open_store(dir, Lsm)),
    ("redb", redb::open),
    ("fjall", fjall::open),
];

/// Column name, and the positions of a `Db` and its `Store` in `CONTENDERS`.
const RATIOS: [(&str, usize, usize); 2] = [("Db / Store, btree", 0, 1), ("Db / Store, lsm", 2, 3)];

fn main() -> Result<()> {
    let filter = env::args().skip(1).find(|arg| !arg.starts_with('-'));
    let filter = filter.unwrap_or_default();
    let selected = workloads::ALL.iter().filter(|w| w.name.contains(&filter));
    let selected: Vec<_> = selected.collect();
    if selected.is_empty() {
        return Err(format!("failed to select a workload: no name contains {filter:?}").into());
    }
    let rounds = env::var("VARVE_BENCH_ROUNDS").map_or(Some(21), |n| n.parse().ok());
    let rounds = rounds.filter(|rounds| *rounds > 0);
    let rounds = rounds.ok_or("failed to parse VARVE_BENCH_ROUNDS: expected a positive integer")?;

    let parent = env::var_os("VARVE_BENCH_DIR").map_or_else(env::temp_dir, Into::into);
    let root = tempfile::tempdir_in(parent)?;
    let mut databases = Vec::new();
    for (name, open) in CONTENDERS {
        let dir = root.path().join(name);
        std::fs::create_dir(&dir)?;
        let db = open(&dir)?;
        workloads::load(&*db)?;
        databases.push(db);
    }

    println!(
        "Microseconds per operation: {LOADED_KEYS} keys of 16 B, values of {VALUE_BYTES} B, \
         one thread, median of {rounds} rounds\n"
    );
    let names = CONTENDERS.iter().map(|c| c.0).chain(RATIOS.map(|r| r.0));
    let names: Vec<_> = names.collect();
    println!("| Workload | {} |", names.join(" | "));
    println!("|---{}|", "|---:".repeat(names.len()));
    for workload in selected {
        let samples = measure(workload, &databases, rounds)?;
        let column = |f: &dyn Fn(&Vec<f64>) -> f64| median(samples.iter().map(f).collect());
        let times = (0..databases.len()).map(|i| column(&|round| round[i]));
        let ratios = RATIOS.map(|(_, db, store)| column(&|round| round[db] / round[store]));
        let cells: Vec<_> = times.chain(ratios).map(format_number).collect();
        println!("| {} | {} |", workload.name, cells.join(" | "));
    }
    Ok(())
}

/// Microseconds per operation, by round and database.
fn measure(
    workload: &Workload,
    databases: &[Box<dyn Contender>],
    rounds: u64,
) -> Result<Vec<Vec<f64>>> {
    let mut order: Vec<usize> = (0..databases.len()).collect();
    let mut samples = Vec::new();
    for round in 0..rounds {
        fastrand::Rng::with_seed(round).shuffle(&mut order);
        let mut times = vec![0.0; databases.len()];
        let mut expected = None;
        for &i in &order {
            let start = Instant::now();
            let checksum = (workload.run)(&*databases[i], workload.operations, round)?;
            times[i] = start.elapsed().as_secs_f64() * 1e6 / workload.operations as f64;
            if *expected.get_or_insert(checksum) != checksum {
                let (workload, name) = (workload.name, CONTENDERS[i].0);
                return Err(format!("failed to run {workload:?}: {name} read other data").into());
            }
        }
        samples.push(times);
    }
    Ok(samples)
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn format_number(number: f64) -> String {
    let decimals = usize::from(number < 100.0) + usize::from(number < 10.0);
    format!("{number:.decimals$}")
}
