//! Gives a plain `cargo bench` the other databases.
//!
//! Cargo has no dependencies for benchmarks alone: `cargo test` would build dev-dependencies, and `cargo build` would
//! build default features. So the peers are optional, and a build without them replaces itself by one that has them.
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::contenders::Contender;

/// Returns only if nothing is missing, or if Cargo did not start this program.
pub(crate) fn rebuild_if_missing(wanted: &[&Contender], arguments: &[String]) -> Result<()> {
    let missing: Vec<_> = wanted.iter().filter(|c| c.open.is_none()).collect();
    let Some(cargo) = std::env::var_os("CARGO").filter(|_| !missing.is_empty()) else {
        return Ok(());
    };
    let feature = if missing.iter().any(|c| c.name == "surrealkv") {
        "varve-benches/db-peers"
    } else {
        "varve-benches/light-peers"
    };
    println!("Building with {feature}. VARVE_BENCH_ENGINES=btree,lsm would skip this.");
    // This program is TARGET/PROFILE/build/PACKAGE/HASH/out/NAME.
    let program = std::env::current_exe()?;
    let build_dir = program.ancestors().nth(4);
    let output_dir = build_dir
        .filter(|dir| dir.ends_with("build"))
        .and_then(Path::parent);
    let dirs = output_dir.and_then(|dir| Some((dir.parent()?, dir.file_name()?.to_str()?)));
    let (target, profile) = match dirs.context("failed to find Cargo's target directory")? {
        (target, "release") => (target, "bench"),
        (target, "debug") => (target, "dev"),
        dirs => dirs,
    };
    // From the root, dependencies keep the features of a plain `cargo bench`, so most are not built again.
    let output = Command::new(cargo)
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
        .args(["bench", "--no-run", "--bench", "db", "--features", feature])
        .arg("--message-format=json-render-diagnostics")
        .args(["--profile", profile, "--target-dir"])
        .arg(target)
        .stderr(Stdio::inherit())
        .output()
        .context("failed to run Cargo")?;
    ensure!(
        output.status.success(),
        "failed to build the other databases; select fewer with VARVE_BENCH_ENGINES"
    );
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let rebuilt = messages
        .flatten()
        .filter(|message| message["target"]["name"] == "db")
        .find_map(|message| message["executable"].as_str().map(str::to_owned))
        .context("failed to find the benchmark in Cargo's output")?;
    let mut command = Command::new(&rebuilt);
    let error = command.args(arguments).env_remove("CARGO").exec();
    Err(error).with_context(|| format!("failed to run {rebuilt}"))
}
