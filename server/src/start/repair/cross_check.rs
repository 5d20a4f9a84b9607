//! Compares a database that was rebuilt from the WAL with what is readable of the old one.
//!
//! A WAL that starts at index 1 does not prove that the database started empty: etcd begins a new WAL over any database
//! that it finds. The keys from before that are not in the WAL, and all later revisions are shifted.
use std::path::Path;

use bytes::Bytes;
use varve_backend::{Direction, Engine as _, KeyRange};
use varve_mvcc::{Pair, RowKey, schema};
use varve_state::StartError;
use varve_state::database::Database;

use super::stored::salvage;

/// Whether the database at `rebuilt`, which has applied at least as much as `old`, has the same history.
pub(super) fn has_same_history(old: &Database, rebuilt: &Path) -> Result<bool, StartError> {
    let Some(path) = old.current_path()? else {
        return Ok(true);
    };
    let rebuilt = old.open_read_only(rebuilt)?.snapshot()?;
    let revision = |row: &[u8]| RowKey::decode(row).ok().map(|row| row.revision.main);
    let mut rows = rebuilt.scan(schema::KEY, &KeyRange::all(), Direction::Backward)?;
    let newest = rows.next()?.and_then(|(row, _)| revision(&row));
    let compacted = rebuilt.get(schema::META, schema::META_SCHEDULED_COMPACT.as_bytes())?;
    let newest = newest.max(compacted.and_then(|row| revision(&row)));

    // The old rows are not verified, so a single difference may be the corruption itself.
    let identity = |row: &Bytes| {
        let pair = Pair::decode(row).ok()?;
        Some((pair.key, pair.create_revision, pair.version))
    };
    let (mut balance, mut last, mut failure) = (0_i64, None, None);
    salvage(old, &path, schema::KEY, &mut |row, value| {
        last = revision(&row).or(last);
        match rebuilt.get(schema::KEY, &row) {
            Ok(Some(own)) if identity(&own) == identity(&value) => balance += 1,
            Ok(Some(_)) if identity(&value).is_some() => balance -= 1,
            Ok(_) => {}
            Err(error) => failure = Some(error),
        }
    });
    failure.map_or(
        Ok(balance >= 0 && last <= newest),
        |error| Err(error.into()),
    )
}
