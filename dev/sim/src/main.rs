//! Runs schedules from the command line.
#![expect(
    clippy::print_stdout,
    reason = "a command reports on its standard output"
)]

use std::fmt::Display;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::ScopedJoinHandle;
use std::time::Instant;

use clap::{Parser, Subcommand, ValueEnum};
use varve_sim::cluster::{self, ActionSet, Plan, Seeded};
use varve_sim::raft::{self, StoreKind};
use varve_sim::{Bugs, Violation};

/// Deterministic simulation.
#[derive(Debug, Parser)]
struct Cli {
    #[command(subcommand)]
    level: Level,
}

#[derive(Debug, Subcommand)]
enum Level {
    /// Simulate five-member groups of Raft cores with their logs.
    Raft(RaftArgs),
    /// Simulate complete servers and their clients.
    Cluster(ClusterArgs),
    /// Simulate automatic recovery with restores, clones and forced clusters.
    Recovery(ClusterArgs),
    /// Simulate archiving and point-in-time recovery.
    Archive(ClusterArgs),
}

/// Raft log storage.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Log {
    /// Chosen per seed: the real WAL for one seed in eight, otherwise the journal.
    Drawn,
    /// A lightweight journal.
    Lean,
    /// The server's write-ahead log and snapshot files.
    Wal,
}

#[derive(Debug, clap::Args)]
struct Sweep {
    /// A single seed, or a range `A..B` that excludes B.
    #[arg(long, value_parser = parse_seeds)]
    seeds: Range<u64>,
    /// Number of worker threads.
    #[arg(long, default_value_t = 1)]
    threads: u64,
    /// Continue after a seed fails, and list the first failures.
    #[arg(long)]
    keep_going: bool,
    /// Lines of trace to print for a failing seed.
    #[arg(long, default_value_t = 60)]
    lines: usize,
    /// Maximum shrink attempts for a failing seed.
    #[arg(long, default_value_t = 1000)]
    tries: usize,
    /// Number of seeds between progress reports.
    #[arg(long, default_value_t = 50_000)]
    report_every: u64,
}

#[derive(Debug, clap::Args)]
struct RaftArgs {
    #[command(flatten)]
    sweep: Sweep,
    /// Raft log storage.
    #[arg(long, value_enum, default_value = "drawn")]
    log: Log,
    /// Seeded bug to enable.
    #[cfg(feature = "seeded-bugs")]
    #[arg(long, value_enum)]
    bug: Option<varve_sim::Bug>,
}

#[derive(Debug, clap::Args)]
struct ClusterArgs {
    #[command(flatten)]
    sweep: Sweep,
    /// Seeded bug to enable, such as `IndexApart`.
    #[cfg(feature = "seeded-bugs")]
    #[arg(long, value_parser = cluster::Bug::parse)]
    bug: Option<cluster::Bug>,
}

#[cfg(feature = "seeded-bugs")]
impl RaftArgs {
    fn bugs(&self) -> Bugs {
        self.bug.map_or_default(Bugs::one)
    }
}

impl ClusterArgs {
    fn run(&self, set: ActionSet) -> ExitCode {
        let (sweep, tries, lines) = (&self.sweep, self.sweep.tries, self.sweep.lines);
        sweep.run(
            |seed| {
                self.with_plan(set, seed, |plan, seeded| {
                    Ok(varve_sim::judge(&plan, seeded)?.stats)
                })
            },
            cluster::Stats::add,
            |seed| {
                self.with_plan(set, seed, |plan, seeded| {
                    Some(varve_sim::explain(plan, seeded, tries, lines)?.to_string())
                })
            },
        )
    }

    #[cfg_attr(
        not(feature = "seeded-bugs"),
        expect(clippy::unused_self, reason = "there is no bug to enable")
    )]
    fn with_plan<T>(&self, set: ActionSet, seed: u64, run: impl FnOnce(Plan, Seeded) -> T) -> T {
        #[cfg(feature = "seeded-bugs")]
        if let Some(bug) = self.bug {
            return bug.enabled_in(Plan::draw(set, seed), run);
        }
        run(Plan::draw(set, seed), Seeded::default())
    }
}

