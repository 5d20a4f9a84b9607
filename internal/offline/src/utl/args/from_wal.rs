//! The flags that select a snapshot and a WAL.
use std::path::PathBuf;

use clap::{ArgGroup, Args};

use crate::dump_wal::ReplayFlags;

const ARCHIVE_FLAGS: [&str; 5] = [
    "from",
    "archive_key_file",
    "parallel",
    "to_time",
    "timeline",
];

// clap drops a `requires` whose target conflicts with a given flag, so each of these must conflict with `--from` itself.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("with_wal").multiple(true).conflicts_with_all(ARCHIVE_FLAGS).args([
    "replay", "sources", "source_wal_dir", "include_uncommitted", "skip_hash_check", "allow_unproven", "ignore_database",
    "temp_dir"]))]
pub(crate) struct FromWal {
    /// Snapshot to roll forward with the WAL in SOURCE, instead of restoring from an archive
    #[arg(
        id = "replay",
        long = "snapshot",
        value_name = "FILE",
        requires = "sources"
    )]
    pub(crate) snapshot: Option<PathBuf>,
    /// A snapshot file to restore, as `snapshot restore` does. With --snapshot: a member's data directory, its WAL
    /// directory, or WAL segments. They are only read
    #[arg(value_name = "SOURCE", requires = "replay")]
    pub(crate) sources: Vec<PathBuf>,
    /// WAL directory of the SOURCE data directory [default: member/wal in it]
    #[arg(long, value_name = "DIR", requires = "replay")]
    pub(crate) source_wal_dir: Option<PathBuf>,
    /// Also apply the WAL's last entries that are not known to be committed
    #[arg(long, requires = "replay")]
    pub(crate) include_uncommitted: bool,
    /// Skip the snapshot's checksum (required for a database copied from a data directory)
    #[arg(long, requires = "replay")]
    pub(crate) skip_hash_check: bool,
    #[command(flatten)]
    pub(crate) flags: ReplayFlags,
}
