//! Workloads for the storage engines and for `Db`: commits, repacking, a backup, closing and reopening.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use varve_mvcc::backend::{Batch, Bucket, Direction, Engine, KeyRange, ScrubPosition};
use varve_mvcc::backend_btree::{BtreeEngine, BtreeOptions};
use varve_mvcc::backend_lsm::{LsmEngine, LsmOptions};
use varve_mvcc::vfs::{DynFs, RealFs, durable};
use varve_mvcc::{Db, Durability, EngineKind};

use crate::model::{self, Changes, Rows, Step, put, thin_out};
use crate::workload::{Acknowledge, Workload};

const BUCKET: Bucket = Bucket::new("rows");
const LIVE: &str = "live";
const BACKUP: &str = "backup";

#[derive(Clone, Copy)]
pub(crate) enum Store {
    Engine(EngineKind),
    Db(EngineKind),
}

impl Store {
    fn steps(self) -> Vec<Step> {
        let mut steps = vec![
            Step::Open,
            Step::Write(put(0..400, 200, 1)),
            Step::Write(put((0..400).step_by(7), 300, 2)),
            Step::Write(put(400..404, 9000, 3)),
            Step::Write(thin_out(400)),
            Step::Reclaim,
            Step::Write(put(0..3, 100, 4)),
            Step::Backup,
            Step::Write(put(2..5, 100, 5)),
            Step::Close,
            Step::Open,
            Step::Write(put(4..7, 100, 6)),
        ];
        if matches!(self, Self::Db(_)) {
            // These fill a segment of the B+tree's log.
            steps.extend((7..10).map(|seed| Step::Write(put([500], 720_000, seed))));
            steps.push(Step::Write(put(6..9, 100, 10)));
            steps.push(Step::Buffer(put(8..11, 100, 11)));
        }
        steps.push(Step::Close);
        steps
    }

    fn open(self, fs: &DynFs, dir: &Path) -> Result<Handle> {
        let fs = Arc::clone(fs);
        Ok(match self {
            Self::Db(kind) => Handle::Db(Db::options().engine(kind).file_system(fs).open(dir)?),
            Self::Engine(EngineKind::Btree) => {
                durable::create_dir_all(&*fs, dir, 0o700)?;
                let options = BtreeOptions {
                    sidecars: true,
                    ..BtreeOptions::default()
                };
                let engine = BtreeEngine::open_with_checksums(fs, dir.join("db"), options)?;
                Handle::Btree(Box::new(engine))
            }
            Self::Engine(_) => {
                // Small limits, so that this workload starts new segments and flushes the memtable.
                let options = LsmOptions {
                    segment_bytes: 64 << 10,
                    memory_bytes: 16 << 10,
                    ..LsmOptions::default()
                };
                Handle::Lsm(Box::new(LsmEngine::open(fs, dir, options)?))
            }
        })
    }

    fn check_dir(self, dir: &Path, steps: &[Step], at_least: usize) -> Result<()> {
        let handle = self
            .open(&RealFs::shared(), dir)
            .context("failed to open")?;
        handle.verify().context("failed to verify")?;
        model::check(&handle.rows()?, steps, at_least)?;
        handle
            .write(&put([0], 100, 0), Durability::Immediate)
            .context("failed to write after recovery")?;
        handle.close()
    }
}

impl Workload for Store {
    fn run(&self, fs: &DynFs, dir: &Path, acknowledge: Acknowledge<'_>) -> Result<()> {
        acknowledge(0)?;
        let mut open = None;
        for (done, step) in (1..).zip(self.steps()) {
            let handle = match open.take() {
                Some(handle) => handle,
                None => self.open(fs, &dir.join(LIVE))?,
            };
            match &step {
                Step::Open => {}
                Step::Write(changes) => handle.write(changes, Durability::Immediate)?,
                Step::Buffer(changes) => handle.write(changes, Durability::Batch)?,
                Step::Reclaim => handle.reclaim()?,
                Step::Backup => handle.backup(&dir.join(BACKUP))?,
                Step::Close => handle.close()?,
            }
            if !matches!(step, Step::Buffer(_)) {
                acknowledge(done)?;
            }
            open = (!matches!(step, Step::Close)).then_some(handle);
        }
        Ok(())
    }

