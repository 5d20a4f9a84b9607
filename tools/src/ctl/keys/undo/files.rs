//! Reads old states of the selected keys from a snapshot, a data directory or a WAL. Those files are only read.
use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, ensure};
use varve_mvcc::store::Store;
use varve_state::directory::locate::{Kind, locate};
use varve_state::replay::Error;

use super::input;
use super::state::{Extractor, Sources, State};
use crate::console::Console;
use crate::dump_wal::ReplayFlags;
use crate::wal_reader::{Place, scan};

/// Whether the path is anything that the dump tools know, rather than a file of JSON records.
pub(super) fn is_stored(path: &Path) -> bool {
    // Reading a database reports why a path is inaccessible, or cannot be decompressed.
    path.as_os_str() != "-"
        && !locate(path).is_ok_and(|found| match found.kind {
            Kind::Empty | Kind::Special | Kind::Unknown => true,
            Kind::Packed(_) => File::open(path).is_ok_and(|file| input::open(file).is_ok()),
            _ => false,
        })
}

/// It blocks.
pub(super) struct Job {
    pub(super) path: PathBuf,
    pub(super) wal_dir: Option<PathBuf>,
    pub(super) base: Option<PathBuf>,
    pub(super) flags: ReplayFlags,
    pub(super) extractor: Extractor,
}

impl Job {
    pub(super) fn run(mut self, revision: Option<i64>, until: Option<i64>) -> Result<Sources> {
        let is_default = revision.is_none();
        let (revision, old) = self.read(revision)?;
        ensure!(
            !is_default || self.extractor.is_foreign || revision < self.extractor.live_revision,
            "it ends with the cluster's current state; pass the last revision before the mistake with --rev"
        );
        let until = until.map(|until| self.read(Some(until))).transpose()?;
        Ok(Sources {
            until: until.map(|(_, source)| source),
            is_foreign: self.extractor.is_foreign,
            ..Sources::new(self.extractor.keys, old, Some(revision))
        })
    }

    fn read(&mut self, revision: Option<i64>) -> Result<(i64, State)> {
        let store = self.open(
            revision,
            &mut Console::new(&mut std::io::sink(), &mut std::io::stderr()),
        )?;
        let (oldest, newest) = (store.compact_revision().max(1), store.revision());
        let revision = revision.unwrap_or(newest);
        ensure!(
            revision <= newest,
            "it ends at revision {newest}, before {revision}"
        );
        ensure!(
            revision >= oldest,
            "it is compacted up to revision {oldest}; use an older snapshot for {revision}"
        );
        Ok((
            revision,
            self.extractor
                .extract(&store, revision, self.flags.scratch().dir())?,
        ))
    }

    fn open(&self, revision: Option<i64>, console: &mut Console<'_>) -> Result<Store> {
        let flags = &self.flags;
        if !matches!(
            locate(&self.path)?.kind,
            Kind::DataDir | Kind::MemberDir | Kind::WalDir | Kind::WalSegment
        ) {
            ensure!(
                self.base.is_none() && self.wal_dir.is_none(),
                "--base and --wal-dir need a data directory or a WAL"
            );
            return Ok(flags.backup_alone(&self.path, console)?.open()?);
        }
        ensure!(
            revision.is_some() || self.extractor.allow_other_cluster,
            "a member's last state usually includes the mistake; pass the last revision before it with --rev"
        );
        let place = Place::find(std::slice::from_ref(&self.path), self.wal_dir.as_deref())?;
        let bases = flags.bases(Some(&place), self.base.as_deref(), console)?;
        let (mut log, damage) = scan(&place, 0, console)?;
        let is_complete = damage.report(false, console)? && !damage.is_torn_commit();
        ensure!(
            is_complete || revision.is_some(),
            "the end of the WAL is unreadable; choose a revision with --rev"
        );
        let inputs = bases.inputs(&mut log);
        let (store, doubts) = inputs.state_at(revision).map_err(|error| match error {
            Error::Unreachable(_) => anyhow!(
                "{error}; pass a snapshot that the WAL continues with --base, or recover the deleted keys with \
                 `etcd-dump-wal --deleted`, whose --base can be older"
            ),
            error => flags.explain(error),
        })?;
        doubts.iter().try_for_each(|doubt| console.warn(doubt))?;
        Ok(store)
    }
}
