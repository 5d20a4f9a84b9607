//! `hashkv`: the hash by which members compare their key spaces, from files alone.
use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use super::print::{self, Column, Format};
use crate::console::Console;
use crate::dump_db::{DbFile, hash_kv};

/// Prints the hash of a snapshot, a database or a data directory at a revision; 0 is the newest.
pub(super) fn run(
    path: &Path,
    revision: i64,
    format: Format,
    timeout: Duration,
    console: &mut Console<'_>,
) -> Result<()> {
    let file = DbFile::locate(path, timeout, console.is_watched())?;
    file.warn_of_caveats(None, console)?;
    let found = hash_kv(&file, revision)?;
    let columns = vec![
        Column::new(["hash", "Hash", "hash"], found.hash),
        Column::new(["hash revision", "Hash revision", "hashRevision"], found.at),
        Column::new(
            ["compact revision", "Compact revision", "compactRevision"],
            found.compacted,
        ),
    ];
    print::row(columns, format, console)?;
    console.out.flush()?;
    file.check(console)
}
