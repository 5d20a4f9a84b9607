//! Replaces a member's files with recovered ones. Nothing is deleted, and every file stays on its volume.
//!
//! All work is in `tmp.recover`, beside which no member starts. Writing `plan` there is the commit point: before it, the
//! old files are untouched, and after it, [`Swap::finish`] can be repeated until it succeeds. By then, the new files and
//! directories exist on their volumes, so that only renames remain. A separate WAL directory has them in `tmp.recover-wal`.
//!
//! | In `tmp.recover` | State |
//! |---|---|
//! | No `plan` | The new member is being built, or the recovery has finished |
//! | `plan` and `new/member` | The old files are moving to `before-recovery-N` |
//! | `plan` and `installing` | The new files are moving to `member` |
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use varve_machine::StartError;
use varve_raftnode::membership::to_json;
use varve_vfs::{DynFs, File, durable, is_link_or_mount, owner, parent_dir};

use crate::directory::absolute;
use crate::layout::{DataDir, MEMBER, REPLACED_PREFIX, STAGED, WAL, unusable};
use crate::new_cluster::lock;

const PLAN: &str = "plan";
const NEW: &str = "new";
const INSTALLING: &str = "installing";
/// The empty directory that becomes `before-recovery-N`.
const REPLACED: &str = "replaced";
const STAGED_WAL: &str = "tmp.recover-wal";
const DIR_MODE: u32 = 0o700;

#[derive(Debug)]
pub struct Swap {
    fs: DynFs,
    dir: DataDir,
    lock: Option<Box<dyn File>>,
}

/// An applied plan. It ends up beside the replaced files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The plan's digest.
    pub id: String,
    /// The name of the directories for the replaced files.
    pub replaced: String,
    /// What to tell the operator once it is finished.
    pub report: String,
}

impl Swap {
    pub fn new(fs: DynFs, dir: DataDir) -> Self {
        Self {
            fs,
            dir,
            lock: None,
        }
    }

    /// Fails if the new database could not be moved into place with a rename.
    pub fn check(&self) -> Result<(), StartError> {
        self.dir.identify(&self.fs)?;
        let dirs = [self.dir.member(), self.dir.snap.clone()];
        dirs.iter().find(|dir| self.is_volume(dir)).map_or(Ok(()), |dir| {
            Err(StartError::Other(format!(
                "{} is a link or a mount point. Put the whole data directory on that volume first; only the WAL may be on another",
                dir.display()
            )))
        })
    }

    /// An unused name for the directories of the replaced files.
    pub fn next_name(&self) -> Result<String, StartError> {
        let mut highest = 0;
        for dir in [&self.dir.root, &self.dir.wal, &self.dir.default_wal()] {
            highest = self.replaced_in(dir)?.into_iter().fold(highest, u64::max);
        }
        Ok(format!("{REPLACED_PREFIX}{}", highest.saturating_add(1)))
    }

    /// The plan that an interrupted run has begun to apply.
    pub fn pending(&self) -> Result<Option<Record>, StartError> {
        self.record_in(&self.dir.recovery())
    }

    /// The plan that was applied last.
    pub fn latest(&self) -> Result<Option<Record>, StartError> {
        let number = self.replaced_in(&self.dir.root)?.into_iter().max();
        let dir = number.map(|number| self.dir.root.join(format!("{REPLACED_PREFIX}{number}")));
        dir.map_or(Ok(None), |dir| self.record_in(&dir))
    }

    /// Keeps the member from starting, and other recoveries out. Returns the data directory to create.
    pub fn begin(&mut self) -> Result<PathBuf, StartError> {
        self.abandon()?;
        let new = self.dir.recovery().join(NEW);
        self.create(&new)?;
        Ok(new)
    }

    /// Removes the work of a plan that was not committed.
    pub fn abandon(&mut self) -> Result<(), StartError> {
        self.acquire()?;
        if self.pending()?.is_some() {
            return Err(StartError::Other(
                "another recovery has begun to replace the files; run the command again".to_owned(),
            ));
        }
        for work in [self.staged_wal(), self.dir.recovery()] {
            if self.exists(&work)? {
                self.fs.remove_dir_all(&work).map_err(unusable(&work))?;
            }
            let parent = parent_dir(&work);
            if self.exists(&parent)? {
                self.fs.sync_dir(&parent).map_err(unusable(&parent))?;
            }
        }
        Ok(())
    }

