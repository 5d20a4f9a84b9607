//! Compares an unconfirmed database, from a peer or the archive, with the intact rows of the one that it would replace.
//!
//! If they differ, nothing shows which one is wrong, and the copy would hide the difference from later comparisons.
use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use varve_backend::{Bucket, Engine as _, Snapshot};
use varve_mvcc::{RowKey, schema};
use varve_state::StartError;
use varve_state::database::Database;

use super::cross_check::{AUTH_REVISION, newest_revision, revision};
use super::stored::{number, salvage};
use crate::member::digest::replicated;

/// Whether a row that passes its checksum in `old` should be the same in the database at `file`, and is not.
pub(super) fn contradicts(old: &Database, file: &Path) -> Result<bool, StartError> {
    let (Some(path), Some(own)) = (old.current_path()?, unless_corrupt(old.inspect())?) else {
        return Ok(false);
    };
    let other = old.open_read_only(file)?;
    let (own, other) = (own.snapshot()?, other.snapshot()?);
    let pair = Pair {
        old,
        path: &path,
        own: &*own,
        other: &*other,
    };
    let applied_index = schema::META_CONSISTENT_INDEX.as_bytes();
    let index = |row: Option<Bytes>| row.as_ref().and_then(number);
    let own_index = index(pair.intact(schema::META, applied_index)?);
    let is_as_far =
        own_index.is_some() && own_index <= index(other.get(schema::META, applied_index)?);
    let newest = newest_revision(&*other)?;
    let compacted = other.get(schema::META, schema::META_SCHEDULED_COMPACT.as_bytes())?;
    let compacted = compacted.and_then(|row| revision(&row));
    // A revision never changes, but may be compacted or not reached yet.
    let must_exist =
        |row: &[u8]| compacted < revision(row) && (is_as_far || revision(row) <= newest);
    if pair.differs(schema::KEY, must_exist)?
        || compacted.map_or(Ok(false), |at| pair.lacks_live_row(at))?
    {
        return Ok(true);
    }
    // Other rows do change, so they are comparable only at the same version.
    for (bucket, (versions, version)) in [
        (schema::AUTH_ROLES, (schema::AUTH, AUTH_REVISION)),
        (schema::AUTH_USERS, (schema::AUTH, AUTH_REVISION)),
        (schema::LEASE, (schema::META, applied_index)),
    ] {
        if pair.intact(versions, version)? == other.get(versions, version)?
            && pair.differs(bucket, |_| true)?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

struct Pair<'a> {
    old: &'a Database,
    path: &'a Path,
    own: &'a dyn Snapshot,
    other: &'a dyn Snapshot,
}

impl Pair<'_> {
    fn intact(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, StartError> {
        unless_corrupt(self.own.get(bucket, key).map_err(StartError::from))
    }

    /// Whether the other database lacks a row that its compaction should have kept.
    fn lacks_live_row(&self, compacted: i64) -> Result<bool, StartError> {
        let (mut last_rows, mut newest) = (BTreeMap::<Vec<u8>, Vec<u8>>::new(), None);
        let is_whole = salvage(self.old, self.path, schema::KEY, &mut |row, value| {
            newest = newest.max(revision(&row));
            if revision(&row) <= Some(compacted)
                && let Ok(pair) = varve_mvcc::Pair::decode(&value)
                && !pair.key.is_empty()
            {
                let last = last_rows.entry(pair.key.to_vec()).or_default();
                if last[..] < row[..] {
                    *last = row.to_vec();
                }
            }
        });
        let finished = self.intact(schema::META, schema::META_FINISHED_COMPACT.as_bytes())?;
        // Otherwise, a write that this database does not show may have replaced the row.
        let knows_live_rows = finished.and_then(|row| revision(&row)) >= Some(compacted)
            || is_whole && newest >= Some(compacted);
        for row in last_rows.values().filter(|_| knows_live_rows) {
            if RowKey::decode(row).is_ok_and(|key| !key.tombstone)
                && self.other.get(schema::KEY, row)?.is_none()
                && self.intact(schema::KEY, row)?.is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn differs(
        &self,
        bucket: Bucket,
        must_exist: impl Fn(&[u8]) -> bool,
    ) -> Result<bool, StartError> {
        let compare = |key: &[u8]| {
            Ok(
                match (self.intact(bucket, key)?, self.other.get(bucket, key)?) {
                    (None, _) => false,
                    (Some(_), None) => must_exist(key),
                    (Some(own), Some(other)) => {
                        replicated(bucket, own) != replicated(bucket, other)
                    }
                },
            )
        };
        let mut result = Ok(false);
        // A scan would end at the first corrupt page.
        salvage(self.old, self.path, bucket, &mut |key, _| {
            if matches!(result, Ok(false)) {
                result = compare(&key);
            }
        });
        result
    }
}

fn unless_corrupt<T>(result: Result<Option<T>, StartError>) -> Result<Option<T>, StartError> {
    match result {
        Err(error) if error.is_database_damage() => Ok(None),
        result => result,
    }
}
