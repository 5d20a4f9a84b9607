//! `etcd-dump-wal`: what stands in a write-ahead log, of etcd or of Varve.
//!
//! Read-only: nothing is locked, written or renamed, so a live member's directory may be looked at. The
//! default listing and `--raw` print what `etcd-dump-logs` of 3.6 prints; `--json`, `--stat`, `--verify` and
//! the filters are ours. Where the log is damaged, everything before the damage is shown, then where and
//! why it stops. No output has passwords or tokens. `--skip-corrupt` continues instead, and reports each gap.
//!
//! The log is read by `wal_reader`, and replayed by `varve-state` for `--outcomes` and `--deleted`. This module
//! selects, decodes and prints.
use anyhow::{Result, ensure};

mod args;
mod decoder;
mod deleted;
mod filter;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub(crate) mod json;
mod list;
mod listing;
mod outcome;
mod raw;
mod replay;
mod start;
mod stat;
pub(crate) mod text;
pub(crate) mod verify;

pub use args::Cli;
pub use replay::ReplayFlags;

use crate::console::Console;
use crate::wal_reader::{Place, log, mask, place, request, schema, steady, tolerant, tree};
use args::Mode;
use place::file_name;

/// Does what the command line asks; false when the log is damaged.
///
/// Errors: the command line makes no sense, or the system refuses to read.
pub fn run(cli: &Cli, console: &mut Console<'_>) -> Result<bool> {
    let place = Place::find(&cli.paths, cli.wal_dir.as_deref())?;
    ensure!(
        cli.start_snap.is_none() || place.snap.is_some(),
        "--start-snap requires a data directory; use --start-index with segments or a WAL directory"
    );
    place.print_notes(console)?;
    match cli.mode() {
        Mode::Raw => raw::run(cli, &place, console),
        Mode::Stat => stat::run(cli, &place, console),
        Mode::Verify => verify::run(&place, cli.json, console),
        Mode::Deleted => deleted::run(cli, &place, console),
        Mode::List => list::run(cli, &place, console),
        Mode::Json => json::run(cli, &place, console),
    }
}