    /// If nothing was created since [`begin`](Self::begin), the member will be empty. After an error,
    /// [`pending`](Self::pending) tells whether the commit point was passed.
    pub fn commit(&self, record: &Record) -> Result<(), StartError> {
        let work = self.dir.recovery();
        let built = work.join(NEW).join(MEMBER);
        for dir in [&built, &work.join(REPLACED), &work.join(MEMBER)] {
            self.create(dir)?;
        }
        self.stage_wal(&built.join(WAL))?;
        let path = work.join(PLAN);
        durable::write_file(&*self.fs, &path, to_json(record).as_bytes(), 0o600)
            .map_err(unusable(&path))
    }

    /// Copies the WAL in `built` to the volume of the member's WAL directory.
    fn stage_wal(&self, built: &Path) -> Result<(), StartError> {
        let segments = self.names_in(built)?;
        if !self.keeps_wal_dir() || segments.is_empty() && !self.exists(&self.dir.wal)? {
            return Ok(());
        }
        let staged = self.staged_wal();
        self.create_wal_dir()?;
        self.create(&staged.join(REPLACED))?;
        for segment in segments {
            self.copy(&built.join(&segment), &staged.join(&segment))?;
        }
        Ok(())
    }

    pub fn finish(&mut self, record: &Record) -> Result<(), StartError> {
        self.acquire()?;
        let (work, replaced) = (self.dir.recovery(), self.dir.root.join(&record.replaced));
        let (built, installing) = (work.join(NEW).join(MEMBER), work.join(INSTALLING));
        // An interrupted run may have ended before its last change was durable.
        for dir in [
            &work,
            &self.dir.root,
            &self.dir.member(),
            &self.dir.wal,
            &replaced,
        ] {
            if self.exists(dir)? {
                self.fs.sync_dir(dir).map_err(unusable(dir))?;
            }
        }
        if !self.exists(&installing)? {
            self.move_old_files(&record.replaced)?;
            self.rename(&built, &installing)?;
        }
        self.install(&installing)?;
        self.rename(&work.join(PLAN), &replaced.join(PLAN))?;
        self.abandon()
    }

    fn move_old_files(&self, name: &str) -> Result<(), StartError> {
        let (member, replaced) = (self.dir.member(), self.dir.root.join(name));
        self.place(&self.dir.recovery().join(REPLACED), &replaced)?;
        for entry in self.names_in(&member)? {
            if !self.is_volume(&member.join(&entry)) {
                self.rename(&member.join(&entry), &replaced.join(&entry))?;
            }
        }
        if self.exists(&self.dir.staged())? {
            self.rename(&self.dir.staged(), &replaced.join(STAGED))?;
        }
        // A WAL directory that is still there may be a mount point, or have a parent that the member cannot write to.
        for wal in [&self.dir.wal, &self.dir.default_wal()] {
            for entry in self.names_in(wal)? {
                let path = wal.join(&entry);
                if !self.fs.metadata(&path).map_err(unusable(&path))?.is_dir {
                    self.place(&wal.join(STAGED_WAL).join(REPLACED), &wal.join(name))?;
                    self.rename(&path, &wal.join(name).join(&entry))?;
                }
            }
        }
        Ok(())
    }

    fn install(&self, from: &Path) -> Result<(), StartError> {
        let (member, wal) = (self.dir.member(), &self.dir.wal);
        let is_wal_elsewhere = *wal != self.dir.default_wal() || self.is_volume(wal);
        for entry in self.names_in(from)? {
            self.place(&self.dir.recovery().join(MEMBER), &member)?;
            if entry == WAL && is_wal_elsewhere {
                self.install_wal(&from.join(&entry))?;
            } else {
                self.rename(&from.join(&entry), &member.join(&entry))?;
            }
        }
        Ok(())
    }

