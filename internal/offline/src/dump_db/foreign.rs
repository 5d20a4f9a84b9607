//! Tells another program's bbolt file from etcd's, whose rules its records need not follow.
use varve_backend::{Direction, KeyRange, Result, Snapshot};
use varve_mvcc::schema;
use varve_mvcc::store::RowKey;

use super::readable::{META_SESSION, is_valid};

/// Other programs also name a bucket `meta`, `key` or `members`, but not this many.
const CONCLUSIVE_BUCKETS: usize = 5;
/// `term` and `storageVersion` are left out, because other programs may use them too.
const OWN_META_KEYS: [&str; 5] = [
    schema::META_CONSISTENT_INDEX,
    schema::META_CONF_STATE,
    schema::META_SCHEDULED_COMPACT,
    schema::META_FINISHED_COMPACT,
    META_SESSION,
];
/// The rows that are examined at each end of the `key` bucket.
const SAMPLED_ROWS: usize = 64;

/// The number of etcd's bucket names that a database uses.
pub(super) fn known_buckets(tree: &dyn Snapshot) -> Result<usize> {
    let names = tree.buckets()?;
    let is_used = |known: &&varve_backend::Bucket| names.iter().any(|it| it == known.as_bytes());
    Ok(schema::ALL_BUCKETS.iter().filter(is_used).count())
}

/// Whether the file has data, but no sign of etcd's. One sign is enough, so damage does not make etcd's file foreign.
pub(super) fn is_foreign(tree: &dyn Snapshot) -> Result<bool> {
    let known = known_buckets(tree)?;
    if known >= CONCLUSIVE_BUCKETS {
        return Ok(false);
    }
    for name in OWN_META_KEYS {
        if tree.get(schema::META, name.as_bytes())?.is_some() {
            return Ok(false);
        }
    }
    let has_other_buckets = tree.buckets()?.len() > known;
    let has_own_layout = !has_other_buckets && tree.has_bucket(schema::META)?;
    for direction in [Direction::Forward, Direction::Backward] {
        let mut rows = tree.scan(schema::KEY, &KeyRange::all(), direction)?;
        for _ in 0..SAMPLED_ROWS {
            let Some((key, value)) = rows.next()? else {
                break;
            };
            // Any program's key can look like a revision, so that counts only among etcd's buckets.
            let is_revision = RowKey::decode(&key).is_ok_and(|row| row.encode() == key);
            let is_row = !value.is_empty() && is_valid(schema::KEY, &key, &value);
            if is_row || is_revision && has_own_layout {
                return Ok(false);
            }
        }
    }
    let mut has_data = has_other_buckets;
    for bucket in schema::ALL_BUCKETS {
        let mut pairs = tree.scan(bucket, &KeyRange::all(), Direction::Forward)?;
        has_data |= pairs.next()?.is_some();
    }
    Ok(has_data)
}
