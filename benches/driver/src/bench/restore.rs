//! A restore from a slow object store.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use varve_testkit::{Process, TIMEOUT};

use crate::args::Args;
use crate::cluster::{Cluster, WorkDir};
use crate::programs::{Program, script};
use crate::stats::{Table, figure};
use crate::usage::peak_heap;

pub(super) const HELP: &str =
    "Restores an archive from an S3 mock that delays every request by 30 ms

The first run builds the archive, which takes about ten minutes. Later runs reuse it.

  --parallel N...  Numbers of parallel downloads [default: 32,1]
  --mib N          Size of the base snapshot [default: 1024]
  --segments N     Log segments; after 10,000, the member takes a new base [default: 9900]
  --dir DIR        Where the archive is kept [default: target/restore]";

fn build_archive(args: &Args, archive: &str) -> Result<()> {
    let mut cluster = Cluster::running(args, &args.varve()?, 1)?;
    cluster.fill(&args.bench()?, args.get::<u64>("--mib")? * 16, 65_000)?;
    let (partial, member) = (cluster.dir.join("archive"), &mut cluster.members[0]);
    fs::create_dir(&partial)?;
    member.process().stop(TIMEOUT)?;
    let url = format!("--archive=file://{partial}");
    member.program = member.program.args([&url, "--archive-lag=100ms"]);
    // The archive shares the member's disk, and pauses unless the quota fits there too.
    let quota = (2 * args.get::<u64>("--mib")? + 1024) << 20;
    member.add_flags(format!("--quota-backend-bytes={quota}"));
    cluster.start()?;
    let segments = Program::new("find").args([&partial, "-name", "log-*"]);
    while segments.output()?.lines().count() < args.get("--segments")? {
        for _ in 0..50 {
            cluster.apis()[0]
                .put(&[(super::random_bytes(16), super::random_bytes(1024))].into())?;
            std::thread::sleep(Duration::from_millis(30));
        }
    }
    cluster.members[0].process().stop(TIMEOUT)?;
    Ok(fs::rename(partial, archive)?)
}

pub(super) fn run(args: &Args) -> Result<()> {
    let (mib, segments) = (args.text("--mib")?, args.text("--segments")?);
    let archive = format!("{}/archive-{mib}-{segments}", args.text("--dir")?);
    if !fs::exists(&archive)? {
        build_archive(args, &archive)?;
    }
    let mut s3 = script("slow_s3").args([archive]).piped()?;
    let environment = Program::new("env")
        .with("-i AWS_ALLOW_HTTP=true AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test")
        .with(format!("AWS_ENDPOINT_URL={}", s3.line()?));
    let varveutl = args.binary("varveutl", "")?.under(&environment);
    let mut table = Table::default();
    for parallel in args.list::<u32>("--parallel")? {
        let (dir, start) = (WorkDir::new(args)?, Instant::now());
        let restore = varveutl
            .with(format!("restore --from=s3://bucket --parallel={parallel}"))
            .args(["--data-dir", &dir.join("data")]);
        let mut process = Process::spawn(&mut restore.command(), dir.join("log"))?;
        let (status, heap) = peak_heap(process.id(), || Ok(process.wait(Duration::MAX)?))?;
        ensure!(status.success(), "failed to restore\n{}", process.log());
        let seconds = figure(start.elapsed().as_secs_f64());
        let cells = [("Time (s)", seconds), ("Peak heap (MiB)", figure(heap))];
        table.row(&format!("{parallel} in parallel"), cells);
    }
    Ok(())
}
