//! Child processes of `lock` and `watch`, with the behavior of Go's `os/exec`.
use std::ffi::{OsStr, OsString};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, Stdio};

use tokio::process::Command;

/// The child gets no standard input, so it cannot consume the input of a calling script.
pub(crate) fn command(program: &OsStr, args: &[OsString]) -> Command {
    let mut command = Command::new(program);
    command.args(args).stdin(Stdio::null());
    command
}

/// Describes how a child exited.
pub(crate) fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit status {code}"),
        (_, Some(2)) => "signal: interrupt".to_owned(),
        (_, Some(9)) => "signal: killed".to_owned(),
        (_, Some(15)) => "signal: terminated".to_owned(),
        _ => status.to_string(),
    }
}
