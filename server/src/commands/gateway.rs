//! `varve gateway`: runs [`varve_proxy::tcp`].
mod args;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::CommandFactory as _;

use crate::launch;
use args::{Args, Start};

/// The flags of the command.
pub(crate) fn command_line() -> clap::Command {
    Args::command()
}

/// Runs the command; `args` stand behind its name.
pub(crate) fn run(args: &[OsString]) -> ExitCode {
    let Args::Start(start) = match launch::read("varve gateway", args) {
        Ok(args) => args,
        Err(code) => return code,
    };
    let _log = match launch::log(false) {
        Ok(log) => log,
        Err(code) => return code,
    };
    launch::run(serve(start))
}

async fn serve(start: Start) -> Result<(), String> {
    let targets = start.targets().await?;
    varve_proxy::tcp::serve(
        &start.listen_addr,
        targets,
        start.retry_delay,
        launch::ready,
    )
    .await
}
