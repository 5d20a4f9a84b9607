//! The flags that select an archive and a recovery target.
use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::{Args, Subcommand};
use varve_archive::{Archive, Keys, Repository, Target, unix_ms};
use varve_settings::time::PointInTime;

#[derive(Debug, Subcommand)]
pub enum ArchiveCommand {
    /// List histories with their restorable ranges and gaps
    List(Location),
    /// Run a trial restore and compare it with the member's hashes; exit with 1 on failure
    Verify(Verify),
    /// Create a key file for `varve --archive-key-file`
    Keygen {
        /// File to create
        file: PathBuf,
    },
}

#[derive(Args, Debug)]
pub struct Location {
    /// Archive URL, as passed to `varve --archive`; uses the same environment variables
    #[arg(long, value_name = "URL")]
    pub(super) from: String,
    /// File with the age secret keys of an encrypted archive
    #[arg(long, value_name = "FILE")]
    archive_key_file: Option<PathBuf>,
    /// Number of parallel downloads [default: 32 for object storage, 1 for a directory]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    parallel: Option<u16>,
}

impl Location {
    pub(crate) fn open(&self) -> Result<Archive> {
        self.open_with(self.archive_key_file.as_deref())
    }

    /// Without `--archive-key-file`, uses `key_file` if the archive needs a key. A new member's key may not exist yet.
    pub(crate) fn open_or_decrypt(&self, key_file: Option<&Path>) -> Result<Archive> {
        let archive = self.open()?;
        if self.archive_key_file.is_none() && key_file.is_some() && archive.check_keys().is_err() {
            return self.open_with(key_file);
        }
        Ok(archive)
    }

    fn open_with(&self, key_file: Option<&Path>) -> Result<Archive> {
        let keys = key_file.map(Keys::load).transpose()?;
        let mut repository = Repository::for_reading(&self.from)?.with_keys(keys);
        if let Some(parallel) = self.parallel {
            repository = repository.with_concurrency(parallel.into());
        }
        Ok(Archive::read(repository)?)
    }
}

#[derive(Args, Debug)]
pub(crate) struct RecoveryTarget {
    /// Last revision to restore [default: the latest]
    #[arg(long, value_name = "N", group = "target")]
    to_revision: Option<i64>,
    /// Point in time to restore to: 2026-12-24T18:00:00Z, "2026-12-24 19:00 +0100", or -10m for ten minutes ago
    #[arg(long, value_name = "TIME", group = "target", value_parser = PointInTime::parse)]
    to_time: Option<PointInTime>,
    /// Last Raft index to restore, as printed by an earlier restore
    #[arg(long, value_name = "N", group = "target")]
    to_index: Option<u64>,
    /// Use the history that contains this timeline (see `archive list`); required if several histories fit
    #[arg(long, value_name = "NAME")]
    pub(crate) timeline: Option<String>,
}

impl RecoveryTarget {
    pub(crate) fn target(&self) -> Target {
        let time = self.to_time.map(|time| match time {
            PointInTime::At(time_ms) => time_ms,
            PointInTime::Ago(ago) => {
                unix_ms().saturating_sub(ago.as_millis().try_into().unwrap_or(u64::MAX))
            }
        });
        let explicit = self
            .to_revision
            .map(Target::Revision)
            .or(self.to_index.map(Target::Index));
        explicit
            .or(time.map(Target::Time))
            .unwrap_or(Target::Latest)
    }
}

#[derive(Args, Debug)]
pub struct Verify {
    #[command(flatten)]
    pub(super) location: Location,
    #[command(flatten)]
    pub(super) target: RecoveryTarget,
    /// Replay from the oldest base snapshot instead of the newest, to check the whole retention period
    #[arg(long)]
    pub(super) full: bool,
    /// Directory with enough free space for a temporary copy of the database [default: $TMPDIR]
    #[arg(long, value_name = "DIR")]
    pub(super) temp_dir: Option<PathBuf>,
}
