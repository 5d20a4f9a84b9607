//! Brings a serving cluster into a drawn disaster.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use memchr::memmem;

use super::archive;
use super::cluster::{Cluster, DEADLINE, MEMBERS, others};
use super::ledger::{Ledger, State};
use super::plan::{ArchiveFate, Disaster, Fate, Lag};
use crate::disk::Disk;
use crate::files;
use crate::plan::File;

/// The acknowledged changes in each phase.
const BATCH: usize = 5;
/// More entries than a batch has, so that a deposed leader's log is the longest.
const DEPOSED_WRITES: u32 = 16;
const TAIL_WRITES: u32 = 3;

/// A file or a directory that no member uses.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) path: PathBuf,
    /// How many of the ledger's changes it certainly had, before any corruption.
    pub(super) changes: usize,
}

/// A snapshot, which outlasts its disaster.
#[derive(Debug)]
pub(super) struct Backup {
    pub(super) source: Source,
    pub(super) state: State,
}

/// Copies of what the operator can reach after the disaster.
#[derive(Debug, Default)]
pub(super) struct Sources {
    /// The members that have files, with copies in the standard layout.
    pub(super) survivors: Vec<(usize, Source)>,
    pub(super) snapshot: Option<Source>,
    pub(super) archive: Option<Source>,
}

impl Sources {
    /// How many changes a recovery must keep, if it can use all sources except those in `left_out`.
    pub(super) fn certain_changes(
        &self,
        disaster: &Disaster,
        ledger: &Ledger,
        left_out: &[PathBuf],
    ) -> usize {
        let counts = |source: &&Source| !left_out.contains(&source.path);
        let snapshot = self.snapshot.iter().find(counts);
        let has_log = |at: usize| match disaster.fates[at] {
            Fate::Intact => true,
            Fate::CorruptDatabase => snapshot.is_some(),
            _ => false,
        };
        let logs = self.survivors.iter().filter(|(at, _)| has_log(*at));
        let logs: Vec<_> = logs.map(|(_, source)| source).filter(counts).collect();
        // Every quorum includes one of any two members.
        if logs.len() > 1 {
            return ledger.changes();
        }
        let sources = logs.into_iter().chain(snapshot);
        let sources = sources.chain(self.archive.iter().filter(counts));
        sources.map(|it| it.changes).max().unwrap_or_default()
    }
}

/// Makes the first changes of a disaster, and saves a snapshot after them.
pub(super) fn back_up(cluster: &Cluster, ledger: &mut Ledger, number: usize) -> Result<Backup> {
    let (api, path) = (cluster.api(0), cluster.scratch.join(format!("{number}.db")));
    ledger.write(api, BATCH)?;
    fs::write(&path, api.snapshot(DEADLINE)?)?;
    let changes = ledger.changes();
    Ok(Backup {
        source: Source { path, changes },
        state: ledger.last().state.clone(),
    })
}

/// Follows [`back_up`]. All members are stopped afterwards.
pub(super) fn stage(
    cluster: &mut Cluster,
    ledger: &mut Ledger,
    disaster: &Disaster,
    backup: &Backup,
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

    cluster.await_service(&MEMBERS)?;
    let everywhere = ledger.changes();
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
        snapshot: disaster.has_snapshot.then(|| backup.source.clone()),
        ..Sources::default()
    };
    let readable = cluster.archive.as_ref();
    if let Some(dir) = readable.filter(|dir| !files::list(dir).is_empty()) {
        let path = root.join("archive");
        files::copy(dir, &path, |_| true)?;
        let changes = match disaster.archive {
            ArchiveFate::Complete => ledger.changes(),
            _ => backup.source.changes,
        };
        sources.archive = Some(Source { path, changes });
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
            let path = root.join(cluster.name(at));
            disk.export_data(&path, |_| true)?;
            disk.export_wal(&path)?;
            // Beside a straggler, each acknowledgment needed both of the others.
            let has_all = disaster.straggler.is_some() && current.contains(&at);
            let changes = if has_all {
                ledger.changes()
            } else {
                everywhere
            };
            sources.survivors.push((at, Source { path, changes }));
        }
    }
    Ok(sources)
}

/// Kills the followers, and then the leader, once it has been sent writes that it cannot commit.
fn isolate(cluster: &mut Cluster, ledger: &mut Ledger, leader: usize, writes: u32) -> Result<()> {
    // A login needs a quorum, and a token does not outlive a change to the users.
    cluster.await_service(&[leader])?;
    cluster.kill(&others(leader))?;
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
