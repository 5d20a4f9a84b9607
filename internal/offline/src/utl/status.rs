//! `snapshot status`: checks a snapshot as a restore would, and prints what it holds.
use std::collections::HashSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use prost::Message as _;
use varve_backend::{Direction, Engine as _, KeyRange, Snapshot};
use varve_mvcc::schema;
use varve_mvcc::store::RowKey;
use varve_proto::mvccpb::KeyValue;
use varve_syntax::human_bytes;

use super::print::{self, Column, Format};
use crate::console::Console;
use crate::dump_db::{DbFile, Verdict};

/// What a database holds.
#[derive(Debug, Default)]
struct Status {
    /// CRC-32C over names of buckets, keys and values.
    hash: u32,
    revision: i64,
    /// Keys that exist at that revision.
    keys: HashSet<Bytes>,
    bytes: u64,
    /// Empty for a database of etcd 3.5 or older.
    version: String,
}

/// Prints the status of a snapshot, a database or a data directory.
pub(super) fn run(
    path: &Path,
    format: Format,
    timeout: Duration,
    console: &mut Console<'_>,
) -> Result<()> {
    let file = DbFile::locate(path, timeout, console.is_watched())?;
    file.check_has_no_foreign_records()?;
    file.warn_of_caveats(None, console)?;
    let verdict = Verdict::of(&file)?;
    verdict.require_restorable(console)?;
    verdict.warn_of_origin(console)?;
    let status = read(&file)?;
    let (hash, bytes) = (status.hash, status.bytes);
    let columns = vec![
        Column::new(["hash", "Hash", "hash"], hash).shown_as(format!("{hash:x}")),
        Column::new(["revision", "Revision", "revision"], status.revision),
        Column::new(["total keys", "Keys", "totalKey"], status.keys.len()),
        Column::new(["total size", "Size", "totalSize"], bytes).shown_as(human_bytes(bytes)),
        Column::new(["version", "Version", "version"], status.version),
    ];
    print::row(columns, format, console)
}

fn read(file: &DbFile) -> Result<Status> {
    match file.lsm()? {
        Some(engine) => Status::of(&*engine.snapshot()?, engine.sizes().total_bytes)?,
        None => file.consistent(|reading| Status::of(&reading.snapshot, reading.used_bytes()))?,
    }
}

impl Status {
    /// Reads a database that takes `bytes`. The outer error is that of reading, the inner one that of a row.
    fn of(snapshot: &dyn Snapshot, bytes: u64) -> varve_backend::Result<Result<Self>> {
        let mut status = Self {
            bytes,
            ..Self::default()
        };
        if let Some(version) =
            snapshot.get(schema::META, schema::META_STORAGE_VERSION.as_bytes())?
        {
            status.version = String::from_utf8_lossy(&version).into_owned();
        }
        for bucket in snapshot.buckets()? {
            status.hash = crc32c::crc32c_append(status.hash, &bucket);
            let holds_rows = bucket == schema::KEY.as_bytes();
            let mut pairs =
                snapshot.scan_bucket_name(&bucket, &KeyRange::all(), Direction::Forward)?;
            while let Some((key, value)) = pairs.next()? {
                let hash = crc32c::crc32c_append(status.hash, &key);
                status.hash = crc32c::crc32c_append(hash, &value);
                if holds_rows && let Err(error) = status.row(&key, value) {
                    return Ok(Err(error));
                }
            }
        }
        Ok(Ok(status))
    }

    fn row(&mut self, key: &[u8], value: Bytes) -> Result<()> {
        let place = || format!("row {}", key.escape_ascii());
        let row = RowKey::decode(key).with_context(place)?;
        self.revision = row.revision.main;
        let key = KeyValue::decode(value).with_context(place)?.key;
        if row.tombstone {
            self.keys.remove(&key);
        } else if !self.keys.contains(&key) {
            // A copy: the key must not keep the page it was read from.
            self.keys.insert(Bytes::copy_from_slice(&key));
        }
        Ok(())
    }
}
