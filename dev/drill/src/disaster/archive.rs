//! Damages and verifies the archive. Every function does nothing for a cluster without one.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::Check;
use super::cluster::{Cluster, DEADLINE, MEMBERS};
use super::ledger::Ledger;
use super::plan::ArchiveFate;
use crate::files;
use crate::programs::{number_after, run};

pub(super) fn url(dir: &Path) -> String {
    format!("file://{}", dir.display())
}

/// Where the files are while the archive is unreadable.
fn unmounted(dir: &Path) -> PathBuf {
    dir.with_extension("unmounted")
}

/// Waits until each of `members` has archived the whole ledger.
pub(super) fn catch_up(cluster: &mut Cluster, members: &[usize], ledger: &Ledger) -> Result<()> {
    if cluster.archive.is_none() {
        return Ok(());
    }
    members.iter().try_for_each(|at| {
        cluster.await_member(*at, "archive", |cluster| {
            let revision = cluster
                .api(*at)
                .gauge("varve_archive_restorable_revision", DEADLINE)?;
            ensure!(
                revision >= ledger.last().revision,
                "it is at revision {revision}"
            );
            Ok(())
        })
    })
}

/// `earlier` is a copy from before the entry `index`.
pub(super) fn damage(
    cluster: &Cluster,
    fate: ArchiveFate,
    earlier: &Path,
    index: u64,
    ledger: &Ledger,
) -> Result<()> {
    let Some(dir) = &cluster.archive else {
        return Ok(());
    };
    match fate {
        ArchiveFate::Complete => {}
        ArchiveFate::Unreadable => fs::rename(dir, unmounted(dir))?,
        ArchiveFate::Behind => {
            files::delete(dir)?;
            fs::rename(earlier, dir)?;
        }
        ArchiveFate::Emptied => {
            files::delete(dir)?;
            fs::create_dir(dir)?;
        }
        ArchiveFate::Gapped | ArchiveFate::Split => {
            let mut lost = files::list(dir);
            lost.retain(|path| has_entry(path, index, ledger.entries[0].revision).unwrap_or(false));
            ensure!(!lost.is_empty(), "no segment has entry {index}");
            if fate == ArchiveFate::Split {
                let timelines = lost.iter().filter_map(|path| path.parent());
                let ended = (timelines.map(files::list)).filter(|objects| {
                    !objects
                        .iter()
                        .any(|it| reaches(it, ledger.last().position.1))
                });
                let ends: Vec<_> = ended
                    .flatten()
                    .filter(|it| reaches(it, index) && !lost.contains(it))
                    .collect();
                lost.extend(ends);
            }
            for path in lost {
                println!("deleting {}", path.display());
                fs::remove_file(path)?;
            }
        }
    }
    Ok(())
}

/// An object's kind, first and last index, and revision (`docs/formats/archive.md`).
fn fields(path: &Path) -> Option<(&str, [u64; 3])> {
    let mut fields = path.file_name()?.to_str()?.split('-');
    let kind = fields.next()?;
    let mut number = || u64::from_str_radix(fields.next()?, 16).ok();
    Some((kind, [number()?, number()?, number()?]))
}

fn reaches(path: &Path, index: u64) -> bool {
    fields(path).is_some_and(|(_, [_, last, _])| last >= index)
}

/// Whether `path` is a segment with `index`, in the cluster that began at `revision`.
fn has_entry(path: &Path, index: u64, revision: u64) -> Option<bool> {
    let (kind, [first, last, reached]) = fields(path)?;
    Some(kind == "log" && (first..=last).contains(&index) && (reached == 0 || reached >= revision))
}

pub(super) fn make_readable(cluster: &Cluster) -> Result<()> {
    match &cluster.archive {
        Some(dir) if unmounted(dir).exists() => Ok(fs::rename(unmounted(dir), dir)?),
        _ => Ok(()),
    }
}

/// The archive must lead to the recovered cluster's last write without `--timeline`.
pub(super) fn verify(cluster: &mut Cluster, ledger: &Ledger) -> Result<()> {
    catch_up(cluster, &MEMBERS, ledger)?;
    let Some(dir) = &cluster.archive else {
        return Ok(());
    };
    let mut command = Command::new(cluster.server.utl());
    command.args([
        "archive",
        "verify",
        "--from",
        &url(dir),
        "--archive-key-file",
    ]);
    let output = run(command
        .arg(&cluster.archive_key)
        .env("TMPDIR", &cluster.temp));
    let output = output.map_err(|error| Check::Archive.violated(error))?;
    let restored = number_after(&output, "OK: restored revision ", 10).context(output)?;
    let expected = ledger.last().revision;
    Check::Archive.require(
        restored == expected,
        format!("it restores revision {restored}, not {expected}"),
    )
}
