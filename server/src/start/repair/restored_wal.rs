//! A restore without `--wal-dir` leaves its WAL in `member/wal`, where a server with that flag does not look.
use std::path::PathBuf;

use varve_proto::etcdserverpb::Metadata;
use varve_state::StartError;
use varve_state::data_dir::{DataDir, unusable};
use varve_vfs::durable;

use super::Repair;
use super::identity::is_same_directory;
use crate::member::history::{Depth, FIRST_TERM, LogScan};
use crate::peers::routes::Origin;

impl Repair<'_> {
    /// Whether the `.snap` file of a restore is still there.
    pub(super) fn has_restore_snapshot(&self) -> Result<bool, StartError> {
        let (snap, prefix) = (&self.dir.snap, format!("{FIRST_TERM:016x}-"));
        if !self.fs.exists(snap).map_err(unusable(snap))? {
            return Ok(false);
        }
        let names = self.fs.read_dir(snap).map_err(unusable(snap))?;
        Ok(names.iter().any(|name| name.starts_with(&prefix)))
    }

    fn default_wal(&self) -> PathBuf {
        DataDir::new(&self.dir.root, None).wal
    }

    /// The IDs in a WAL that a restore wrote outside the configured directory, and that has never run.
    pub(super) fn stray_wal(&self) -> Result<Option<Metadata>, StartError> {
        let dir = self.default_wal();
        if self.config.wal_dir.is_none()
            || !varve_raftnode::has_wal(&self.fs, &dir)?
            || is_same_directory(&self.fs, &dir, &self.dir.wal)
        {
            return Ok(None);
        }
        let scan = LogScan::read(&self.fs, &dir, Depth::Beginning);
        let scan = scan.map_err(varve_raftnode::Error::from)?;
        let is_fresh = scan.origin() == Origin::Restored && !scan.has_run;
        Ok(scan.metadata.filter(|_| is_fresh))
    }

    /// Moves the stray WAL to the configured directory. It has one segment, so it appears there atomically.
    pub(super) fn move_stray_wal(&self) -> Result<(), StartError> {
        let (fs, stray, target) = (&*self.fs, self.default_wal(), &self.dir.wal);
        // After an interrupted move, only the removal is left.
        let is_copied = varve_raftnode::has_wal(&self.fs, target)?;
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
