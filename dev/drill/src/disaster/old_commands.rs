//! Recovers from a copy of each source with `varveutl`, and reads the result from a separate server.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use varve_testkit::{CLIENT_PORT, PEER_PORT, Process, is_healthy, member_args};

use super::cluster::{Cluster, DEADLINE};
use super::ledger::{Ledger, State};
use super::operator::Recovery;
use super::plan::Fate;
use super::stage::Sources;
use super::{Check, archive};
use crate::api::Api;
use crate::files;
use crate::programs::run;

const HOST: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 20);
const NAME: &str = "old";

/// Fails if a command recovers more than `kept` changes. Returns the number of results that it compared.
pub(super) fn compare(
    cluster: &Cluster,
    ledger: &Ledger,
    sources: &Sources,
    recovery: &Recovery,
    kept: usize,
) -> Result<u32> {
    if kept == ledger.changes() {
        return Ok(0);
    }
    let mut compared = 0;
    for (args, must_succeed) in commands(cluster, sources, recovery) {
        let changes = restore(cluster, &args)
            .and_then(|state| Ok(ledger.explain(&state).context("it has other data")?.0));
        println!("varveutl {}: {changes:?}", args.join(" "));
        let changes = match changes {
            Ok(changes) => changes,
            Err(error) if must_succeed => return Err(error),
            Err(_) => continue,
        };
        Check::MostData.require(
            changes <= kept,
            format!(
                "`varveutl {}` recovers {changes} changes, and the plan {kept}",
                args.join(" ")
            ),
        )?;
        compared += 1;
    }
    Ok(compared)
}

/// Each command's arguments, and whether its source is intact.
fn commands(cluster: &Cluster, sources: &Sources, recovery: &Recovery) -> Vec<(Vec<String>, bool)> {
    let counts = |path: &&Path| !recovery.left_out.iter().any(|it| it == path);
    let text = |path: &Path| path.display().to_string();
    let snapshot = sources.snapshot.as_deref().filter(counts).map(text);
    let mut commands = Vec::new();
    let mut add = |args: &[&str], is_intact| {
        commands.push((args.iter().map(|it| (*it).to_owned()).collect(), is_intact));
    };
    if let Some(file) = &snapshot {
        add(&["snapshot", "restore", file], true);
    }
    if let Some(dir) = sources.archive.as_deref().filter(counts) {
        add(
            &[
                "restore",
                "--from",
                &archive::url(dir),
                "--archive-key-file",
                &text(&cluster.archive_key),
            ],
            false,
        );
    }
    for (_, fate, dir) in sources.survivors.iter().filter(|it| counts(&&*it.2)) {
        let dir = &text(dir);
        add(&["promote", dir], *fate == Fate::Intact);
        if *fate == Fate::CorruptWal {
            add(&["snapshot", "restore", "--skip-hash-check", dir], false);
        }
        if let Some(file) = snapshot.as_ref().filter(|_| *fate != Fate::Intact) {
            add(
                &[
                    "restore",
                    "--snapshot",
                    file,
                    "--include-uncommitted",
                    "--ignore-database",
                    dir,
                ],
                false,
            );
        }
    }
    commands
}

fn restore(cluster: &Cluster, args: &[String]) -> Result<State> {
    let (dir, peer) = (
        cluster.temp.join(NAME),
        format!("http://{HOST}:{PEER_PORT}"),
    );
    files::delete(&dir)?;
    let members = format!("--initial-cluster={NAME}={peer}");
    let mut command = Command::new(cluster.server.utl());
    command
        .args(args)
        .args(["--name", NAME, "--initial-advertise-peer-urls", &peer]);
    command.args((args[0] != "promote").then_some(&members));
    run(command
        .arg("--data-dir")
        .arg(&dir)
        .env("TMPDIR", &cluster.temp))?;

    let (api, mut command) = (
        Api::new((HOST, CLIENT_PORT).into()),
        Command::new(&cluster.server.path),
    );
    command.args(member_args(NAME, &dir, &api.url(), &peer));
    command.args([
        &members,
        "--heartbeat-interval=10",
        "--election-timeout=100",
    ]);
    let mut server = Process::spawn(&mut command, cluster.logs.join("old.log"))?;
    server.wait_until(DEADLINE, |_| is_healthy((HOST, CLIENT_PORT)))?;
    State::read(&api)
}
