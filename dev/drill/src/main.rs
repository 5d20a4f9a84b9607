//! The operator drill: random operator actions and faults against real server processes. See `README.md`.
#![forbid(unsafe_code)]
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool"
)]

mod advice;
mod api;
mod campaign;
mod clients;
mod compare;
mod disaster;
mod disaster_campaign;
mod disk;
mod exec;
mod files;
mod finding;
mod flags;
mod grpc;
mod judge;
mod loss;
mod member;
mod model;
mod network;
mod plan;
mod programs;
mod proxy;
mod record;
mod report;
mod requests;
mod sandbox;
mod shrink;
mod usage;

use std::collections::BTreeMap;
use std::fs;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;

use crate::campaign::{Campaign, Totals};
use crate::plan::{Plan, Tool, generate};
use crate::programs::{Programs, Server};
use crate::requests::Generator;

/// Runs random operator actions and faults against real server processes
#[derive(Debug, Parser)]
#[command(bin_name = "cargo xtask drill")]
struct Options {
    /// First seed
    #[arg(long, value_name = "N", required_unless_present_any = ["replay", "soak", "worker"])]
    seed: Option<u64>,
    /// Number of consecutive seeds (default: 1, or unlimited with --time-limit)
    #[arg(long, value_name = "COUNT")]
    seeds: Option<usize>,
    /// Run saved plans instead of seeds
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["seed", "seeds"])]
    replay: Vec<PathBuf>,
    /// Apply recoverable faults to one cluster for this long (180 to 43200), and check that its resource use is level
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(plan::soak::SECONDS), conflicts_with_all = ["replay", "time_limit"])]
    soak: Option<u32>,
    /// Instead of operator actions, send this many generated requests per seed to the server, to etcd and to a mixed
    /// cluster, and compare the results
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["replay", "soak", "no_etcd"])]
    requests: Option<NonZero<usize>>,
    /// Of the seeds, run only those that have planned maintenance instead of faults
    #[arg(long, conflicts_with_all = ["replay", "soak", "requests"])]
    maintenance: bool,
    /// Instead of operator actions, run three disasters per seed, each followed by a recovery, a restore or a forced start
    #[arg(long, conflicts_with_all = ["soak", "requests", "maintenance", "time_limit"])]
    disasters: bool,
    /// Number of plans to run concurrently
    #[arg(long, value_name = "N", default_value = "4")]
    jobs: NonZero<usize>,
    /// Start no further plan, and stop shortening plans and comparing races, after this time
    #[arg(long, value_name = "SECONDS")]
    time_limit: Option<u64>,
    /// Server to test, with varveutl or etcdutl in the same directory (default: this workspace's varve)
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    /// etcd 3.7, with etcdutl in the same directory. Generated requests can be compared with 3.4 to 3.7
    #[arg(long, value_name = "PATH", env = "VARVE_ETCD37")]
    etcd: Option<PathBuf>,
    /// etcdctl 3.4, for restores
    #[arg(long, value_name = "PATH", env = "VARVE_ETCDCTL34")]
    etcdctl34: Option<PathBuf>,
    /// Directory with etcdctl and etcdutl 3.5, for restores
    #[arg(long, value_name = "DIR", env = "VARVE_ETCD_DIR")]
    etcd35_dir: Option<PathBuf>,
    /// Run without etcd and its tools: skip swaps, and accept every listed case without a comparison
    #[arg(long)]
    no_etcd: bool,
    /// varve binary of the previous release
    #[arg(long, value_name = "PATH", env = "VARVE_PREVIOUS")]
    previous: Option<PathBuf>,
    /// Run without the previous release: skip upgrades
    #[arg(long)]
    no_previous: bool,
    /// Report failing plans without shortening them
    #[arg(long)]
    no_shrink: bool,
    /// Print the plans without running them
    #[arg(long)]
    print: bool,
    /// Directory for the logs and plans of failures
    #[arg(long, value_name = "DIR", default_value = "target/drill")]
    output: PathBuf,
    /// Also keep the logs of plans that pass
    #[arg(long)]
    keep_logs: bool,
    #[arg(long, hide = true)]
    worker: Option<PathBuf>,
}

fn main() -> ExitCode {
    run(&Options::parse()).unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::from(2)
    })
}

