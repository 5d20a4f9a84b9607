//! The load generator: etcd's `benchmark` put, range, txn-put and watch-latency, with its flags,
//! and a simulated Kubernetes cluster (`kubernetes`).
//!
//! `src/bin/varve-bench.rs` calls [`run`]. One thread (or `--threads`) drives everything, because
//! on a small machine the client competes with the server it measures.
//!
//! # Invariants
//!
//! 1. Every request is counted once: as a latency or as an error (`load/tests.rs`).
//! 2. With `--rate`, a latency starts when the request was due, not when it could be sent: a stall
//!    of the server shows in every request it delayed (`load/tests.rs`).
//!
//! # Not here
//!
//! The rest of etcd's subcommands (txn-mixed, stm, lease-keepalive, watch,
//! watch-get, mvcc).

mod args;
mod connect;
mod keys;
mod kubernetes;
mod load;
mod output;
mod put;
mod range;
mod recorder;
mod report;
mod server_stats;
mod text;
mod txn;
mod watch_latency;

pub use args::Cli;
pub(crate) use load::{Load, Operation};
pub(crate) use recorder::Recorder;

use std::io::Write;
use std::time::Instant;

use anyhow::Context;
use args::Command;
use report::Report;
use server_stats::{Servers, Snapshot, Usage};

/// Runs the benchmark that `cli` describes and writes its report to `out`.
///
/// Returns how many requests failed; for `kubernetes`, 1 if its limits did not hold. Fails when
/// the arguments contradict each other, when no connection could be made, when `kubernetes`
/// detects a wrong result, or when `out` cannot be written.
pub fn run(cli: &Cli, out: &mut impl Write) -> anyhow::Result<u64> {
    let mut builder = if cli.global.threads == 1 {
        tokio::runtime::Builder::new_current_thread()
    } else {
        let mut many = tokio::runtime::Builder::new_multi_thread();
        many.worker_threads(cli.global.threads);
        many
    };
    let runtime = builder
        .enable_all()
        .build()
        .context("failed to start the runtime")?;
    let global = &args::Global {
        endpoints: varve_client::mask_endpoints(&cli.global.endpoints),
        ..cli.global.clone()
    };
    let reports = match &cli.command {
        Command::Put(args) => runtime.block_on(put::run(global, args)),
        Command::Range(args) => runtime.block_on(range::run(global, args)),
        Command::TxnPut(args) => runtime.block_on(txn::run(global, args)),
        Command::WatchLatency(args) => runtime.block_on(watch_latency::run(global, args)),
        Command::Kubernetes(args) => {
            return kubernetes::run(&runtime, global, args, out).map(|held| u64::from(!held));
        }
    }?;
    let failed = reports.iter().map(|report| report.recorder.failed()).sum();
    output::write_all(&reports, global, out).context("failed to write the report")?;
    out.flush().context("failed to write the report")?;
    Ok(failed)
}

/// Runs `load` over `clients` and measures the server (with `--server-pid`) and this process
/// around it.
async fn measure<O: Operation>(
    name: &'static str,
    global: &args::Global,
    load: Load,
    clients: Vec<O>,
) -> anyhow::Result<Report> {
    let servers = Servers::begin(&global.server_pid)?;
    let own_before = Snapshot::of_self()?;
    let started = Instant::now();
    let recorder = load.run(clients).await?;
    let elapsed = started.elapsed();
    let own = Usage::between(&own_before, &Snapshot::of_self()?);
    let servers = servers.end()?;
    Ok(Report {
        name,
        elapsed,
        recorder,
        client: own,
        servers,
        hash_kv: None,
    })
}