    fn check(&self, dir: &Path, acknowledged: usize) -> Result<()> {
        let steps = self.steps();
        self.check_dir(&dir.join(LIVE), &steps, acknowledged)?;

        let before = steps.iter().position(|step| matches!(step, Step::Backup));
        let before = before.context("the workload has no backup")?;
        let backup = dir.join(BACKUP);
        if backup.try_exists()? {
            let checked = self.check_dir(&backup, &steps[..before], before);
            return checked.context("in the backup");
        }
        ensure!(acknowledged <= before, "the acknowledged backup is missing");
        Ok(())
    }
}

enum Handle {
    Btree(Box<BtreeEngine>),
    Lsm(Box<LsmEngine>),
    Db(Db),
}

/// The operations that both engines share.
enum Api<'a> {
    Engine(&'a dyn Engine),
    Db(&'a Db),
}

impl Handle {
    fn api(&self) -> Api<'_> {
        match self {
            Self::Btree(engine) => Api::Engine(&**engine),
            Self::Lsm(engine) => Api::Engine(&**engine),
            Self::Db(db) => Api::Db(db),
        }
    }

    fn write(&self, changes: &Changes, durability: Durability) -> Result<()> {
        match self.api() {
            Api::Engine(engine) => {
                let mut batch = Batch::new();
                for (key, value) in changes.iter().cloned() {
                    match value {
                        Some(value) => batch.put(BUCKET, key, value),
                        None => batch.delete(BUCKET, key),
                    }
                }
                Ok(engine.commit(&batch)?)
            }
            Api::Db(db) => Ok(db.transaction(|tx| {
                tx.set_durability(durability);
                changes.iter().try_for_each(|(key, value)| match value {
                    Some(value) => tx.put(key, value),
                    None => tx.delete(key).map(drop),
                })
            })?),
        }
    }

    fn reclaim(&self) -> Result<()> {
        match self.api() {
            Api::Engine(engine) => {
                let before = engine.sizes().in_use_bytes;
                engine.reclaim()?;
                // The LSM engine may already have done this in the background.
                ensure!(
                    engine.sizes().in_use_bytes < before || matches!(self, Self::Lsm(_)),
                    "the workload repacked no pages"
                );
            }
            Api::Db(db) => {
                db.compact(db.revision())?;
                db.reclaim()?;
            }
        }
        Ok(())
    }

    fn backup(&self, to: &Path) -> Result<()> {
        match self.api() {
            Api::Engine(engine) => Ok(engine.checkpoint(to).map(drop)?),
            Api::Db(db) => Ok(db.backup(to)?),
        }
    }

    fn rows(&self) -> Result<Rows> {
        match self.api() {
            Api::Engine(engine) => {
                let (snapshot, mut rows) = (engine.snapshot()?, Rows::new());
                let mut scan = snapshot.scan(BUCKET, &KeyRange::all(), Direction::Forward)?;
                while let Some((key, value)) = scan.next()? {
                    rows.insert(key, value);
                }
                Ok(rows)
            }
            Api::Db(db) => Ok(db.prefix("")?.collect::<Result<_, _>>()?),
        }
    }

    fn verify(&self) -> Result<()> {
        match self {
            Self::Btree(engine) => {
                let (report, error) = (engine.check(), engine.checksum_file_error());
                ensure!(report.is_sound(), "{report:?}");
                ensure!(error.is_none(), "the checksums are lost: {error:?}");
                engine.scrub(ScrubPosition::default(), u64::MAX)?;
            }
            Self::Lsm(engine) => {
                let report = engine.check();
                ensure!(report.is_sound(), "{report:?}");
            }
            Self::Db(db) => db.verify()?,
        }
        Ok(())
    }

    fn close(&self) -> Result<()> {
        match self {
            Self::Btree(engine) => Ok(engine.close()?),
            Self::Lsm(engine) => Ok(engine.close()?),
            Self::Db(db) => Ok(db.close()?),
        }
    }
}