fn run(options: &Options) -> Result<ExitCode> {
    if let Some(dir) = &options.worker {
        return sandbox::work(dir).map(|()| ExitCode::SUCCESS);
    }
    if options.disasters {
        return run_disasters(options);
    }
    // An earlier replay's directory may hold the plan.
    let labels = (1..usize::MAX).map(|number| format!("replay-{number}"));
    let saved = labels
        .filter(|label| !options.output.join(label).exists())
        .zip(&options.replay)
        .map(|(label, path)| Ok((label, load(path, Plan::parse)?)));
    let count = options.seeds.unwrap_or(if options.time_limit.is_some() {
        usize::MAX
    } else {
        1
    });
    let seeds = options
        .seed
        .or(options.soak.map(|_| 0))
        .into_iter()
        .flat_map(|first| (first..=u64::MAX).take(count))
        .filter(|seed| !options.maintenance || !plan::has_faults(*seed));
    let requests = options.requests.map(Generator::new).transpose()?;
    let generated = seeds.map(|seed| match (options.soak, &requests) {
        (Some(seconds), _) => (format!("soak-{seed}"), plan::soak::plan(seed, seconds)),
        (_, Some(requests)) => (format!("requests-{seed}"), plan::comparison(seed, requests)),
        _ => (format!("seed-{seed}"), generate(seed)),
    });
    let saved = saved.collect::<Result<Vec<_>>>()?;
    let compares = |(_, plan): &(_, Plan)| plan.settings.mixed.is_some();
    let only_compares = requests.is_some()
        || options.seed.is_none() && options.soak.is_none() && saved.iter().all(compares);
    let plans = saved.into_iter().chain(generated);
    if options.print {
        plans.for_each(|(label, plan)| println!("{label}:\n{plan}\n"));
        return Ok(ExitCode::SUCCESS);
    }

    let campaign = Campaign {
        programs: find_programs(options, only_compares)?,
        output: std::path::absolute(&options.output)?,
        jobs: options.jobs.get(),
        time_limit: options.time_limit.map(Duration::from_secs),
        shrink: !options.no_shrink,
        is_replay: !options.replay.is_empty(),
        keep_logs: options.keep_logs,
        began: Instant::now(),
    };
    sandbox::check_prerequisites()?;
    conclude(campaign.run(plans))
}

fn run_disasters(options: &Options) -> Result<ExitCode> {
    let mut plans = Vec::new();
    for (number, path) in (1..).zip(&options.replay) {
        let plan = load(path, |bytes| Ok(serde_json::from_slice(bytes)?))?;
        plans.push((format!("disasters-replay-{number}"), plan));
    }
    let seeds = options.seed.into_iter().flat_map(|first| first..=u64::MAX);
    let seeds = seeds.take(options.seeds.unwrap_or(1));
    plans.extend(seeds.map(|seed| (format!("disasters-{seed}"), disaster::Plan::draw(seed))));
    if options.print {
        for (_, plan) in &plans {
            println!("{}", serde_json::to_string(plan)?);
        }
        return Ok(ExitCode::SUCCESS);
    }
    let (server, output) = (find_server(options)?, std::path::absolute(&options.output)?);
    sandbox::check_prerequisites()?;
    conclude(disaster_campaign::run_all(
        &plans,
        &server,
        &output,
        options.jobs.get(),
        options.keep_logs,
    ))
}

fn conclude(
    Totals {
        passed,
        failed,
        errors,
    }: Totals,
) -> Result<ExitCode> {
    println!("{passed} passed, {failed} failed, {errors} could not be run");
    ensure!(
        errors == 0 && passed + failed > 0,
        "the drill is incomplete"
    );
    Ok(ExitCode::from(u8::from(failed > 0)))
}

fn load<T>(path: &Path, parse: impl Fn(&[u8]) -> Result<T>) -> Result<T> {
    let read = || parse(&fs::read(path)?);
    read().with_context(|| format!("failed to read the plan {}", path.display()))
}

fn find_server(options: &Options) -> Result<Server> {
    let own = std::env::current_exe()?.with_file_name("varve");
    Server::find(options.server.as_ref().unwrap_or(&own))
}

fn find_programs(options: &Options, only_compares: bool) -> Result<Programs> {
    let optional = |path: &Option<PathBuf>, is_off: bool, flag: &str, variable: &str| {
        if options.soak.is_some() {
            return Ok(None);
        }
        if is_off {
            println!("Running with --no-{flag}, which skips some steps and checks.");
            return Ok(None);
        }
        let path = path.as_ref().with_context(|| {
            format!(
                "--{flag} and {variable} are not set; see dev/drill/README.md, or pass --no-{flag}"
            )
        })?;
        Server::find(path).map(Some)
    };
    let mut programs = Programs {
        server: find_server(options)?,
        etcd: optional(&options.etcd, options.no_etcd, "etcd", "VARVE_ETCD37")?,
        previous: None,
        tools: BTreeMap::new(),
        dump: std::env::current_exe()?.with_file_name("etcd-dump-db"),
    };
    if let Some(etcd) = &programs.etcd {
        ensure!(etcd.is_etcd, "--etcd {} is not etcd", etcd.path.display());
    }
    if only_compares {
        ensure!(
            programs.dump.is_file(),
            "{} does not exist",
            programs.dump.display()
        );
        return Ok(programs);
    }
    programs.previous = optional(
        &options.previous,
        options.no_previous,
        "previous",
        "VARVE_PREVIOUS",
    )?;
    let tools = &mut programs.tools;
    tools.insert(Tool::Own, programs.server.utl());
    if let Some(previous) = &programs.previous {
        tools.insert(Tool::Previous, previous.utl());
    }
    if let Some(etcd) = &programs.etcd {
        let (Some(etcdctl34), Some(dir)) = (&options.etcdctl34, &options.etcd35_dir) else {
            bail!("VARVE_ETCDCTL34 or VARVE_ETCD_DIR is not set; see dev/drill/README.md");
        };
        tools.extend([
            (Tool::Etcdctl34, etcdctl34.clone()),
            (Tool::Etcdctl35, dir.join("etcdctl")),
            (Tool::Etcdutl35, dir.join("etcdutl")),
            (Tool::Etcdutl37, etcd.utl()),
        ]);
    }
    for path in tools.values() {
        ensure!(path.is_file(), "{} does not exist", path.display());
    }
    if programs.server.is_etcd && programs.previous.is_some() {
        programs.previous = Some(programs.server.clone());
    }
    Ok(programs)
}
