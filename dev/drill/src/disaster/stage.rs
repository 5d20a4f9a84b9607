//! Brings a serving cluster into a drawn disaster.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use memchr::memmem;

use super::archive;
use super::cluster::{Cluster, DEADLINE, MEMBERS, NAMES};
use super::ledger::Ledger;
use super::plan::{ArchiveFate, Disaster, Fate, Lag};
use crate::disk::Disk;
use crate::files;
use crate::plan::File;

/// The acknowledged changes in each phase.
const BATCH: usize = 5;
/// More entries than a batch has, so that a deposed leader's log is the longest.
const DEPOSED_WRITES: u32 = 16;
const TAIL_WRITES: u32 = 3;

/// Copies of what the operator can reach after the disaster.
#[derive(Debug, Default)]
pub(super) struct Sources {
    /// The directory that has all of them.
    pub(super) root: PathBuf,
    /// The members that have files, with copies in the standard layout.
    pub(super) survivors: Vec<(usize, Fate, PathBuf)>,
    pub(super) snapshot: Option<PathBuf>,
    pub(super) archive: Option<PathBuf>,
}

/// All members are stopped afterwards.
pub(super) fn stage(
    cluster: &mut Cluster,
    ledger: &mut Ledger,
    disaster: &Disaster,
) -> Result<Sources> {
    let root = cluster.scratch.join("sources");
    files::delete(&root)?;
    fs::create_dir(&root)?;
    let mut current = MEMBERS.to_vec();
    current.retain(|at| {
        disaster
            .straggler
            .is_none_or(|(straggler, _)| straggler != *at)
    });

    ledger.write(cluster.api(current[0]), BATCH)?;
    let snapshot = disaster.has_snapshot.then(|| root.join("snapshot.db"));
    if let Some(path) = &snapshot {
        fs::write(path, cluster.api(current[0]).snapshot(DEADLINE)?)?;
    }
    archive::catch_up(cluster, &MEMBERS, ledger)?;
    let earlier = root.join("earlier-archive");
    if let (Some(dir), ArchiveFate::Behind) = (&cluster.archive, disaster.archive) {
        files::copy(dir, &earlier, |_| true)?;
    }
    let first = ledger.last().position.1 + 1;
    ledger.write(cluster.api(current[1]), BATCH)?;
    let gap = match disaster.archive {
        ArchiveFate::Split => first,
        _ => ledger.last().position.1,
    };
    let has_gap = [ArchiveFate::Gapped, ArchiveFate::Split].contains(&disaster.archive);
    if has_gap {
        archive::catch_up(cluster, &MEMBERS, ledger)?;
    }

    match disaster.straggler {
        Some((at, Lag::Behind)) => cluster.kill(&[at])?,
        Some((at, Lag::Deposed)) => {
            cluster.make_leader(at)?;
            isolate(cluster, ledger, at, DEPOSED_WRITES)?;
            current.iter().try_for_each(|at| cluster.start(*at))?;
        }
        None => {}
    }
    cluster.await_service(&current)?;
    ledger.write(cluster.api(current[0]), BATCH + disaster.extra_lag)?;
    if has_gap || disaster.archive == ArchiveFate::Complete {
        archive::catch_up(cluster, &current, ledger)?;
    }
    if disaster.has_tail {
        let leader = cluster.leader(&current)?;
        isolate(cluster, ledger, leader, TAIL_WRITES)?;
    }
    cluster.kill(&MEMBERS)?;

    archive::damage(cluster, disaster.archive, &earlier, gap, ledger)?;
    let mut sources = Sources {
        root,
        snapshot,
        ..Sources::default()
    };
    if let Some(dir) = cluster
        .archive
        .as_ref()
        .filter(|dir| !files::list(dir).is_empty())
    {
        files::copy(
            dir,
            sources.archive.insert(sources.root.join("archive")),
            |_| true,
        )?;
    }
    for (at, fate) in disaster.fates.into_iter().enumerate() {
        let disk = &cluster.members[at].disk;
        match fate {
            Fate::Intact | Fate::Returning => {}
            Fate::CorruptDatabase => corrupt(disk, File::Database, ledger)?,
            Fate::CorruptWal => corrupt(disk, File::Wal, ledger)?,
            Fate::Lost => files::delete(&disk.root)?,
        }
        if ![Fate::Lost, Fate::Returning].contains(&fate) {
            let copy = sources.root.join(NAMES[at]);
            disk.export_data(&copy, |_| true)?;
            disk.export_wal(&copy)?;
            sources.survivors.push((at, fate, copy));
        }
    }
    Ok(sources)
}

/// Kills the followers, and then the leader, once it has been sent writes that it cannot commit.
fn isolate(cluster: &mut Cluster, ledger: &mut Ledger, leader: usize, writes: u32) -> Result<()> {
    // A login needs a quorum, and a token does not outlive a change to the users.
    cluster.await_service(&[leader])?;
    let followers: Vec<_> = MEMBERS.into_iter().filter(|at| *at != leader).collect();
    cluster.kill(&followers)?;
    ledger.write_uncommitted(cluster.api(leader), writes)?;
    cluster.kill(&[leader])
}

/// Flips a bit in every copy of a stored value, or else in the middle of the largest file.
fn corrupt(disk: &Disk, kind: File, ledger: &mut Ledger) -> Result<()> {
    let read = |path: PathBuf| (files::read(&path), path);
    let contents: Vec<_> = disk.files(kind).into_iter().map(read).collect();
    let mut values: Vec<_> = ledger
        .last()
        .state
        .keys
        .values()
        .map(|it| it.0.clone())
        .collect();
    ledger.rng.shuffle(&mut values);
    let find = |value: &String| -> Vec<(&[u8], &Path, usize)> {
        let places = contents.iter().flat_map(|(bytes, path)| {
            memmem::find_iter(bytes, value).map(move |offset| (&bytes[..], &**path, offset))
        });
        places.collect()
    };
    let (bytes, path) = contents
        .iter()
        .max_by_key(|it| it.0.len())
        .context("no file to corrupt")?;
    let places = values.iter().map(find).find(|places| !places.is_empty());
    for (bytes, path, offset) in places.unwrap_or_else(|| vec![(bytes, path, bytes.len() / 2)]) {
        println!("flipping a bit at {offset} in {}", path.display());
        files::overwrite(
            path,
            offset,
            &[bytes.get(offset).context("the file is empty")? ^ 1],
        )?;
    }
    Ok(())
}
