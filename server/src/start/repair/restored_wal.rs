//! A restore without `--wal-dir` leaves its WAL in `member/wal`, where a server with that flag does not look.
use std::path::PathBuf;

use varve_proto::etcdserverpb::Metadata;
use varve_snap::SnapName;
use varve_state::StartError;
use varve_state::data_dir::{DataDir, unusable};
use varve_vfs::durable;

use super::Repair;
use super::case::Case;
use super::identity::is_same_directory;
use crate::member::history::{Depth, FIRST_TERM, LogScan};
use crate::peers::routes::Origin;

impl Repair<'_> {
    /// The index of the `.snap` file that a restore wrote, until later snapshots replace it.
    pub(super) fn restore_snapshot(&self) -> Result<Option<u64>, StartError> {
        let mut files = self.snapshot_files()?.into_iter();
        Ok(files.find_map(|(term, index)| (term == FIRST_TERM).then_some(index)))
    }

    /// The term and the index of each `.snap` file.
    pub(super) fn snapshot_files(&self) -> Result<Vec<(u64, u64)>, StartError> {
        let snap = &self.dir.snap;
        if !self.fs.exists(snap).map_err(unusable(snap))? {
            return Ok(Vec::new());
        }
        let names = self.fs.read_dir(snap).map_err(unusable(snap))?;
        let files = names.iter().filter_map(|name| SnapName::parse(name));
        Ok(files.map(|file| (file.term, file.index)).collect())
    }

    pub(super) fn default_wal(&self) -> PathBuf {
        DataDir::new(&self.dir.root, None).wal
    }

    /// The WAL in `member/wal`, if the member is configured with another directory.
    pub(super) fn unused_wal(&self) -> Result<Option<LogScan>, StartError> {
        let dir = self.default_wal();
        if self.config.wal_dir.is_none()
            || !varve_raftnode::has_wal(&self.fs, &dir)?
            || is_same_directory(&self.fs, &dir, &self.dir.wal)
        {
            return Ok(None);
        }
        let scan = LogScan::read(&self.fs, &dir, Depth::Beginning);
        Ok(Some(scan.map_err(varve_raftnode::Error::from)?))
    }

    /// The IDs in a WAL that a restore wrote outside the configured directory, and that has never run.
    pub(super) fn stray_wal(&self) -> Result<Option<Metadata>, StartError> {
        let is_fresh = |scan: &LogScan| scan.origin() == Origin::Restored && !scan.has_run;
        Ok(self
            .unused_wal()?
            .filter(is_fresh)
            .and_then(|scan| scan.metadata))
    }

    /// Moves the stray WAL to the configured directory. It has one segment, so it appears there atomically.
    ///
    /// A WAL that is already there has never had a leader. It is moved aside, unless it is the copy of an interrupted move.
    pub(super) fn move_stray_wal(&self, case: &mut Case) -> Result<(), StartError> {
        let (fs, stray, target) = (&*self.fs, self.default_wal(), &self.dir.wal);
        let is_copied =
            case.scan.origin() == Origin::Restored && case.scan.metadata == self.stray_wal()?;
        if !is_copied && varve_raftnode::has_wal(&self.fs, target)? {
            let unused = self.plan_quarantine(std::slice::from_ref(target))?;
            self.quarantine(&unused, &mut case.journal)?;
        }
        durable::create_dir_all(fs, target, 0o700).map_err(unusable(target))?;
        for name in fs.read_dir(&stray).map_err(unusable(&stray))? {
            let (from, to) = (stray.join(&name), target.join(&name));
            if from.extension().is_none_or(|extension| extension != "wal") {
                continue;
            }
            if !is_copied {
                let bytes = fs.read(&from).map_err(unusable(&from))?;
                durable::write_file(fs, &to, &bytes, 0o600).map_err(unusable(&to))?;
            }
            fs.remove_file(&from).map_err(unusable(&from))?;
        }
        fs.sync_dir(&stray).map_err(unusable(&stray))?;
        tracing::warn!(from = %stray.display(), to = %target.display(), "moved the restored WAL to --wal-dir");
        Ok(())
    }
}
