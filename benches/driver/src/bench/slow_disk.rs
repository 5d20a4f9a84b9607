//! The Kubernetes load on three members, each with a modelled disk.

use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::args::Args;
use crate::cgroup::Limit;
use crate::cluster::{Cluster, Member, WorkDir};
use crate::disk::{self, Disk, Model};
use crate::programs::Program;
use crate::stats::{Table, figure, number};

pub(super) const HELP: &str = "Compares both engines with etcd on a modelled disk; needs root and libfuse3-dev

Each row loads a new cluster without limits, and then runs `varve-bench kubernetes` on the model. A cell has the p99 of the
writes and of the watch lag in milliseconds, and the number of failed requests. The disks are stored in up to 5 GiB of memory.

  --disk MODEL     cloud (3,000 IOPS, 125 MB/s) or card (500 write IOPS, 10 MB/s) [default: cloud]
  --nodes N        Number of nodes [default: 2000]
  --pods N         Number of pods of 4 KB, except in the last row [default: 25000]
  --memory-mib N   Memory limit per member in the last row, which has twice as much data [default: 256]
  --seconds N      Duration of a row [default: 20]
  --only TEXT...   Run only the rows whose names contain one of these";

const MEMBERS: usize = 3;
const SETTLE: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, PartialEq)]
enum Case {
    Steady,
    Relist,
    ColdRestart,
    Compaction,
    Snapshot,
    LowMemory,
}

const CASES: &[(&str, Case)] = &[
    ("Steady", Case::Steady),
    ("An API server relists", Case::Relist),
    ("After a restart with a cold cache", Case::ColdRestart),
    ("Compactions", Case::Compaction),
    ("A learner gets a snapshot", Case::Snapshot),
    ("Data of twice the memory limit", Case::LowMemory),
];

fn data_dir(disk: &Disk) -> String {
    format!("--data-dir={}/data", disk.path)
}

fn trial(
    args: &Args,
    server: &Program,
    case: Case,
    device: &Program,
    model: Model,
) -> Result<Value> {
    let (nodes, seconds) = (args.get::<u32>("--nodes")?, args.get::<u64>("--seconds")?);
    let (mut pods, mut server, mut limit) = (
        args.get::<u32>("--pods")?,
        server.with("--log-level=error"),
        None,
    );
    if case == Case::LowMemory {
        let mib: u32 = args.get("--memory-mib")?;
        pods = 2 * mib * 256;
        let group = limit.insert(Limit::new((u64::from(mib) << 20) * MEMBERS as u64)?);
        server = server.limited(group, mib.into());
    }
    if matches!(case, Case::Snapshot | Case::LowMemory) {
        server = server.with(super::SHORT_LOG);
    }
    let dir = WorkDir::new(args)?;
    let disks = (0..MEMBERS + usize::from(case == Case::Snapshot))
        .map(|n| Disk::mount(device, dir.join(&n.to_string())));
    let disks = disks.collect::<Result<Vec<_>>>()?;
    let mut cluster = Cluster::new(args, &server, MEMBERS)?;
    for (member, disk) in cluster.members.iter_mut().zip(&disks) {
        member.program = member.program.args([data_dir(disk)]);
    }
    cluster.start()?;

    let quarter = seconds.div_ceil(4);
    let load = args
        .bench()?
        .with("kubernetes --keep-keys --pods-per-second=10 --page-size=500 --overload-timeout=1m")
        .with(format!(
            "--nodes={nodes} --pods={pods} --duration={seconds}s --settle={SETTLE:?}"
        ))
        .args((case == Case::Relist).then(|| format!("--relist-at={quarter}s")))
        .args((case == Case::Compaction).then(|| format!("--compaction-interval={quarter}s")));
    let mut load = cluster.client(&load, &cluster.apis()).piped()?;
    let (leader, objects) = (cluster.leader()?, f64::from(2 * nodes + pods));
    while cluster.apis()[leader].metric("etcd_debugging_mvcc_keys_total")? < objects {
        ensure!(
            load.child.try_wait()?.is_none(),
            "failed to load the objects"
        );
        sleep(Duration::from_millis(200));
    }
    sleep(SETTLE / 2);
    disks.iter().try_for_each(|disk| disk.set_model(model))?;
    if case == Case::ColdRestart {
        // The trial begins as soon as the members serve.
        let generator = Pid::from_child(&load.child);
        kill_process(generator, Signal::STOP)?;
        cluster.members.iter_mut().for_each(Member::kill);
        disks.iter().try_for_each(Disk::evict)?;
        cluster.start()?;
        kill_process(generator, Signal::CONT)?;
    } else if case == Case::Snapshot {
        sleep(SETTLE / 2 + Duration::from_secs(quarter));
        cluster.add_learner_as(|learner| learner.args(disks.last().map(data_dir)))?;
    }
    let report = load.json()?;
    ensure!(
        !limit.as_ref().is_some_and(Limit::has_killed),
        "a member ran out of memory"
    );
    ensure!(report["violation"].is_null(), "{}", report["violation"]);
    ensure!(report["ended_early"] == false, "{}", report["reasons"]);
    cluster.catch_up()?;
    Ok(report)
}

fn cell(report: &Value) -> String {
    let [write, lag] =
        ["write_latency_us", "watch_lag_us"].map(|name| figure(number(&report[name]["p99"]) / 1e3));
    format!("{write} / {lag} / {}", report["errors"])
}

pub(super) fn run(args: &Args) -> Result<()> {
    let model = match args.text("--disk")? {
        "cloud" => disk::CLOUD,
        "card" => disk::CARD,
        other => bail!("unknown disk {other} (see --help)"),
    };
    let (dir, varve) = (WorkDir::new(args)?, args.varve()?);
    let device = disk::prepare(&dir)?;
    let servers = args
        .etcd_and(["btree", "lsm"].map(|engine| varve.args(["--backend", engine]).named(engine)));
    let (mut table, mut failures) = (Table::default(), 0);
    for (name, case) in args.select(CASES)? {
        let cells = servers.iter().map(|server| {
            let report = trial(args, server, *case, &device, model);
            failures += usize::from(report.is_err());
            (
                &*server.name,
                report.map_or_else(|error| format!("failed: {error:#}"), |report| cell(&report)),
            )
        });
        table.row(name, cells);
    }
    ensure!(failures == 0, "{failures} trials failed");
    Ok(())
}
