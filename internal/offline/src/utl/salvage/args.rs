//! The flags of `varveutl salvage`.
use std::path::PathBuf;

use clap::Args;

const EXIT_CODES: &str = "\
Exit codes:
  0  complete: checksums confirm that the snapshot has all data
  1  no snapshot was written
  2  incomplete: the snapshot was written, but data is or may be lost
  3  unverified: the snapshot was written and no loss was found, but a loss cannot be ruled out";

/// What to salvage.
#[derive(Args, Debug)]
#[command(after_help = EXIT_CODES)]
pub struct Salvage {
    /// Data directory of a stopped member, database file or snapshot file; never modified
    #[arg(value_name = "PATH")]
    pub(super) input: PathBuf,
    /// Snapshot file to create; must not exist, and must be outside the data directory
    #[arg(short, long, value_name = "FILE")]
    pub(super) output: PathBuf,
    /// WAL directory to check for unapplied writes [default: member/wal in the data directory]
    #[arg(long, value_name = "DIR")]
    pub(super) wal_dir: Option<PathBuf>,
    /// Disable authentication in the snapshot, if the root user was lost or the cluster did not use it.
    /// Otherwise, it is enabled whenever the corruption may have affected its setting
    #[arg(long)]
    pub(super) disable_auth: bool,
}
