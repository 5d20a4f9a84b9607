//! The guard: a second process that runs the command of `lock`, and stops it unless `varvectl` keeps extending its time.
//!
//! The command therefore ends with its lease even if `varvectl` is killed or frozen. The two exchange lines of JSON over a
//! socket, which is the guard's standard input: [`Deadlines`] in one direction, and one [`Report`] in the other.
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream as StdStream;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitCode, ExitStatus};
use std::time::{Duration, Instant, SystemTime};

use rustix::process::{Pid, Signal, WaitOptions};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

use super::descendants::Descendants;
use crate::ctl::child;
use crate::ctl::failure::io_words;

/// The program name with which `varvectl` runs as a guard.
pub(crate) const NAME: &str = "varve-lock-guard";

/// When to stop the command.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
struct Deadlines {
    /// Processes cannot share an `Instant`. The guard converts this on receipt, so a later change of the clock has no effect.
    kill_at: SystemTime,
    /// How long before that the command gets SIGTERM.
    grace: Duration,
}

/// How the command ended.
#[derive(Debug, Deserialize, Serialize)]
pub(super) enum Report {
    /// By itself, with this wait status.
    Exited(i32),
    /// The guard stopped it and all of its descendants.
    Stopped,
    Failed(String),
}

#[derive(Debug)]
struct Channel(Lines<BufReader<UnixStream>>);

impl Channel {
    fn new(socket: StdStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self(BufReader::new(UnixStream::from_std(socket)?).lines()))
    }

    /// The next `receive` shows whether the other process is gone.
    async fn send(&mut self, message: &impl Serialize) {
        if let Ok(line) = serde_json::to_string(message) {
            drop(self.0.get_mut().write_all((line + "\n").as_bytes()).await);
        }
    }

    /// Returns `None` once the other process is gone. This method is cancel safe.
    async fn receive<T: DeserializeOwned>(&mut self) -> Option<T> {
        serde_json::from_str(&self.0.next_line().await.ok()??).ok()
    }
}

/// `varvectl`'s handle on a guard.
#[derive(Debug)]
pub(super) struct Guard {
    process: Child,
    channel: Channel,
    descendants: Descendants,
}

impl Guard {
    /// The command starts at the first [`extend`](Self::extend).
    pub(super) fn start(
        program: &OsStr,
        args: &[OsString],
        variables: [(&str, &OsStr); 2],
    ) -> io::Result<Self> {
        let descendants = Descendants::track()?;
        let (own, theirs) = StdStream::pair()?;
        // This path stays valid when an upgrade replaces the file.
        let mut command = if cfg!(target_os = "linux") {
            Command::new("/proc/self/exe")
        } else {
            Command::new(std::env::current_exe()?)
        };
        command.arg0(NAME).arg(program).args(args).envs(variables);
        Ok(Self {
            process: command.stdin(OwnedFd::from(theirs)).spawn()?,
            channel: Channel::new(own)?,
            descendants,
        })
    }

    /// Lets the command run until `kill_at`, unless it has already got SIGTERM.
    pub(super) async fn extend(&mut self, kill_at: Instant, grace: Duration) {
        let kill_at = SystemTime::now() + kill_at.saturating_duration_since(Instant::now());
        self.channel.send(&Deadlines { kill_at, grace }).await;
    }

    /// Waits for the command's end. Returns `None` if the guard was killed. This method is cancel safe.
    pub(super) async fn report(&mut self) -> Option<Report> {
        self.channel.receive().await
    }

    /// Waits for a guard that has reported.
    pub(super) async fn finish(mut self) {
        drop(self.process.wait().await);
    }

    /// Kills the guard, the command and its descendants at once.
    pub(super) async fn kill(mut self) -> io::Result<()> {
        self.descendants.kill().await?;
        self.process.wait().await.map(drop)
    }
}

/// The guard's main function.
pub(crate) fn run(program: &OsStr, args: &[OsString]) -> ExitCode {
    let serve = async {
        let socket = io::stdin().as_fd().try_clone_to_owned()?;
        let mut channel = Channel::new(socket.into())?;
        let report = supervise(program, args, &mut channel).await;
        let failed = |error| Report::Failed(format!("failed to stop the command: {error}"));
        channel.send(&report.unwrap_or_else(failed)).await;
        io::Result::Ok(())
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    match runtime.and_then(|runtime| runtime.block_on(serve)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

async fn supervise(
    program: &OsStr,
    args: &[OsString],
    channel: &mut Channel,
) -> io::Result<Report> {
    let mut exits = signal(SignalKind::child())?;
    // A service manager signals every process, and the command must be able to finish under the lock.
    let _ignored = [
        signal(SignalKind::terminate())?,
        signal(SignalKind::interrupt())?,
    ];
    let descendants = Descendants::track()?;
    let local = |Deadlines { kill_at, grace }| {
        let left = kill_at
            .duration_since(SystemTime::now())
            .unwrap_or_default();
        (Instant::now() + left.saturating_sub(grace), left.min(grace))
    };
    let first = channel.receive().await.map(local);
    let Some((mut stop_at, mut grace)) = first.filter(|(at, _)| *at > Instant::now()) else {
        return Ok(Report::Stopped);
    };
    let command = match child::command(program, args).as_std_mut().spawn() {
        Ok(command) => Pid::from_child(&command),
        Err(error) => {
            let (program, why) = (program.display(), io_words(&error));
            return Ok(Report::Failed(format!("fork/exec {program}: {why}")));
        }
    };
    // The command stays in the caller's process group, with its terminal. Killing or suspending that group spares the guard.
    // This fails only in a group leader, which the guard is not.
    let _own_session = rustix::process::setsid();

    loop {
        tokio::select! {
            biased;
            _ = exits.recv() => if let Some(status) = reap(command).0 {
                // An interrupted script leaves its running step behind.
                if ExitStatus::from_raw(status).signal().is_some() {
                    stop(&descendants, command, Instant::now() + grace).await?;
                }
                return Ok(Report::Exited(status));
            },
            deadlines = channel.receive() => match deadlines {
                Some(deadlines) => (stop_at, grace) = local(deadlines),
                None => break,
            },
            () = tokio::time::sleep_until(stop_at.into()) => break,
        }
    }
    stop(&descendants, command, stop_at.min(Instant::now()) + grace).await?;
    Ok(Report::Stopped)
}

/// Sends SIGTERM to all descendants, and SIGKILL to those that remain at `kill_at`.
async fn stop(descendants: &Descendants, command: Pid, kill_at: Instant) -> io::Result<()> {
    let mut exits = signal(SignalKind::child())?;
    // Killing reports the same errors.
    drop(descendants.signal(Signal::TERM));
    let all_exited = async {
        while reap(command).1 {
            exits.recv().await;
        }
    };
    let _in_time = tokio::time::timeout_at(kill_at.into(), all_exited).await;
    loop {
        descendants.kill().await?;
        // A search can miss a process that forks and exits meanwhile, but this cannot.
        if !reap(command).1 {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Collects the children that have exited. Returns the wait status of `command` if it is among them, and whether any
/// child remains.
fn reap(command: Pid) -> (Option<i32>, bool) {
    let mut found = None;
    loop {
        match rustix::process::wait(WaitOptions::NOHANG) {
            Ok(Some((id, status))) if id == command => found = Some(status.as_raw()),
            Ok(Some(_)) => {}
            Ok(None) => return (found, true),
            Err(_) => return (found, false),
        }
    }
}
