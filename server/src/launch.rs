//! Programs beside the server that share its binary: `varve gateway`, `varve grpc-proxy`.
//!
//! What they have in common: how a command line is read, logging, and the end by a signal.
mod certificate;
mod cobra;
pub(crate) mod descriptors;

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::process::ExitCode;

use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};
use varve_settings::hints::{self, unused};
use varve_telemetry::logging::{FATAL, LogFormat, LogGuard};

use crate::config::{Config, Environment, Parsed, mask_message};
use crate::observe::logging;
pub(crate) use certificate::common_name;
pub(crate) use cobra::list_item;

/// Reads a command line. `Err`: what to end with, after help or a refusal was printed.
pub(crate) fn read<A: Parser>(name: &str, args: &[OsString]) -> Result<A, ExitCode> {
    let (args, ignored) = cobra::normalize(&A::command(), args);
    for arg in ignored {
        let arg = mask_message(&arg.to_string_lossy());
        drop(writeln!(
            io::stderr(),
            "warning: ignoring argument '{arg}'; to set a boolean flag, use --flag=value"
        ));
    }
    let whole = std::iter::once(OsString::from(name)).chain(args.clone());
    let parsed = A::try_parse_from(whole).inspect(|_| {
        let words = args.iter().filter_map(|arg| arg.to_str());
        let typed: Vec<_> = words.filter_map(unused::flag_name).collect();
        let command: Vec<_> = name.split(' ').chain(["start"]).collect();
        unused::warn(&command, &typed, |flag| typed.contains(&flag));
    });
    parsed.map_err(|error| {
        if error.use_stderr() {
            // etcd's commands end with 1 where its server ends with 2.
            return fail(mask_message(&error.to_string()).trim_end());
        }
        // Without an output there is nobody to tell; the exit status remains.
        drop(error.print());
        ExitCode::SUCCESS
    })
}

/// Starts logging to standard error, as the server does.
pub(crate) fn log(debug: bool) -> Result<LogGuard, ExitCode> {
    let level = if debug { "debug" } else { "info" };
    let args = [format!("--log-level={level}")];
    let parsed = Config::parse(&args, &Environment::default());
    let started = match parsed {
        Ok(Parsed::Run(mut run)) => {
            if !debug && hints::are_shown() {
                run.config.log_format = LogFormat::Plain;
            }
            logging::init(&run.config)
        }
        Ok(Parsed::Print(_)) => Err(io::ErrorKind::InvalidInput.into()),
        Err(error) => Err(io::Error::other(error)),
    };
    started.map_err(|error| fail(&format!("failed to set up logging: {error}")))
}

/// Prints why a command cannot go on.
pub(crate) fn fail(why: &str) -> ExitCode {
    drop(writeln!(io::stderr(), "{why}"));
    ExitCode::FAILURE
}

/// Runs a command until it fails or a signal asks it to end.
pub(crate) fn run(command: impl Future<Output = Result<(), String>>) -> ExitCode {
    descriptors::raise_limit();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => return fail(&format!("failed to start the async runtime: {error}")),
    };
    let outcome = runtime.block_on(async {
        tokio::select! {
            outcome = command => outcome,
            asked = stopped() => asked.map_err(|e| format!("failed to install signal handlers: {e}")),
        }
    });
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            tracing::error!(target: FATAL, error = why, "command exited with an error");
            ExitCode::FAILURE
        }
    }
}

/// Waits until a signal asks the process to end.
pub(crate) async fn stopped() -> io::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let name = tokio::select! {
        _ = interrupt.recv() => "interrupt",
        _ = terminate.recv() => "terminated",
    };
    tracing::info!(signal = name, "stopping");
    Ok(())
}

/// Tells the service manager that clients are served.
pub(crate) fn ready() {
    let socket = std::env::var_os("NOTIFY_SOCKET");
    if let Err(error) = crate::notify::notify(socket.as_deref(), "READY=1") {
        tracing::warn!(%error, "failed to notify the service manager");
    }
}
