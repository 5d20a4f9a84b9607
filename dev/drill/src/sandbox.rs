//! Runs a plan in a child process with separate mount, network and PID namespaces. When that process exits, the
//! kernel removes its servers, mounts and addresses.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use varve_testkit::Process;

use crate::finding::Outcome;
use crate::plan::Plan;
use crate::programs::{Programs, run};
use crate::{compare, exec};

const JOB: &str = "job.json";
const OUTCOME: &str = "outcome.json";
const TIMEOUT: Duration = Duration::from_mins(10);

fn unshare() -> Command {
    let mut command = Command::new("unshare");
    if !rustix::process::geteuid().is_root() {
        command.arg("--map-root-user");
    }
    command.args(["--mount", "--net", "--pid", "--mount-proc", "--kill-child"]);
    command.env(
        "PATH",
        std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin",
    );
    command
}

pub(crate) fn check_prerequisites() -> Result<()> {
    let script = "ip link set lo up && mount -t tmpfs tmpfs /tmp && strace -o /dev/null true";
    run(unshare().args(["sh", "-c", script])).map(drop).context(
        "failed to create a sandbox; the drill needs root or user namespaces, and the programs unshare, mount, ip and strace",
    )
}

/// Writes the logs of the run to `dir`.
pub(crate) fn run_plan(plan: &Plan, programs: &Programs, dir: &Path) -> Result<Outcome> {
    fs::create_dir_all(dir)?;
    fs::write(dir.join(JOB), serde_json::to_vec(&(plan, programs))?)?;
    let job = File::open(dir.join(JOB))?;
    job.lock()?;
    let mut command = unshare();
    command
        .arg(std::env::current_exe()?)
        .arg("--worker")
        .arg(dir);
    let mut worker = Process::spawn(&mut command, dir.join("drill.log"))?;
    let (deadline, mut shown) = (Instant::now() + TIMEOUT + plan.soak_time(), 0);
    let status = loop {
        let result = worker.wait(Duration::from_secs(1));
        let progress = fs::read_to_string(dir.join(exec::PROGRESS)).unwrap_or_default();
        let end = progress.rfind('\n').map_or(0, |last| last + 1);
        print!("{}", progress.get(shown..end).unwrap_or_default());
        shown = end;
        match result {
            Err(error) if error.kind() == ErrorKind::TimedOut && Instant::now() < deadline => {}
            result => break result?,
        }
    };
    let output = worker.output();
    let last_line = output.lines().next_back().unwrap_or_default();
    ensure!(
        status.success(),
        "failed to run the plan in {}: {last_line}",
        dir.display()
    );
    Ok(serde_json::from_slice(&fs::read(dir.join(OUTCOME))?)?)
}

/// The child's side of [`run_plan`].
pub(crate) fn work(dir: &Path) -> Result<()> {
    ensure!(
        std::process::id() == 1,
        "--worker must run in a separate PID namespace"
    );
    // Otherwise a frozen member gets SIGHUP when the shell that started the drill exits.
    rustix::process::setsid()?;
    // The drill holds the lock for as long as it runs.
    let job = File::open(dir.join(JOB))?;
    #[expect(clippy::exit, reason = "the main thread is busy with the plan")]
    std::thread::spawn(move || {
        if job.lock().is_ok() {
            std::process::exit(2);
        }
    });
    let (plan, programs): (Plan, _) = serde_json::from_slice(&fs::read(dir.join(JOB))?)?;
    let outcome = match plan.settings.mixed {
        Some(mixed) => compare::run(&plan, mixed, &programs, dir)?,
        None => exec::run(&plan, &programs, dir)?,
    };
    Ok(fs::write(dir.join(OUTCOME), serde_json::to_vec(&outcome)?)?)
}
