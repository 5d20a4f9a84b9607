//! One member with many large pods: the Kubernetes load, and then the operations that copy all of its data.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use varve_testkit::{Process, TIMEOUT, is_healthy};

use crate::api::Api;
use crate::args::Args;
use crate::cgroup::Limit;
use crate::cluster::{Cluster, Member, WorkDir};
use crate::disk::{self, Disk};
use crate::programs::Program;
use crate::stats::{Run, Table, figure, max, number};
use crate::usage::sampling;

pub(super) const HELP: &str = "Loads one member with pods of 15 KB, and measures the load and each full copy

Stores run one at a time. During a join, a base and a restore, a client writes and renews a lease of 5 s. A failed request or
an expired lease fails the store. etcd has no archive.

  FLAG...            After `--`, flags for `varve-bench kubernetes`
  --engines NAME...  btree or lsm [default: btree,lsm]
  --pods N           Number of pods [default: 200000]
  --pod-versions N   Versions of each pod that are loaded [default: 1]
  --seconds N        Duration of the load [default: 60]
  --steps LIST       What follows the load: restart, join, archive or none [default: restart,join,archive]
  --memory-mib N     Memory limit for each member and for the restore, including the page cache; needs root
  --disk MODEL       local, or cloud (3,000 IOPS, 125 MB/s; needs root and libfuse3-dev) [default: local]
  --out DIR          Where the load's reports and the members' logs go [default: target/large]";

const POD_BYTES: u64 = 15_000;
/// For the WAL and the writes of the load.
const SLACK_BYTES: u64 = 12 << 30;
const MIB: f64 = 1024.0 * 1024.0;
const STEP_LIMIT: Duration = Duration::from_mins(30);
const LEASE_SECONDS: u32 = 5;
const PROBE_PAUSE_MILLIS: u64 = 20;

/// The disk and the memory of one process. Drop it after the process.
struct Host {
    data: String,
    limit: Option<(Limit, u64)>,
    disk: Option<Disk>,
}

impl Host {
    fn new(args: &Args, path: String, device: Option<&Program>) -> Result<Self> {
        let data = format!("{path}/data");
        // An `lsm` member holds a received snapshot and the database that it makes from it.
        let disk = device.map(|device| Disk::mount_large(device, path, needed_bytes(args, 2)?));
        let limit = args.has("--memory-mib").then(|| {
            let mib: u64 = args.get("--memory-mib")?;
            anyhow::Ok((Limit::new(mib << 20)?, mib))
        });
        Ok(Self {
            data,
            limit: limit.transpose()?,
            disk: disk.transpose()?,
        })
    }

    /// Completes the command line of a server or a restore.
    fn adopt(&self, program: &Program) -> Program {
        let program = program.args(["--data-dir", &self.data]);
        match &self.limit {
            Some((limit, mib)) => program.limited(limit, *mib),
            None => program,
        }
    }

    fn slow_down(&self) -> Result<()> {
        let mut disks = self.disk.iter();
        disks.try_for_each(|disk| disk.set_model(disk::CLOUD))
    }

    fn has_run_out_of_memory(&self) -> bool {
        self.limit.iter().any(|(limit, _)| limit.has_killed())
    }
}

/// An upper estimate of the disk space for `copies` of the data.
fn needed_bytes(args: &Args, copies: u64) -> Result<u64> {
    let versions = args.get::<u64>("--pods")? * args.get::<u64>("--pod-versions")?;
    Ok(copies * versions * POD_BYTES * 5 / 4 + SLACK_BYTES)
}

/// Returns the seconds until `is_done`, for which it waits longer than the launcher would.
fn time_until(member: &mut Member, is_done: impl Fn(Api) -> bool) -> Result<f64> {
    let (api, start) = (member.api, Instant::now());
    let process = member.process();
    let waited = process.wait_until(STEP_LIMIT, |_| is_done(api));
    waited.with_context(|| format!("failed to wait for a member\n{}", process.log_tail()))?;
    Ok(start.elapsed().as_secs_f64())
}

fn start(member: &mut Member) -> Result<f64> {
    member.spawn()?;
    time_until(member, |api| is_healthy(api.address()))
}

/// Runs `work` beside a client, and returns its result and the longest put in milliseconds.
fn beside_client(api: Api, work: impl FnOnce() -> Result<f64>) -> Result<(f64, f64)> {
    let lease = api.call("lease/grant", json!({"TTL": LEASE_SECONDS}))?["ID"].take();
    let probe = || {
        let start = Instant::now();
        api.put(&[(b"probe".into(), Vec::new())].into())?;
        let millis = start.elapsed().as_secs_f64() * 1e3;
        let renewed = api.call("lease/keepalive", json!({"ID": lease}))?;
        let is_alive = number(&renewed["result"]["TTL"]) > 0.0;
        ensure!(is_alive, "a lease expired while it was being renewed");
        Ok(millis)
    };
    let (result, puts) = sampling(PROBE_PAUSE_MILLIS, probe, work)?;
    Ok((result, max(puts.into_iter().collect::<Result<Vec<_>>>()?)))
}

