//! `lock`: holds a lock until a signal, or while a command runs.
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::pin::pin;

use clap::Args;
use varve_client::{LockGuard, Mutex, Session};

use super::{SESSION_TTL, close, interrupted, release};
use crate::ctl::child;
use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure, io_words};
use crate::ctl::output::Answer;
use crate::flags::values;

/// Holds a lock until interrupted or until a command exits.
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
            Some((program, args)) => work(program, args, &lock).await,
            None => tokio::select! {
                signal = signal => signal.map_err(Failure::from),
                () = session.ended() => Err(Failure::new(Exit::Error, "session expired")),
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

async fn work(program: &OsStr, args: &[OsString], lock: &LockGuard) -> Result<(), Failure> {
    let mut command = child::command(program, args);
    command
        .env("ETCD_LOCK_KEY", OsStr::from_bytes(lock.key()))
        .env("ETCD_LOCK_REV", lock.header().revision.to_string());
    let mut child = command.spawn().map_err(|error| {
        let (program, why) = (program.display(), io_words(&error));
        Failure::new(Exit::Error, format_args!("fork/exec {program}: {why}"))
    })?;
    let status = child.wait().await?;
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
