//! Flash wear and memory under the load of an idle one-node Kubernetes cluster.
//!
//! Varve zero-fills the next WAL segment while it writes the first half of the current one, which takes hours at this
//! load. A short sample would count the zeros twice or not at all. Samples are therefore taken in the second half of a
//! segment, and one byte of zeros is added for each byte of WAL. The first segment is never zero-filled, so it shows
//! the cost without zero-filling.

use std::fs::File;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rustix::fs::{major, minor};
use serde_json::json;

use crate::api::Api;
use crate::args::Args;
use crate::cluster::Cluster;
use crate::programs::Program;
use crate::stats::{Run, Table, figure};
use crate::usage::memory_mib;

pub(super) const HELP: &str =
    "Measures device writes and memory for a one-node Kubernetes cluster; needs root

  --seconds N  Length of each of the two samples, which end with a compaction [default: 300]";

const SEGMENT_BYTES: f64 = 64e6;
const LONG_INTERVAL: &str = "--backend-batch-interval=30s";
/// Longer than that interval, so that the setup has been committed.
const SETTLE_SECONDS: u64 = 40;
/// 13 writes per 10 s: five each for the leases of the scheduler and the controller manager, two for the API server's
/// and one for the kubelet's. The 13 small nodes add up to the status of one real node.
const LOAD: &str = "kubernetes --nodes 13 --node-size 800 --pods 30 --api-servers 1 --compaction-interval 0 \
                    --max-write-p99 1m --max-watch-lag-p99 1m --overload-timeout 1m";

/// Starts a member on a new ext4 file system. The mount and its loop device disappear with the process.
fn start(args: &Args, server: &Program) -> Result<Cluster> {
    let mut cluster = Cluster::new(args, server, 1)?;
    let (image, member) = (cluster.dir.join("image"), &mut cluster.members[0]);
    File::create(&image)?.set_len(2 << 30)?;
    std::fs::create_dir(&member.data)?;
    Program::new("mkfs.ext4")
        .with("-q -b 4096 -E lazy_itable_init=0,lazy_journal_init=0")
        .args([&image])
        .output()?;
    let script = r#"mount -o loop,noatime "$0" "$1" && shift && exec "$@""#;
    let mount = Program::new("unshare").args(["-m", "sh", "-c", script, &image, &member.data]);
    member.program = member.program.under(&mount);
    member.add_flags("--quota-backend-bytes=0");
    cluster.start()?;
    Ok(cluster)
}

/// Flushes the member's file system, and returns the bytes written to its block device.
fn device_bytes(cluster: &Cluster) -> Result<f64> {
    let member = &cluster.members[0];
    let data = std::fs::canonicalize(&member.data)?;
    let data = format!("/proc/{}/root{}", member.pid(), data.display());
    Program::new("sync").args(["-f", &data]).output()?;
    let device = rustix::fs::stat(data)?.st_dev;
    let stat = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
    let stat = std::fs::read_to_string(stat)?;
    let sectors = stat.split_whitespace().nth(6).context("no sector count")?;
    Ok(sectors.parse::<f64>()? * 512.0)
}

fn wal_bytes(api: Api) -> Result<f64> {
    api.metric("etcd_disk_wal_write_bytes_total")
}

fn compact(api: Api) -> Result<()> {
    let revision = api.status()?["header"]["revision"].take();
    let request = json!({"revision": revision, "physical": true});
    api.call("kv/compaction", request).map(drop)
}

/// Advances the WAL to `segments`, then returns the GB per day that the load writes to the device and to the WAL.
fn sample(cluster: &Cluster, bench: &Program, segments: f64, seconds: u64) -> Result<[f64; 2]> {
    let api = cluster.apis()[0];
    // Larger batches would cause no zero-filling.
    let put = bench.with("put --clients 32 --total 2000 --val-size 600");
    while wal_bytes(api)? < segments * SEGMENT_BYTES {
        cluster.client(&put, &[api]).output()?;
        compact(api)?;
    }
    let duration = format!("--duration {}s", SETTLE_SECONDS + seconds + 5);
    let load = cluster.client(&bench.with(LOAD).with(duration), &[api]);
    scope(|threads| {
        let load = threads.spawn(|| load.output());
        sleep(Duration::from_secs(SETTLE_SECONDS));
        let (before, start) = ([device_bytes(cluster)?, wal_bytes(api)?], Instant::now());
        sleep(Duration::from_secs(seconds));
        let compacted = compact(api);
        let after = [device_bytes(cluster)?, wal_bytes(api)?];
        let days = start.elapsed().as_secs_f64() / 86_400.0;
        load.join().expect("the load does not panic")?;
        compacted?;
        let is_same_segment = after[1] < segments.ceil() * SEGMENT_BYTES;
        ensure!(is_same_segment, "the WAL rotated; reduce --seconds");
        Ok([0, 1].map(|at| (after[at] - before[at]) / 1e9 / days))
    })
}

fn measure(args: &Args, bench: &Program, server: &Program, zero_fills: bool) -> Result<Run> {
    let seconds = args.get("--seconds")?;
    let mut cluster = start(args, server)?;
    // The objects that never change, such as RBAC rules.
    cluster.fill(bench, 500, 2000)?;
    let [unfilled, _] = sample(&cluster, bench, 0.6, seconds)?;
    let [device, wal] = sample(&cluster, bench, 1.6, seconds)?;
    let zeros = if zero_fills { wal } else { 0.0 };
    Ok(vec![
        ("Written (GB/day)", device + zeros),
        ("Of which zeros", zeros),
        ("Without zero-filling", unfilled),
        ("Resident (MiB)", memory_mib(cluster.pids()[0], "VmRSS")?),
    ])
}

pub(super) fn run(args: &Args) -> Result<()> {
    let (etcd, varve, bench) = (args.etcd(), args.varve()?, &args.bench()?);
    let cases = [
        (&etcd, "", false),
        (&etcd, LONG_INTERVAL, false),
        (&varve, "", true),
        (&varve, LONG_INTERVAL, true),
        (&varve, "--backend=lsm", true),
    ];
    // The members are mostly idle and have separate devices, so they run at the same time.
    scope(|threads| {
        let runs = cases.map(|(server, flags, zero_fills)| {
            let run = threads.spawn(move || measure(args, bench, &server.with(flags), zero_fills));
            (format!("{} {flags}", server.name), run)
        });
        let mut table = Table::default();
        for (label, run) in runs {
            let run = run.join().expect("a measurement does not panic")?;
            table.row(
                label.trim(),
                run.into_iter().map(|(name, value)| (name, figure(value))),
            );
        }
        Ok(())
    })
}