/// Runs the Kubernetes load, and returns its report.
fn load(args: &Args, cluster: &Cluster) -> Result<Value> {
    let [pods, versions, seconds] = ["--pods", "--pod-versions", "--seconds"].map(|n| args.text(n));
    let bench = args
        .bench()?
        .with("kubernetes --keep-keys --nodes=2000 --pods-per-second=30")
        .with(format!("--pods={} --pod-size={POD_BYTES}", pods?))
        .with(format!("--pod-versions={}", versions?))
        .with(format!("--duration={}s", seconds?))
        .with(format!("--server-pid={}", cluster.members[0].pid()))
        .args(&args.operands);
    // varve-bench also prints a report when a limit is exceeded, so its exit status does not matter.
    let report = cluster.client(&bench, &cluster.apis()).piped()?.json()?;
    ensure!(report["violation"].is_null(), "{}", report["violation"]);
    Ok(report)
}

fn load_metrics(report: &Value) -> Run {
    let last = report["samples"].as_array().and_then(|all| all.last());
    let last_bytes = last.map_or(f64::NAN, |sample| number(&sample["db_bytes"]));
    let (server, millis) = (&report["server"], |micros| number(micros) / 1e3);
    vec![
        ("Loading (s)", number(&report["load_seconds"])),
        ("Write p99 (ms)", millis(&report["write_latency_us"]["p99"])),
        ("Longest (ms)", millis(&report["write_latency_us"]["max"])),
        ("Watch lag p99 (ms)", millis(&report["watch_lag_us"]["p99"])),
        ("Cores", number(&server["cores_busy"])),
        ("Heap (MiB)", number(&server["peak_heap_bytes"]) / MIB),
        (
            "Largest database (MiB)",
            number(&server["peak_db_bytes"]) / MIB,
        ),
        ("Final database (MiB)", last_bytes / MIB),
    ]
}

/// Adds a learner on `host`, waits until it has the data, and removes it again.
fn join(cluster: &mut Cluster, host: &Host) -> Result<Run> {
    let leader = cluster.apis()[0];
    let wanted = leader.revision()?;
    let id = cluster.add_learner_as(|program| host.adopt(program))?;
    let learner = &mut cluster.members[1];
    // The status needs the installed store, whereas a metric may be set while it is being read.
    let has_data = |api: Api| {
        let status = api.status_within(Duration::from_secs(1));
        status.is_ok_and(|status| number(&status["header"]["revision"]) >= wanted)
    };
    let (seconds, put) = beside_client(leader, || time_until(learner, has_data))?;
    // A learner can also catch up from the log, which is another measurement.
    let snapshots = learner.api.metric("etcd_network_snapshot_receive_success");
    ensure!(
        snapshots.is_ok_and(|count| count > 0.0),
        "the learner got no snapshot; raise --pods or --seconds"
    );
    leader.call("cluster/member/remove", json!({"ID": id}))?;
    cluster.members.truncate(1);
    fs::remove_dir_all(&host.data)?;
    Ok(vec![("Join (s)", seconds), ("Put in join (ms)", put)])
}

/// Restarts the member with an archive, waits for its base, and restores that on `host`.
fn archive(args: &Args, cluster: &mut Cluster, host: &Host) -> Result<Run> {
    let (dir, log) = (cluster.dir.join("archive"), cluster.dir.join("restore.log"));
    fs::create_dir(&dir)?;
    let (url, member) = (format!("file://{dir}"), &mut cluster.members[0]);
    // The archive can share the member's disk, and then pauses unless the quota fits there too.
    let size = member.api.metric("etcd_mvcc_db_total_size_in_bytes")?;
    let quota = size.mul_add(1.25, 1024.0 * MIB);
    member.process().stop(5 * TIMEOUT)?;
    member.program = member.program.args(["--archive", &url]);
    member.add_flags(format!("--quota-backend-bytes={quota:.0}"));
    start(member)?;
    let has_base = |api: Api| {
        let revision = api.metric("varve_archive_restorable_revision");
        revision.is_ok_and(|revision| revision > 0.0)
    };
    let api = member.api;
    let (base, base_put) = beside_client(api, || time_until(member, has_base))?;

    let restore = args.binary("varveutl", "")?;
    let restore = host.adopt(&restore.args(["restore", "--from", &url]));
    let (restore, restore_put) = beside_client(api, || {
        let start = Instant::now();
        let mut process = Process::spawn(&mut restore.command(), log)?;
        let status = process.wait(STEP_LIMIT)?;
        ensure!(status.success(), "failed to restore\n{}", process.log());
        Ok(start.elapsed().as_secs_f64())
    })?;
    Ok(vec![
        ("Base (s)", base),
        ("Put in base (ms)", base_put),
        ("Restore (s)", restore),
        ("Put in restore (ms)", restore_put),
    ])
}

