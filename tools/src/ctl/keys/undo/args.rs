//! The flags of `undo`.
use std::ffi::{OsStr, OsString};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, value_parser};
use varve_settings::time::PointInTime;

use super::files::is_stored;
use super::filter::Filter;
use super::options::WriteFlags;
use crate::ctl::failure::Failure;
use crate::dump_wal::ReplayFlags;
use crate::flags::values::duration;

#[derive(Debug, Args)]
pub(super) struct UndoArgs {
    /// Key to restore, or the prefix with --prefix.
    #[arg(value_name = "KEY", required = true, num_args = 1, action = clap::ArgAction::Set)]
    args: Vec<OsString>,
    /// Restore all keys that start with KEY.
    #[arg(long)]
    pub(super) prefix: bool,
    #[command(flatten)]
    pub(super) filter: Filter,
    /// Revision to restore: the last one before the mistake.
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(1..))]
    pub(super) rev: Option<i64>,
    /// Point in time to restore, instead of --rev: 2026-12-24T18:00:00Z, or -10m for ten minutes
    /// ago. Requires a Varve server or --archive.
    #[arg(long, value_name = "TIME", conflicts_with = "rev")]
    pub(super) at_time: Option<String>,
    /// Last revision of the mistake. Reverts deletes, updates and new keys up to this revision,
    /// and keeps later changes.
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(1..))]
    pub(super) until_rev: Option<i64>,
    /// Write the changes. Without this flag, undo only previews them.
    #[arg(long)]
    pub(super) apply: bool,
    /// Plan against this revision, as printed by a preview. Keys that have changed since are
    /// conflicts, even with --overwrite or --delete-new.
    #[arg(long, value_name = "N", value_parser = value_parser!(i64).range(1..))]
    pub(super) as_of_rev: Option<i64>,
    #[command(flatten)]
    pub(super) write: WriteFlags,
    /// Delete keys that did not exist at the restored revision.
    #[arg(long)]
    pub(super) delete_new: bool,
    /// Time to wait before checking that the restored keys still exist (default 5s for Kubernetes
    /// objects, otherwise 0s).
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(super) read_back_after: Option<Duration>,
    /// Maximum number of keys per transaction. Lowered automatically to fit the server's limit.
    #[arg(long, value_name = "N", default_value = "128")]
    pub(super) max_txn_ops: NonZeroUsize,
    /// Read the old state from a snapshot, or with --rev, a data directory or a WAL.
    /// Also accepts the files that `import` reads.
    #[arg(
        long,
        value_name = "PATH",
        group = "replay",
        conflicts_with = "at_time"
    )]
    pub(super) from: Option<PathBuf>,
    /// WAL directory of the data directory in --from (default member/wal in it).
    #[arg(long, value_name = "DIR", requires = "from", conflicts_with_all = ["archive", "at_time"])]
    pub(super) wal_dir: Option<PathBuf>,
    /// Snapshot to replay the WAL over, if the member has compacted --rev.
    #[arg(long, value_name = "SNAPSHOT", requires = "from", conflicts_with_all = ["archive", "at_time"])]
    pub(super) base: Option<PathBuf>,
    /// Also restore values that `etcd-dump-wal --deleted` could not confirm.
    #[arg(long, requires = "from", conflicts_with_all = ["archive", "at_time"])]
    pub(super) unconfirmed: bool,
    /// Accept an export that lacks its first or last record, or a limited response of etcdctl.
    #[arg(long, requires = "from", conflicts_with_all = ["archive", "at_time"])]
    pub(super) partial: bool,
    /// Read the old state from this archive instead of the server's history. Accepts the URL and
    /// environment variables of `varve --archive`.
    #[arg(long, value_name = "URL", group = "replay")]
    pub(super) archive: Option<String>,
    /// File with the age secret keys of an encrypted archive.
    #[arg(
        long,
        value_name = "FILE",
        requires = "archive",
        conflicts_with = "from"
    )]
    pub(super) archive_key_file: Option<PathBuf>,
    /// Use the archive history that contains this timeline (see `varveutl archive list`). Required
    /// if several histories fit.
    #[arg(
        long,
        value_name = "NAME",
        requires = "archive",
        conflicts_with = "from"
    )]
    pub(super) timeline: Option<String>,
    #[command(flatten)]
    pub(super) flags: ReplayFlags,
    /// Accept a backup of another or an unknown cluster. Its leases count as expired.
    #[arg(long, requires = "replay")]
    pub(super) allow_other_cluster: bool,
}

impl UndoArgs {
    pub(super) fn key(&self) -> &OsStr {
        self.args.first().map_or(OsStr::new(""), |key| key)
    }

    /// The path in `--from`, if it is a file of JSON records.
    pub(super) fn lines(&self) -> Option<&Path> {
        self.from.as_deref().filter(|path| !is_stored(path))
    }

    pub(super) fn time(&self) -> Result<Option<PointInTime>, Failure> {
        let parse = |text: &str| {
            PointInTime::parse(text)
                .map_err(|error| Failure::arguments(format!("--at-time {text}: {error}")))
        };
        self.at_time.as_deref().map(parse).transpose()
    }

    pub(super) fn validate(&self) -> Result<(), Failure> {
        let problem = if self.args.len() != 1 {
            "undo command needs exactly one key"
        } else if self.key().is_empty() && !self.prefix {
            "the key is empty; add --prefix to select all keys"
        } else if self.filter.is_set() && !self.prefix {
            "--match, --exclude, --kind and --kubernetes-namespace need --prefix"
        } else if self.lines().is_some()
            && (self.rev.or(self.until_rev).is_some() || self.delete_new || self.base.is_some())
        {
            "--from is not a snapshot, a data directory or a WAL, which --rev, --until-rev, --delete-new and --base require"
        } else if self.time()?.is_none()
            && self.rev.is_none()
            && (self.from.is_none() || self.until_rev.is_some())
        {
            "undo command needs --rev or --at-time; `varvectl history KEY` lists a key's revisions"
        } else if self.until_rev.is_some() && self.until_rev <= self.rev {
            "--until-rev must be greater than --rev, which is the last revision before the mistake"
        } else {
            return Ok(());
        };
        Err(Failure::arguments(problem))
    }
}
