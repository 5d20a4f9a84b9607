//! `varveutl`: etcdutl's commands, for data directories of etcd and of Varve, of either engine.
//!
//! The member whose directory is given does not run, except for commands that only look: those lock nothing.
//! What looks goes through the file system of the dump tools, which refuses every change; what changes a
//! directory goes through `varve-vfs`, so that tests can cut it off at any operation.
//!
//! # Failure model
//! `snapshot restore` makes a directory that is there whole or not at all. `defrag` and `migrate`
//! are commits of the storage engine: each leaves the old database or the new one.
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::CommandFactory as _;
use clap::error::ErrorKind;

use crate::console::{Console, report, with_console};
use crate::flags::{Invocation, Syntax};

mod archive;
pub mod args;
mod certs;
mod database;
mod defrag;
mod exit;
mod hashkv;
mod image;
mod migrate;
mod new_member;
mod print;
mod repair;
mod repair_members;
mod restore;
mod salvage;
mod status;
mod verify;

use args::{Cli, Command, SnapshotCommand, one_file};
use varve_settings::hints::guesses;

/// Every command and flag.
pub fn command_line() -> clap::Command {
    Cli::command()
}

/// Runs the process's command line.
///
/// Exit codes are etcdutl's: 1 when something could not be done or the command line cannot be read, 4 for an output
/// format that there is not, 128 for arguments that make no sense. `salvage` also uses 2 and 3, and `repair` 2.
pub fn main() -> ExitCode {
    match parse(std::env::args_os().skip(1).collect()) {
        Ok(cli) => execute(&cli).into(),
        Err(error) => {
            // There is nowhere to report a closed output stream.
            drop(error.print());
            u8::from(error.use_stderr()).into()
        }
    }
}

/// Parses the arguments after the program's name. Help is returned as an error.
pub fn parse(args: Vec<OsString>) -> Result<Cli, clap::Error> {
    let root = Cli::command();
    let invocation = Invocation::split(&root, Syntax::Etcdctl, args)?;
    let command = invocation.command_names().join(" ");
    // `restore FILE` is `snapshot restore FILE`. A directory is more likely the WAL's source without its `--snapshot`, and
    // restoring only its database would lose the newest writes.
    let is_file = |operand| !Path::new(operand).is_dir();
    let redirected = (command == "restore" && invocation.only_operand().is_some_and(is_file))
        .then(|| invocation.redirect(&["snapshot", "restore"]));
    let parsed = redirected.flatten().unwrap_or(invocation).parse();
    parsed.map_err(
        |error| match guesses::hint(&format!("varveutl {command}")) {
            Some(hint) if error.kind() == ErrorKind::MissingRequiredArgument => {
                let text = error.to_string();
                let cause = text.trim_start_matches("error: ").split("\n\n").next();
                clap::Error::raw(
                    error.kind(),
                    format!("{}\n{hint}", cause.unwrap_or_default()),
                )
            }
            _ => error,
        },
    )
}

/// Runs a command and returns its exit code.
pub fn execute(cli: &Cli) -> u8 {
    match with_console(|console| run(cli, console)) {
        Ok(code) => code,
        Err(error) => report("Error", &error, exit::code(&error)),
    }
}

fn run(cli: &Cli, console: &mut Console<'_>) -> anyhow::Result<u8> {
    let format = || print::Format::parse(&cli.write_out);
    // With --timeout=0, a command waits for a lock indefinitely.
    let lock_wait = Some(cli.timeout).filter(|it| !it.is_zero());
    let lock_wait = lock_wait.unwrap_or(Duration::MAX);
    let done = match &cli.command {
        Command::Snapshot { command } => match command {
            SnapshotCommand::Status { files } => {
                let file = one_file(files, "snapshot status")?;
                status::run(file, format()?, cli.timeout, console)
            }
            SnapshotCommand::Restore(args) => restore::from_file(args, console),
        },
        Command::Restore(args) => restore::run(args, cli.write_out == "json", console),
        Command::Archive { command } => archive::run(command, format()?, console),
        Command::Certs { command } => certs::run(command, format()?, console),
        Command::Hashkv { file, rev } => hashkv::run(file, *rev, format()?, cli.timeout, console),
        Command::Defrag { data_dir } => defrag::run(data_dir, lock_wait, console),
        Command::Migrate(args) => migrate::run(args, lock_wait, console),
        Command::Verify(args) => verify::run(args, console),
        Command::Repair(args) => return repair::run(args, console),
        Command::RepairMembers(args) => repair_members::run(args, lock_wait, console),
        Command::Salvage(args) => return salvage::run(args, format()?, lock_wait, console),
        Command::Version => args::version(console),
        Command::Completion { shell } => {
            clap_complete::generate(*shell, &mut Cli::command(), "varveutl", &mut console.out);
            Ok(())
        }
    };
    done.map(|()| 0)
}
