//! `varvectl`: etcdctl's commands, flags, variables, exit codes and output, for clusters of etcd and of Varve.
//!
//! # Layout
//! `line` reads the command line; each command is a type of `clap` with a `run`, in the room of what it works on (`keys`,
//! `cluster`, `access`, `turns`, `care`); all answers go through `output`, which has one module per form. `context` hands flags and clients to
//! commands, `failure` is how they end.
//!
//! # Not here
//! The output matches etcdctl's, because scripts parse it. `docs/guide/src/differences.md` lists the exceptions.
mod access;
mod care;
mod child;
mod cluster;
mod commands;
mod context;
mod failure;
mod http;
mod keys;
mod line;
mod login;
mod output;
mod password;
mod turns;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _};

use crate::flags::{Invocation, Syntax};
use commands::Cli;
use context::Context;
use failure::{Exit, Failure};
use line::environment::{self, variable};
use line::parse::complaint;
use line::suggestion::{Line, connection_flags};
use output::{Form, tell};
use varve_settings::hints;

#[cfg(feature = "fuzzing")]
pub(crate) use keys::txn::fuzz as fuzz_txn;

/// Every command and flag.
pub(crate) fn command_line() -> clap::Command {
    Cli::command()
}

/// Runs a command line, whose first word is the program's name.
///
/// `lock` starts the current executable again to supervise its command, so call this from `main` with the process's arguments.
pub fn run(args: Vec<OsString>) -> ExitCode {
    if let [name, program, args @ ..] = &*args
        && name == turns::guard::NAME
    {
        return turns::guard::run(program, args);
    }
    let failure = match start(args) {
        Ok(code) => return code,
        Err(failure) => failure,
    };
    if let Some(message) = failure.message {
        // Nothing is left to report to when standard error is closed.
        drop(tell(format_args!("Error: {message}")));
    }
    ExitCode::from(failure.code)
}

fn start(args: Vec<OsString>) -> Result<ExitCode, Failure> {
    let ends_with_dashes = args.last().is_some_and(|last| last == "--");
    let command = line::help::with_layout(Cli::command());
    let args = args.into_iter().skip(1).collect();
    let mut invocation = Invocation::split(&command, Syntax::Etcdctl, args).map_err(complaint)?;
    let typed = invocation.flag_names();
    if !invocation.is_help() {
        environment::apply(&mut invocation)?;
    }
    let matches = invocation.matches().map_err(complaint)?;
    let Cli {
        global,
        command: asked,
    } = Cli::from_arg_matches(&matches).map_err(complaint)?;
    invocation.warn_of_unused(&typed);
    if global.debug {
        for arg in command.get_arguments().filter(|arg| arg.is_global_set()) {
            let values = matches.get_raw(arg.get_id().as_str()).into_iter().flatten();
            let values: Vec<_> = values.map(|value| value.to_string_lossy()).collect();
            let name = variable(arg.get_long().unwrap_or_default());
            let value = values.join(",");
            let value = match (arg.get_long(), value.split_once(':')) {
                (Some("password" | "auth-jwt-token"), _) if !value.is_empty() => {
                    "<redacted>".to_owned()
                }
                (Some("user"), Some((user, _))) => format!("{user}:<redacted>"),
                (Some("endpoints"), _) => varve_client::mask_credentials(&value),
                _ => value,
            };
            tell(format_args!("{name}={value}"))?;
        }
        let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::DEBUG);
        subscriber.with_writer(std::io::stderr).init();
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(Exit::Error, error))?;
    let mut global = global;
    global.clean_endpoints();
    runtime.block_on(global.discover())?;
    let context = Context {
        form: Form::from_flags(&global)?,
        global,
        bounds_long_work: invocation.is_set("command-timeout"),
    };
    let outcome = runtime.block_on(Box::pin(asked.run(&context, ends_with_dashes)));
    // A thread may still wait for standard input.
    runtime.shutdown_background();
    outcome
        .map(|()| ExitCode::SUCCESS)
        .map_err(|failure| suggest_doctor(failure, &invocation, &context))
}

/// After an outage, adds the `doctor` command for the same cluster. Only a terminal gets it, because scripts expect
/// etcdctl's errors.
fn suggest_doctor(mut failure: Failure, invocation: &Invocation<'_>, context: &Context) -> Failure {
    let is_outage = match invocation.command_names()[..] {
        ["doctor"] => false,
        // These commands print each endpoint's error themselves.
        ["defrag"] | ["endpoint", _] => {
            failure.code == Exit::Error as u8 && !invocation.is_set("data-dir")
        }
        _ => failure.is_outage(),
    };
    if is_outage && hints::are_shown() {
        let mut line = Line("varvectl doctor".to_owned());
        connection_flags(&mut line, &context.global);
        let hint = format!("To find the cause, run: {}", line.0);
        match &mut failure.message {
            Some(message) => message.extend(["\n", &hint]),
            None => drop(tell(hint)),
        }
    }
    failure
}