    /// The WAL in `built` has one segment, which appears atomically.
    fn install_wal(&self, built: &Path) -> Result<(), StartError> {
        self.create_wal_dir()?;
        for segment in self.names_in(built)? {
            let (staged, target) = (
                self.staged_wal().join(&segment),
                self.dir.wal.join(&segment),
            );
            if !self.keeps_wal_dir() {
                self.rename(&built.join(&segment), &target)?;
            } else if self.exists(&staged)? {
                self.rename(&staged, &target)?;
            } else if !self.exists(&target)? {
                // Varve 0.5 staged nothing.
                self.copy(&built.join(&segment), &target)?;
            }
        }
        Ok(())
    }

    /// Whether the WAL directory stays in place. Otherwise, it moves with the other contents of `member`.
    fn keeps_wal_dir(&self) -> bool {
        let (wal, member) = (absolute(&self.dir.wal), absolute(&self.dir.member()));
        let mut levels = wal.ancestors().take_while(|dir| *dir != member);
        !wal.starts_with(&member) || levels.any(|dir| self.is_volume(dir))
    }

    fn staged_wal(&self) -> PathBuf {
        self.dir.wal.join(STAGED_WAL)
    }

    /// The WAL is often below a mount point, which belongs to root.
    fn create_wal_dir(&self) -> Result<(), StartError> {
        let is_new = |dir: &&Path| {
            self.fs.working_dir().is_some() && dir.file_name().is_some() && !dir.exists()
        };
        let new: Vec<_> = self.dir.wal.ancestors().take_while(is_new).collect();
        self.create(&self.dir.wal)?;
        for dir in new {
            owner::inherit(dir, &self.dir.root);
        }
        Ok(())
    }

    fn acquire(&mut self) -> Result<(), StartError> {
        if self.lock.is_none() {
            self.lock = lock(&self.fs, &self.dir.root)?;
        }
        Ok(())
    }

    fn record_in(&self, dir: &Path) -> Result<Option<Record>, StartError> {
        let path = dir.join(PLAN);
        if !self.exists(&path)? {
            return Ok(None);
        }
        let read = || Ok::<_, io::Error>(serde_json::from_slice(&self.fs.read(&path)?)?);
        read().map_err(unusable(&path))
    }

    fn replaced_in(&self, dir: &Path) -> Result<Vec<u64>, StartError> {
        let number = |name: String| name.strip_prefix(REPLACED_PREFIX)?.parse().ok();
        Ok(self.names_in(dir)?.into_iter().filter_map(number).collect())
    }

    fn names_in(&self, dir: &Path) -> Result<Vec<String>, StartError> {
        match self.fs.read_dir(dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            names => names.map_err(unusable(dir)),
        }
    }

    fn is_volume(&self, dir: &Path) -> bool {
        self.fs.working_dir().is_some() && is_link_or_mount(dir)
    }

    fn exists(&self, path: &Path) -> Result<bool, StartError> {
        self.fs.exists(path).map_err(unusable(path))
    }

    fn create(&self, dir: &Path) -> Result<(), StartError> {
        durable::create_dir_all(&*self.fs, dir, DIR_MODE).map_err(unusable(dir))
    }

    /// Creates `dir`, from the empty directory `reserved` if there is one.
    fn place(&self, reserved: &Path, dir: &Path) -> Result<(), StartError> {
        if !self.exists(dir)? && self.exists(reserved)? {
            return self.rename(reserved, dir);
        }
        self.create(dir)
    }

    fn copy(&self, from: &Path, to: &Path) -> Result<(), StartError> {
        let bytes = self.fs.read(from).map_err(unusable(from))?;
        durable::write_file(&*self.fs, to, &bytes, 0o600).map_err(unusable(to))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), StartError> {
        (self.fs.rename(from, to))
            .and_then(|()| self.fs.sync_dir(&parent_dir(to)))
            .and_then(|()| self.fs.sync_dir(&parent_dir(from)))
            .map_err(unusable(from))
    }
}

#[cfg(test)]
mod tests;
