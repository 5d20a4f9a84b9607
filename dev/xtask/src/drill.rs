//! Builds and starts the operator drill (`dev/drill`).

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Error, Result, ensure};

/// Replaces this process with the drill. Returns only if that fails.
pub(crate) fn exec(root: &Path, options: &[&str]) -> Error {
    match build(root, options) {
        Ok(mut drill) => Error::new(drill.exec()).context("failed to start the drill"),
        Err(error) => error,
    }
}

fn build(root: &Path, options: &[&str]) -> Result<Command> {
    let mut cargo = Command::new(env!("CARGO"));
    // With the whole workspace and an example selected, dependencies have the same features as in other builds.
    cargo.current_dir(root).args([
        "build",
        "--workspace",
        "--example=embed",
        "--bin=varve-drill",
        "--bin=etcd-dump-db",
    ]);
    if !options.iter().any(|option| option.starts_with("--server")) {
        cargo.args(["--bin=varve", "--bin=varveutl"]);
    }
    let status = cargo.status().context("failed to run cargo")?;
    ensure!(status.success(), "failed to build the drill");
    let mut drill = Command::new(std::env::current_exe()?.with_file_name("varve-drill"));
    drill.args(options);
    Ok(drill)
}