#[cfg(not(feature = "seeded-bugs"))]
#[expect(clippy::unused_self, reason = "the same question as with the feature")]
impl RaftArgs {
    fn bugs(&self) -> Bugs {
        Bugs::default()
    }
}

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn parse_seeds(text: &str) -> Result<Range<u64>, String> {
    let number = |text: &str| {
        text.replace('_', "")
            .parse::<u64>()
            .map_err(|error| format!("{text}: {error}"))
    };
    match text.split_once("..") {
        Some((from, to)) => Ok(number(from)?..number(to)?),
        None => {
            let seed = number(text)?;
            Ok(seed..seed + 1)
        }
    }
}

fn main() -> ExitCode {
    match Cli::parse().level {
        Level::Raft(args) => {
            let store = match args.log {
                Log::Drawn => None,
                Log::Lean => Some(StoreKind::Lean),
                Log::Wal => Some(StoreKind::Wal),
            };
            let (bugs, sweep) = (args.bugs(), &args.sweep);
            sweep.run(
                |seed| Ok(raft::run_seed(seed, store, bugs)?.stats),
                raft::Stats::add,
                |seed| {
                    let failure = raft::explain(seed, store, bugs, sweep.tries, sweep.lines)?;
                    Some(failure.to_string())
                },
            )
        }
        Level::Cluster(args) => args.run(ActionSet::Faults),
        Level::Recovery(args) => args.run(ActionSet::Recovery),
        Level::Archive(args) => args.run(ActionSet::Archive),
    }
}

impl Sweep {
    /// Runs all seeds, and explains the first that fails.
    fn run<S: Default + Display + Send>(
        &self,
        run: impl Fn(u64) -> Result<S, Violation> + Sync,
        add: impl Fn(&mut S, &S) + Sync,
        explain: impl Fn(u64) -> Option<String>,
    ) -> ExitCode {
        let began = Instant::now();
        let next = AtomicU64::new(self.seeds.start);
        let stop = AtomicBool::new(false);
        let work = || {
            let mut stats = S::default();
            let mut failed = Vec::new();
            while !stop.load(Ordering::Relaxed) {
                let seed = next.fetch_add(1, Ordering::Relaxed);
                if seed >= self.seeds.end {
                    break;
                }
                let done = seed - self.seeds.start;
                if done > 0 && done.is_multiple_of(self.report_every.max(1)) {
                    println!("{done} schedules, {:.0} s", began.elapsed().as_secs_f64());
                }
                match run(seed) {
                    Ok(outcome) => add(&mut stats, &outcome),
                    Err(violation) => {
                        println!("seed {seed}: {violation}");
                        failed.push(seed);
                        stop.fetch_or(!self.keep_going, Ordering::Relaxed);
                    }
                }
            }
            (stats, failed)
        };
        let parts: Vec<_> = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..self.threads.max(1))
                .map(|_| scope.spawn(work))
                .collect();
            threads.into_iter().map(ScopedJoinHandle::join).collect()
        });
        let mut total = S::default();
        let mut failed = Vec::new();
        for part in parts {
            match part {
                Ok((stats, seeds)) => {
                    add(&mut total, &stats);
                    failed.extend(seeds);
                }
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        println!("{total}");
        println!("{:.1} s", began.elapsed().as_secs_f64());
        failed.sort_unstable();
        let Some(first) = failed.first() else {
            println!("no violation in seeds {:?}", self.seeds);
            return ExitCode::SUCCESS;
        };
        println!(
            "{} seeds failed: {:?}",
            failed.len(),
            &failed[..failed.len().min(20)]
        );
        if let Some(failure) = explain(*first) {
            println!("{failure}");
        }
        ExitCode::FAILURE
    }
}
