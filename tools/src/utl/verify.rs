//! `verify`: whether a member could start from a data directory and would find all that it had.
//!
//! The log and the database are checked as by `etcd-dump-wal --verify` and `etcd-dump-db check`, and then held against
//! each other.
use std::ffi::OsString;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use clap::Parser as _;
use varve_mvcc::schema;
use varve_wal::Wal;

use crate::console::Console;
use crate::dump_db::{self, DbFile};
use crate::dump_wal;
use crate::look_fs::LookFs;

/// Checks a data directory. An error when something is wrong with it.
pub(super) fn run(
    data_dir: &Path,
    wal_dir: Option<&Path>,
    console: &mut Console<'_>,
) -> Result<()> {
    let mut log = vec!["etcd-dump-wal".into(), "--verify".into()];
    if let Some(wal_dir) = wal_dir {
        let mut flag = OsString::from("--wal-dir=");
        flag.push(wal_dir);
        log.push(flag);
    }
    log.extend(["--".into(), data_dir.into()]);
    let database: [OsString; 4] = [
        "etcd-dump-db".into(),
        "check".into(),
        "--".into(),
        data_dir.into(),
    ];
    let log_is_sound = dump_wal::run(&dump_wal::Cli::try_parse_from(log)?, console)?;
    let database_is_sound = dump_db::run(&dump_db::Cli::try_parse_from(database)?, console)?;
    if !log_is_sound || !database_is_sound {
        bail!("{} is corrupt", data_dir.display());
    }
    let below = data_dir.join("member/wal");
    let span = Span::of_log(wal_dir.unwrap_or(&below))?;
    let contained = contained(data_dir)?;
    span.check(contained)?;
    writeln!(
        console.out,
        "OK: the database has applied WAL entries up to index {contained} of {}",
        span.last
    )?;
    Ok(())
}

/// What a start reads of a log.
#[derive(Clone, Copy, Debug)]
struct Span {
    /// Index of the newest raft snapshot.
    snapshot: u64,
    /// Index of the last entry.
    last: u64,
}

impl Span {
    fn of_log(dir: &Path) -> Result<Self> {
        let fs = LookFs::shared();
        let newest = Wal::valid_snapshot_entries(&fs, dir)?.pop();
        let start = newest.unwrap_or_default();
        let entries = Wal::open_read_only(&fs, dir, &start)?.read_all()?.entries;
        Ok(Self {
            snapshot: start.index,
            last: entries.last().map_or(start.index, |entry| entry.index),
        })
    }

    /// The database must reach into what the log still has.
    fn check(self, contained: u64) -> Result<()> {
        let Self { snapshot, last } = self;
        if contained < snapshot {
            bail!(
                "the database's consistent index is {contained}, but the latest Raft snapshot is at \
         {snapshot}: the entries in between are missing"
            );
        }
        if contained > last {
            bail!(
                "the database's consistent index is {contained}, but the WAL ends at {last}: the WAL is truncated"
            );
        }
        Ok(())
    }
}

/// Index of the newest entry whose effect is in the database.
fn contained(data_dir: &Path) -> Result<u64> {
    let file = DbFile::locate(data_dir, std::time::Duration::ZERO, false)?;
    let key = schema::META_CONSISTENT_INDEX.as_bytes();
    let index = file.look(|snapshot| snapshot.get(schema::META, key))?;
    let Some(index) = index else { return Ok(0) };
    let bytes = index[..].try_into();
    let bytes =
        bytes.with_context(|| format!("consistent_index has {} bytes, expected 8", index.len()))?;
    Ok(u64::from_be_bytes(bytes))
}
