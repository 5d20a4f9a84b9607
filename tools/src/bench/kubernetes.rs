//! `varve-bench kubernetes`: the requests that the API servers of a Kubernetes cluster send to their store.
//!
//! `trial` runs one node count. In it, `writes` sends the open-loop mix, `cache` follows and checks the watches, and
//! `control` compacts. `benches/README.md` compares the requests with those of a real API server.

mod cache;
mod checker;
mod control;
mod list;
mod monitor;
mod objects;
mod prepare;
mod problem;
mod report;
mod schedule;
mod search;
mod state;
mod table;
mod trial;
mod watch;
mod writes;

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use serde_json::json;
use tokio::runtime::{Builder, Runtime};
use varve_client::{Client, Config};

use super::args::{Global, KubernetesArgs, Output};
use super::connect;
use super::keys::Random;
use super::server_stats::Servers;
use objects::Objects;
use report::Report;
use search::Search;
use state::{LONG_TIMEOUT, Setup};

/// Limits the generator's tables, which need 16 bytes per object and API server.
const MAX_OBJECTS: usize = 20_000_000;
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
const WRITE_FAILED: &str = "failed to write the report";

/// Runs one trial or a search. Returns whether the limits held, and fails if the store returned a wrong result.
pub(super) fn run(
    runtime: &Runtime,
    global: &Global,
    args: &KubernetesArgs,
    out: &mut impl Write,
) -> anyhow::Result<bool> {
    validate(global, args)?;
    let background = Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("lists")
        .enable_all()
        .build()
        .context("failed to start the runtime")?;
    let setup = Arc::new(Setup {
        args: args.clone(),
        objects: Objects::new(args, &mut Random::new(global.seed)),
        config: Config {
            // Zero selects the client's default, so that an unresponsive server cannot block a trial.
            dial_timeout: global.dial_timeout,
            keepalive_time: Some(KEEPALIVE_INTERVAL),
            ..connect::config(&global.endpoints, global)
        },
        background: background.handle().clone(),
    });
    runtime.block_on(Box::pin(async {
        let admin = trial::connect(&setup).await?.with_timeout(LONG_TIMEOUT);
        if args.compacts() && !args.allow_compaction {
            prepare::ensure_dedicated(&admin, &args.prefix).await?;
        }
        let session = Session {
            setup: &setup,
            global,
            admin,
        };
        let held = if args.search {
            session.search(out).await?
        } else {
            session.single(out).await?
        };
        if !args.keep_keys {
            session.clean().await?;
        }
        Ok(held)
    }))
}

fn validate(global: &Global, args: &KubernetesArgs) -> anyhow::Result<()> {
    ensure!(
        global.conns == 1 && global.clients == 1 && !global.precise,
        "--conns, --clients and --precise do not apply to the kubernetes command"
    );
    ensure!(args.prefix.ends_with('/'), "--prefix must end with a slash");
    ensure!(
        args.relist_at.is_none_or(|time| time < args.duration),
        "--relist-at must be less than --duration"
    );
    ensure!(
        args.warm_up < args.duration,
        "--warm-up must be less than --duration"
    );
    let largest = if args.search {
        args.max_nodes
    } else {
        args.nodes
    };
    ensure!(args.nodes <= largest, "--nodes must not exceed --max-nodes");
    ensure!(
        largest.max(args.total_pods()) <= MAX_OBJECTS,
        "a run is limited to {MAX_OBJECTS} nodes and as many pods, including those of --pods-per-second"
    );
    Servers::begin(&global.server_pid).map(drop)
}

struct Session<'a> {
    setup: &'a Arc<Setup>,
    global: &'a Global,
    admin: Client,
}

impl Session<'_> {
    async fn clean(&self) -> anyhow::Result<()> {
        let compact = self.setup.args.compacts();
        Box::pin(prepare::clean(&self.admin, &self.setup.objects, compact)).await
    }

    async fn trial(&self, nodes: usize) -> anyhow::Result<Report> {
        self.clean().await?;
        Box::pin(trial::run(self.setup, self.global, &self.admin, nodes)).await
    }

    async fn single(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        let report = self.trial(self.setup.args.nodes).await?;
        let written = match self.global.output {
            Output::Text => report.write_text(self.global.sample, out),
            Output::Json => writeln!(out, "{}", json!(report)),
        };
        written.and_then(|()| out.flush()).context(WRITE_FAILED)?;
        ensure_correct(&report)?;
        Ok(report.held)
    }

    /// Reports the completed trials even if a later one fails.
    async fn search(&self, out: &mut impl Write) -> anyhow::Result<bool> {
        let args = &self.setup.args;
        let mut search = Search::new(args.nodes, args.max_nodes, args.precision.into());
        let (mut trials, mut outcome) = (Vec::new(), Ok(()));
        while let Some(nodes) = search.next_trial().filter(|_| outcome.is_ok()) {
            match self.trial(nodes).await {
                Ok(report) => {
                    let written = match self.global.output {
                        Output::Text => writeln!(out, "{}", report.summary()),
                        Output::Json => writeln!(io::stderr(), "{}", report.summary()),
                    };
                    written.context(WRITE_FAILED)?;
                    search.record(nodes, report.held);
                    outcome = ensure_correct(&report);
                    trials.push(report);
                }
                Err(error) if trials.is_empty() => return Err(error),
                Err(error) => outcome = Err(error.context(format!("failed to try {nodes} nodes"))),
            }
        }
        let written = self.write_search(&search, &trials, outcome.is_ok(), out);
        written.context(WRITE_FAILED)?;
        outcome.map(|()| search.largest_held().is_some())
    }

    fn write_search(
        &self,
        search: &Search,
        trials: &[Report],
        is_complete: bool,
        out: &mut impl Write,
    ) -> io::Result<()> {
        if self.global.output == Output::Json {
            let result = json!({
                "benchmark": "kubernetes-search",
                "complete": is_complete,
                "largest_held": search.largest_held(),
                "smallest_failed": search.smallest_failed(),
                "trials": trials,
            });
            writeln!(out, "{result}")?;
            return out.flush();
        }
        if let Some(trial) = trials.first() {
            trial.write_conditions(out)?;
        }
        let count = |nodes: Option<usize>| nodes.map_or("none".to_owned(), |n| n.to_string());
        writeln!(
            out,
            "Largest node count that held: {}",
            count(search.largest_held())
        )?;
        writeln!(
            out,
            "Smallest node count that failed: {}",
            count(search.smallest_failed())
        )?;
        out.flush()
    }
}

/// After a violation, the keys stay in the store for inspection.
fn ensure_correct(report: &Report) -> anyhow::Result<()> {
    match &report.violation {
        Some(violation) => bail!("the store returned a wrong result: {violation}"),
        None => Ok(()),
    }
}
