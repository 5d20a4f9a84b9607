//! `lock`: holds a lock until a signal, or while a command runs.
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::process::ExitStatusExt as _;
use std::pin::pin;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use clap::Args;
use varve_client::{LockGuard, Mutex, Session};

use super::guard::{Guard, Report};
use super::{SESSION_TTL, close, interrupted, release};
use crate::ctl::child;
use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::Answer;
use crate::flags::values;

/// Holds a lock until interrupted or until a command exits.
///
/// The command and its child processes are stopped before the lock's lease can expire, and killed if the lock is revoked.
#[derive(Debug, Args)]
pub(crate) struct Lock {
    /// Lock name, then an optional command to run while holding the lock. Put `--` before a command that has flags.
    #[arg(value_names = ["NAME", "COMMAND"], required = true, num_args = 1.., trailing_var_arg = true)]
    args: Vec<OsString>,
    /// Session TTL in seconds. The lock expires after this time if the process dies.
    #[arg(long, default_value = "10", value_parser = values::int)]
    ttl: i64,
}

impl Lock {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let Some((name, command)) = self.args.split_first() else {
            return Err(Failure::arguments(
                "lock takes a lock name argument and an optional command to execute",
            ));
        };
        let client = context.patient_client()?;
        context
            .connect_or_wait(&client, &context.global.user)
            .await?;
        let ttl = if self.ttl > 0 { self.ttl } else { SESSION_TTL };
        let session = checked(&client, Session::new(&client, ttl).await)?;
        let mutex = Mutex::new(&session, name.clone().into_vec());
        // One listener for the whole command, so that no signal is missed between its steps.
        let mut signal = pin!(interrupted());
        let lock = tokio::select! {
            biased;
            signal = &mut signal => {
                signal?;
                // The next waiter need not wait for the lease.
                close(&session).await;
                return Err(Failure::new(Exit::Error, "context canceled"));
            }
            lock = mutex.lock() => lock?,
        };
        let outcome = match command.split_first() {
            // Signals are ignored: the terminal also sends them to the command, which needs the lock until it exits.
            Some((program, args)) => work(program, args, &lock, ttl).await,
            None => tokio::select! {
                signal = signal => signal.map_err(Failure::from),
                () = lock.lost() => Err(Failure::new(Exit::Error, "session expired")),
                Err(failure) = show(context, &lock) => Err(failure),
            },
        };
        let unlocked = release(&session, lock.unlock()).await;
        close(&session).await;
        outcome?;
        Ok(unlocked?)
    }
}

/// Prints the lock's key.
async fn show(context: &Context, lock: &LockGuard) -> Result<(), Failure> {
    let key = lock.session().client().get(lock.key().clone()).await?;
    if key.kvs.is_empty() {
        return Err(Failure::new(Exit::Error, "lock lost on init"));
    }
    context.print(&Answer::Get(key))
}

/// Runs the command for as long as the lock is certain to be held.
async fn work(
    program: &OsStr,
    args: &[OsString],
    lock: &LockGuard,
    ttl: i64,
) -> Result<(), Failure> {
    let failed = |text: String| Failure::new(Exit::Error, text);
    // The command gets SIGTERM with a quarter of the TTL left, and SIGKILL with a tenth.
    let ttl = Duration::from_secs(ttl.unsigned_abs());
    let (margin, grace) = (ttl / 10, ttl * 3 / 20);
    let session = lock.session();
    let mut expiry = session.renewed_beyond(Instant::now() + ttl / 3).await?;
    let revision = OsString::from(lock.header().revision.to_string());
    let variables = [
        ("ETCD_LOCK_KEY", OsStr::from_bytes(lock.key())),
        ("ETCD_LOCK_REV", &*revision),
    ];
    let mut guard = Guard::start(program, args, variables)
        .map_err(|error| failed(format!("failed to supervise the command: {error}")))?;
    let mut lost = pin!(lock.lost());
    let report = loop {
        guard
            .extend(expiry.checked_sub(margin).unwrap_or(expiry), grace)
            .await;
        tokio::select! {
            biased;
            report = guard.report() => break report.ok_or("its supervisor was killed"),
            () = &mut lost => break Err("the lock was lost"),
            Ok(later) = session.renewed_beyond(expiry) => expiry = later,
        }
    };
    let report = match report {
        Ok(report) => report,
        Err(cause) => {
            return Err(failed(match guard.kill().await {
                Ok(()) => format!("killed the command, because {cause}"),
                Err(error) => format!("failed to kill the command after {cause}: {error}"),
            }));
        }
    };
    guard.finish().await;
    match report {
        Report::Exited(status) => outcome(ExitStatus::from_raw(status)),
        Report::Stopped => Err(Failure::new(
            Exit::Error,
            "stopped the command, because the lock's lease could not be renewed in time",
        )),
        Report::Failed(text) => Err(failed(text)),
    }
}

fn outcome(status: ExitStatus) -> Result<(), Failure> {
    if status.success() {
        return Ok(());
    }
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    Err(Failure {
        // etcdctl exits with -1 if a signal killed the command.
        code: code.unwrap_or(u8::MAX),
        message: Some(child::describe(status)),
        status: None,
    })
}
