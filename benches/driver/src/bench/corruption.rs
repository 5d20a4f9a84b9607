//! Recovery from random corruption.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result, bail, ensure};
use varve_testkit::{Signal, TIMEOUT};

use crate::api::KeyValues;
use crate::args::Args;
use crate::cluster::{Cluster, retry};
use crate::programs::Program;

pub(super) const HELP: &str =
    "Flips bits in one member's files, or truncates them, while it is stopped or running

Fails if a response is wrong, or if the cluster does not return to three voters with the right data.

  --backend ENGINE  btree or lsm [default: btree]
  --trials N        Number of corruptions [default: 100]
  --seed N          Seed of the random choices [default: 0]";

/// Picks a directory first, so that the WAL and the database are hit equally often.
fn corrupt(data: &str) -> Result<String> {
    let dir = format!("{data}/member/{}", ["wal", "snap"][fastrand::usize(..2)]);
    let find = Program::new("find").args([&dir, "-ignore_readdir_race"]);
    let found = find.with("-type f ! -name *.tmp").output()?;
    let mut paths: Vec<_> = found.lines().collect();
    paths.sort_unstable();
    fastrand::shuffle(&mut paths);
    for path in paths {
        // A running member may have deleted the file. The rest of a preallocated file is zeros.
        if let (Ok(file), Ok(bytes)) = (File::options().write(true).open(path), fs::read(path))
            && let Some(last) = bytes.iter().rposition(|&byte| byte != 0)
        {
            let (at, name) = (fastrand::usize(..=last), &path[dir.len() + 1..]);
            if fastrand::f64() < 0.3 {
                file.set_len(at as u64)?;
                return Ok(format!("truncated {name} at {at}"));
            }
            file.write_all_at(&[bytes[at] ^ (1 << fastrand::u8(..8))], at as u64)?;
            return Ok(format!("flipped a bit of {name} at {at}"));
        }
    }
    bail!("{dir} has no data")
}

/// Reads everything from each member until all respond. Restarts a member that crashes, as a supervisor would.
fn recover(cluster: &mut Cluster, expected: &KeyValues) -> Result<()> {
    let is_right = retry(|| {
        let status = cluster.members[0].process().try_wait()?;
        if status.is_some_and(|status| status.code().is_none()) {
            cluster.members[0].spawn()?;
        }
        for api in cluster.apis().into_iter().rev() {
            if api.read("key/")? != *expected {
                return Ok(false);
            }
        }
        cluster.check_voters().map(|()| true)
    });
    let log = cluster.members[0].process().log_tail();
    let is_right = is_right.with_context(|| format!("the cluster did not recover\n{log}"))?;
    ensure!(is_right, "a response is wrong\n{log}");
    Ok(())
}

pub(super) fn run(args: &Args) -> Result<()> {
    let server = args.varve()?.with("--auto-rejoin --snapshot-count=50");
    let server = server.args(["--backend", args.text("--backend")?]);
    let (mut cluster, mut expected) = (Cluster::running(args, &server, 3)?, KeyValues::new());
    fastrand::seed(args.get("--seed")?);
    for _ in 0..args.get::<u32>("--trials")? {
        for _ in 0..8 {
            let key = || format!("key/{}", fastrand::u32(..500)).into_bytes();
            let value = || super::random_bytes([20, 200, 5000][fastrand::usize(..3)]);
            let pairs = (0..8).map(|_| (key(), value())).collect();
            cluster.apis()[1].put(&pairs)?;
            expected.extend(pairs);
        }
        let (victim, is_running) = (cluster.members[0].process(), fastrand::bool());
        let log_start = victim.log().len();
        if !is_running {
            victim.signal([Signal::TERM, Signal::KILL][fastrand::usize(..2)])?;
            victim.wait(TIMEOUT)?;
        }
        let state = if is_running { "running" } else { "stopped" };
        print!("{state}: {}: ", corrupt(&cluster.members[0].data)?);
        if is_running {
            recover(&mut cluster, &expected)?;
            // Only a start reads the WAL.
            cluster.members[0].process().kill()?;
        }
        cluster.members[0].spawn()?;
        recover(&mut cluster, &expected)?;
        let log = &cluster.members[0].process().log()[log_start..];
        let mut repairs = ["rejoining", "rebuilt the database"].into_iter();
        let repair = repairs.find(|repair| log.contains(repair));
        println!("{}", repair.unwrap_or("no repair"));
    }
    println!("All trials passed.");
    Ok(())
}
