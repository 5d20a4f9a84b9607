//! Runs a plan in a child process with separate mount, network and PID namespaces. When that process exits, the
//! kernel removes its servers, mounts and addresses.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use varve_testkit::Process;

use crate::finding::Outcome;
use crate::plan::Plan;
use crate::programs::{Programs, Server, run};
use crate::{compare, disaster, exec};

const JOB: &str = "job.json";
const OUTCOME: &str = "outcome.json";
const TIMEOUT: Duration = Duration::from_mins(10);

#[derive(Serialize, Deserialize)]
enum Job {
    Plan(Box<(Plan, Programs)>),
    Disasters(disaster::Plan, Server),
}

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
    let job = Job::Plan(Box::new((plan.clone(), programs.clone())));
    run_job(&job, TIMEOUT + plan.soak_time(), dir)
}

pub(crate) fn run_disasters(
    plan: &disaster::Plan,
    server: &Server,
    dir: &Path,
) -> Result<disaster::Outcome> {
    run_job(&Job::Disasters(plan.clone(), server.clone()), TIMEOUT, dir)
}

fn run_job<T: DeserializeOwned>(job: &Job, timeout: Duration, dir: &Path) -> Result<T> {
    fs::create_dir_all(dir)?;
    fs::write(dir.join(JOB), serde_json::to_vec(job)?)?;
    let job = File::open(dir.join(JOB))?;
    job.lock()?;
    let mut command = unshare();
    command
        .arg(std::env::current_exe()?)
        .arg("--worker")
        .arg(dir);
    let mut worker = Process::spawn(&mut command, dir.join("drill.log"))?;
    let (deadline, mut shown) = (Instant::now() + timeout, 0);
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

/// The child's side of [`run_job`].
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
    let outcome = match serde_json::from_slice(&fs::read(dir.join(JOB))?)? {
        Job::Plan(job) => {
            let (plan, programs) = &*job;
            serde_json::to_vec(&match plan.settings.mixed {
                Some(mixed) => compare::run(plan, mixed, programs, dir)?,
                None => exec::run(plan, programs, dir)?,
            })?
        }
        Job::Disasters(plan, server) => serde_json::to_vec(&disaster::run(&plan, &server, dir)?)?,
    };
    Ok(fs::write(dir.join(OUTCOME), outcome)?)
}
