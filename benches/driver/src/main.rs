//! Runs the server benchmarks. `benches/run` builds and starts this program, and `benches/README.md` describes it.
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "the output is a report"
)]

mod api;
mod args;
mod bench;
#[path = "../../db/cgroup.rs"]
mod cgroup;
mod cluster;
mod disk;
mod network;
mod programs;
mod shape_client;
mod stats;
mod steady;
mod usage;

use anyhow::{Context as _, Result};
use rustix::process::{Resource, getrlimit, setrlimit};

fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let is_help = |word: &String| word == "--help" || word == "-h";
    if words.first().is_none_or(is_help) {
        println!("Usage: benches/run BENCHMARK [--help] [OPTIONS]\n");
        for (name, help, _) in bench::ALL {
            println!("  {name:14}{}", help.lines().next().unwrap_or_default());
        }
        return Ok(());
    }
    let found = bench::ALL.iter().find(|(name, ..)| *name == words[0]);
    let (_, help, run) = found.with_context(|| format!("unknown benchmark {}", words[0]))?;
    if words.iter().any(is_help) {
        println!("{help}\n\n{}", args::COMMON);
        return Ok(());
    }
    let args = args::Args::parse(help, &words[1..])?;
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    setrlimit(Resource::Nofile, files)?;
    println!("{}", usage::describe_machine()?);
    run(&args)
}
