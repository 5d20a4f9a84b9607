//! Compares a peer's unconfirmed database with the intact rows of the one that it would replace.
//!
//! If they differ, nothing shows which one is wrong, and the copy would hide the difference from later comparisons.
use std::path::Path;

use bytes::Bytes;
use varve_backend::{Bucket, Engine as _, Snapshot};
use varve_mvcc::schema;
use varve_state::StartError;
use varve_state::database::Database;

use super::cross_check::{AUTH_REVISION, newest_revision, revision};
use super::stored::salvage;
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
    let newest = newest_revision(&*other)?;
    let compacted = other.get(schema::META, schema::META_SCHEDULED_COMPACT.as_bytes())?;
    let compacted = compacted.and_then(|row| revision(&row));
    // A revision never changes, but may be compacted or not reached yet.
    if pair.differs(schema::KEY, |row| {
        compacted < revision(row) && revision(row) <= newest
    })? {
        return Ok(true);
    }
    // Other rows do change, so they are comparable only at the same version.
    let applied_index = schema::META_CONSISTENT_INDEX.as_bytes();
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
