//! Gets a cluster again without `varve recover`: by a restore, or by a forced start.

use std::process::Command;

use anyhow::{Context, Result};

use super::checks::{Expected, Recovery};
use super::cluster::{Cluster, MEMBERS};
use super::plan::{Disaster, Fate, Method};
use super::stage::{Backup, Source, Sources};
use super::{Check, archive};
use crate::files;
use crate::programs::run;

/// Leaves all members stopped. Those that the new cluster does not have yet are empty.
pub(super) fn rebuild(
    cluster: &mut Cluster,
    (sources, backup): (&Sources, &Backup),
    disaster: &Disaster,
    bump: Option<u64>,
) -> Result<Recovery> {
    let survivor = || {
        let mut survivors = sources.survivors.iter();
        let found = survivors.find(|(at, _)| disaster.fates[*at] == Fate::Intact);
        found.context("the method needs an intact member")
    };
    let (snapshot, key) = (text(&backup.source), cluster.archive_key.display());
    let (args, expected) = match disaster.method {
        Method::Force => {
            let (at, _) = survivor()?;
            return force(cluster, *at, bump);
        }
        Method::Archive => {
            let source = sources.archive.as_ref().context("there is no archive")?;
            let from = format!("--from={}", archive::url(&source.path));
            let args = vec!["restore".into(), from, format!("--archive-key-file={key}")];
            (args, Expected::AtLeast(source.changes))
        }
        Method::SnapshotAndWal => {
            let wal = text(&survivor()?.1);
            let args = vec!["restore".into(), format!("--snapshot={snapshot}"), wal];
            (args, Expected::AtLeast(backup.source.changes))
        }
        Method::Snapshot | Method::Recover => {
            let args = vec!["snapshot".into(), "restore".into(), snapshot];
            (args, Expected::Backup(backup.state.clone()))
        }
    };
    let member = disaster.straggler.map_or(0, |(at, _)| at);
    for at in MEMBERS {
        files::delete(&cluster.members[at].disk.root)?;
        if !disaster.is_alone {
            restore(cluster, at, &args, &cluster.voters(), bump)?;
        } else if at == member {
            restore(cluster, at, &args, &cluster.members[at].entry(), bump)?;
        }
    }
    Ok(Recovery {
        member,
        is_alone: disaster.is_alone,
        expected,
        printed: None,
    })
}

fn text(source: &Source) -> String {
    source.path.display().to_string()
}

/// The token stays the same. A restore cannot replace a mount point, so the files are copied into place.
fn restore(
    cluster: &Cluster,
    at: usize,
    args: &[String],
    voters: &str,
    bump: Option<u64>,
) -> Result<()> {
    let (member, staged) = (&cluster.members[at], cluster.temp.join("restored"));
    let engine = Some(&member.settings["backend"]).filter(|it| !it.is_empty());
    let mut command = Command::new(cluster.server.utl());
    command.args(args).arg("--data-dir").arg(&staged).args([
        format!("--name={}", member.name),
        format!("--initial-advertise-peer-urls={}", member.peer_url()),
        format!("--initial-cluster={voters}"),
    ]);
    command.args(engine.map(|it| format!("--backend={it}")));
    command.args(bump.map(|count| format!("--bump-revision={count}")));
    let output = run(command.env("TMPDIR", &cluster.temp));
    let output = output.map_err(|error| Check::Procedure.violated(error))?;
    println!("{command:?}\n{output}");
    member.disk.import(&staged)?;
    Ok(files::delete(&staged)?)
}

/// Starts a member once with `force-new-cluster`.
fn force(cluster: &mut Cluster, member: usize, bump: Option<u64>) -> Result<Recovery> {
    for at in MEMBERS.into_iter().filter(|at| *at != member) {
        files::delete(&cluster.members[at].disk.root)?;
    }
    archive::make_readable(cluster)?;
    let settings = [
        ("force-new-cluster", "true".to_owned()),
        ("bump-revision", bump.map_or_default(|it| it.to_string())),
    ];
    cluster.configure(member, settings.clone())?;
    cluster.start(member)?;
    cluster.await_member(member, "serve alone", |cluster| cluster.probe(member))?;
    cluster.kill(&[member])?;
    cluster.configure(member, settings.map(|(key, _)| (key, String::new())))?;
    Ok(Recovery {
        member,
        is_alone: true,
        // It discards the entries that it does not know to be committed.
        expected: Expected::AtLeast(0),
        printed: None,
    })
}
