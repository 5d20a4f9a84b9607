//! Subcommands: `varve preflight`, `varve recover`, `varve convert`, `varve health`, `varve gateway`, `varve grpc-proxy` and `varve help`.
//!
//! The first argument selects the subcommand. Without one, the binary starts a member, so etcd command lines work unchanged.
use std::ffi::OsString;
use std::io::{IsTerminal as _, Write};
use std::process::ExitCode;

mod convert;
mod gateway;
mod grpc_proxy;
mod health;
mod help;
mod preflight;
mod recover;
mod unit;

use clap::CommandFactory as _;
use varve_settings::hints::runs_as_etcd;

use crate::config::Config;

/// Exit status for a command line that cannot be read.
const MISUSE: u8 = 2;

/// Runs the subcommand in `args`, which excludes the program name. Returns `None` if there is no subcommand.
pub fn run(args: &[OsString]) -> Option<ExitCode> {
    let (name, args) = args.split_first()?;
    let command: fn(&[OsString]) -> ExitCode = match name.to_str()? {
        "convert" => convert::run,
        "gateway" => gateway::run,
        "grpc-proxy" => grpc_proxy::run,
        "health" => health::run,
        "help" => print_help,
        // In a pipe, `-h` lists every flag, as etcd's does.
        "-h" if std::io::stdout().is_terminal() && !runs_as_etcd() => {
            |_: &[OsString]| print_help(&[])
        }
        "preflight" => preflight::run,
        "recover" => recover::run,
        _ => return None,
    };
    Some(command(args))
}

/// Prints the help of the command in `args`, or else the summary.
fn print_help(args: &[OsString]) -> ExitCode {
    let is_name = |arg: &&OsString| !arg.as_encoded_bytes().starts_with(b"-");
    let mut args: Vec<_> = args.iter().take_while(is_name).cloned().collect();
    args.push("--help".into());
    run(&args).unwrap_or_else(|| {
        tell(&mut std::io::stdout(), help::SUMMARY);
        ExitCode::SUCCESS
    })
}

/// Returns the full command-line definition, for generating man pages, shell completions and the flag reference.
pub fn command_line() -> clap::Command {
    Config::command_line().subcommands([
        preflight::Args::command().name("preflight"),
        recover::Args::command().name("recover"),
        convert::Args::command().name("convert"),
        health::Args::command().name("health"),
        gateway::command_line().name("gateway"),
        grpc_proxy::command_line().name("grpc-proxy"),
    ])
}

/// Prints a line. Where nobody reads it there is nobody to tell; the exit status remains.
fn tell(out: &mut dyn Write, line: &str) {
    drop(writeln!(out, "{line}"));
}

/// Reads a command's arguments. `Err`: there is nothing left to do, help was printed or something is wrong.
fn parse<T: clap::Parser>(name: &'static str, args: &[OsString]) -> Result<T, ExitCode> {
    let args = std::iter::once(OsString::from(name)).chain(args.iter().cloned());
    T::try_parse_from(args).map_err(|error| {
        let asked = !error.use_stderr();
        drop(error.print());
        if asked {
            ExitCode::SUCCESS
        } else {
            ExitCode::from(MISUSE)
        }
    })
}