/// Measures one store. The cells of the completed steps remain if a later one fails.
fn measure(
    args: &Args,
    server: &Program,
    [first, second]: [&Host; 2],
    cells: &mut Vec<(&'static str, String)>,
) -> Result<()> {
    let (out, steps) = (args.text("--out")?, args.list::<String>("--steps")?);
    let wants = |step: &str| steps.iter().any(|name| name == step);
    let format = |run: Run| run.into_iter().map(|(name, value)| (name, figure(value)));
    let mut cluster = Cluster::new(args, server, 1)?;
    cluster.enable_tls()?;
    let member = &mut cluster.members[0];
    member.program = first.adopt(&member.program);
    // The launcher puts the log beside this path.
    member.data = format!("{out}/{}", server.name);
    cluster.start()?;

    let report = load(args, &cluster)?;
    fs::write(format!("{out}/{}.json", server.name), report.to_string())?;
    let verdict = if report["held"] == true {
        "yes".to_owned()
    } else {
        format!("no: {}", report["reasons"])
    };
    cells.push(("Limits held", verdict));
    cells.extend(format(load_metrics(&report)));

    ensure!(report["ended_early"] == false, "the load ended early");
    ensure!(cluster.members[0].is_running(), "the member has exited");

    first.slow_down()?;
    second.slow_down()?;
    if wants("restart") {
        cluster.members[0].kill();
        let seconds = start(&mut cluster.members[0])?;
        cells.push(("Restart (s)", figure(seconds)));
    }
    if wants("join") {
        cells.extend(format(join(&mut cluster, second)?));
    }
    if wants("archive") && server.name != "etcd" {
        cells.extend(format(archive(args, &mut cluster, second)?));
    }
    Ok(())
}

fn validate(args: &Args, dir: &WorkDir) -> Result<()> {
    let mut copies = 1;
    for step in args.list::<String>("--steps")? {
        copies = copies.max(match step.as_str() {
            "none" | "restart" => 1,
            "join" => 2,
            "archive" => 3,
            other => bail!("unknown step {other} (see --help)"),
        });
    }
    let space = rustix::fs::statvfs(dir.join("."))?;
    let (free, needed) = (space.f_bavail * space.f_frsize, needed_bytes(args, copies)?);
    ensure!(
        free >= needed,
        "--dir has {} GiB free, but this run may need {}",
        free >> 30,
        needed >> 30
    );
    Ok(())
}

pub(super) fn run(args: &Args) -> Result<()> {
    let dir = WorkDir::new(args)?;
    validate(args, &dir)?;
    let device = match args.text("--disk")? {
        "local" => None,
        "cloud" => Some(disk::prepare(&dir)?),
        other => bail!("unknown disk {other} (see --help)"),
    };
    fs::create_dir_all(args.text("--out")?)?;
    let mut servers = args.etcd_and([]);
    if args.has("--memory-mib") {
        // Otherwise etcd keeps thousands of the loader's large transactions in its heap.
        for etcd in &mut servers {
            *etcd = etcd.with(super::SHORT_LOG);
        }
    }
    if args.has("--varve") || args.has("--bin") || servers.is_empty() {
        for engine in args.list::<String>("--engines")? {
            servers.push(args.varve()?.args(["--backend", &engine]).named(&engine));
        }
    }
    let (mut table, mut failures) = (Table::default(), 0);
    for server in &servers {
        let dir = WorkDir::new(args)?;
        let host = |name| Host::new(args, dir.join(name), device.as_ref());
        let (first, second) = (host("first")?, host("second")?);
        let mut cells = Vec::new();
        let result = measure(args, server, [&first, &second], &mut cells);
        if first.has_run_out_of_memory() || second.has_run_out_of_memory() {
            cells.push(("Failure", "out of memory".to_owned()));
            failures += 1;
        } else if let Err(error) = result {
            cells.push(("Failure", format!("{error:#}")));
            failures += 1;
        }
        table.row(&server.name, cells);
    }
    ensure!(failures == 0, "{failures} stores failed");
    Ok(())
}
