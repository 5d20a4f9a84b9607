//! Hashes by which members compare their content; all CRC-32C, and equal to etcd's.
//!
//! `HashKV(r)` covers what a store compacted no further than `r` must hold; the hash of a compaction
//! covers what it kept, and answers `HashKV` at that very revision for as long as it is remembered; the
//! plain hash covers every bucket. Computed on the caller's thread from a view, the compaction's hash in
//! the background (docs/formats/mvcc-keys.md, "Hashes").

use bytes::Bytes;
use varve_backend::{Backend, Direction, KeyRange, Snapshot};

use crate::error::{Error, Result};
use crate::index::IndexView;
use crate::read::ReadView;
use crate::rebuild::rows_between;
use crate::record::Record;
use crate::revision::{Revision, RowKey};
use crate::schema::{self, KEY, META};

pub(crate) mod compaction;

/// Keys of bucket `meta` that may differ between equal members.
const VOLATILE: [&str; 3] = [
    schema::META_CONSISTENT_INDEX,
    schema::META_TERM,
    schema::META_STORAGE_VERSION,
];

/// A hash of the `key` bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    /// The hash.
    pub hash: u32,
    /// The compaction revision at which the hashed history starts, or -1 if there is none.
    pub compact_revision: i64,
    /// The last revision that the hash covers.
    pub hash_revision: i64,
    /// The store's revision at the time of the call.
    pub current_revision: i64,
}

fn append_row(hash: u32, key: &[u8], value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(hash, key), value)
}

/// The two differ only at a revision that deletes and recreates every live key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rules {
    /// Those of etcd 3.4.34, 3.5.16 and later.
    Etcd,
    /// Those of every release's archives and state comparisons.
    Stable,
}

/// The hash of bucket `key` at `revision`. `None` if `proceed`, which is called for each row, returns false.
fn hash_kv(
    view: &ReadView,
    revision: i64,
    rules: Rules,
    proceed: &dyn Fn() -> bool,
) -> Result<Option<HashKv>> {
    let (current, compacted) = (view.revision(), view.compact_revision());
    if revision > 0 && revision < compacted {
        return Err(Error::Compacted);
    }
    if revision > current {
        return Err(Error::FutureRevision);
    }
    let at = if revision == 0 { current } else { revision };
    let index = &view.published.index;
    // With nothing to keep, etcd skips nothing; of that, what a compaction under way has yet to
    // delete is left out here, so that the hash does not depend on how far it has come.
    let keeps_something =
        index.any_at(at)? && (rules == Rules::Stable || !etcd_overlooks_all_keys(view, at)?);
    let mut hash = crc32c::crc32c(KEY.as_bytes());
    let range = KeyRange {
        start: RowKey::put(Revision::new(0, 0)).encode(),
        end: at
            .max(-1)
            .checked_add(1)
            .map(|end| RowKey::put(Revision::new(end, 0)).encode()),
    };
    let mut rows = view.view.scan(KEY, &range, Direction::Forward)?;
    while let Some((key, value)) = rows.next()? {
        if !proceed() {
            return Ok(None);
        }
        let row = RowKey::decode(&key)?;
        if row.revision.main <= compacted {
            let kept = if keeps_something {
                is_kept(index, row, &value, at)?
            } else {
                survives(index, row, &value, compacted)?
            };
            if !kept {
                continue;
            }
            if row.tombstone && row.revision.main == compacted {
                continue;
            }
        }
        hash = append_row(hash, &key, &value);
    }
    Ok(Some(HashKv {
        hash,
        compact_revision: compacted,
        hash_revision: at,
        current_revision: current,
    }))
}

impl ReadView {
    /// Like [`Store::hash_kv_while`](crate::store::Store::hash_kv_while), but never returns the remembered hash of a compaction.
    #[doc(hidden)]
    pub fn hash_kv_while(
        &self,
        revision: i64,
        proceed: &dyn Fn() -> bool,
    ) -> Result<Option<HashKv>> {
        Error::heard(&self.view, hash_kv(self, revision, Rules::Etcd, proceed))
    }

    /// Like [`hash_kv_while`](Self::hash_kv_while), for a hash that is stored or compared with another Varve release's.
    #[doc(hidden)]
    pub fn stable_hash_kv_while(
        &self,
        revision: i64,
        proceed: &dyn Fn() -> bool,
    ) -> Result<Option<HashKv>> {
        Error::heard(&self.view, hash_kv(self, revision, Rules::Stable, proceed))
    }
}

/// etcd does not count a key as live at a revision that deleted and recreated it.
fn etcd_overlooks_all_keys(view: &ReadView, at: i64) -> Result<bool> {
    Ok(at > view.compact_revision()
        && view.published.index.all_recreated_at(at)?
        && !etcd_may_lack_rows(view)?)
}

/// etcd's compaction loses the puts that recreate a key in the compaction's own revision. Ours removes their
/// tombstones instead, and only a gap in the sub-revisions remains. For a client that always recreates the same keys,
/// etcd then has no compacted rows to hash.
fn etcd_may_lack_rows(view: &ReadView) -> Result<bool> {
    let compacted = view.compact_revision();
    if compacted < 1 {
        return Ok(false);
    }
    let range = rows_between(Some(compacted - 1), compacted);
    let mut rows = view.view.scan(KEY, &range, Direction::Forward)?;
    let mut survivors = 0;
    while let Some((key, value)) = rows.next()? {
        let row = RowKey::decode(&key)?;
        if survives(&view.published.index, row, &value, compacted)? {
            if !row.tombstone && row.revision.sub > survivors {
                return Ok(true);
            }
            survivors += 1;
        }
    }
    Ok(false)
}

/// Whether the row is what a reader at `at` finds under its key.
fn is_kept(index: &IndexView, row: RowKey, value: &[u8], at: i64) -> Result<bool> {
    let key = &value[Record::of_row(row, value)?.key];
    let found = index.get(key, at)?;
    Ok(found.is_some_and(|found| found.revision == row.revision && !row.tombstone))
}

/// Whether a compaction at `at` leaves the row.
fn survives(index: &IndexView, row: RowKey, value: &[u8], at: i64) -> Result<bool> {
    let key = &value[Record::of_row(row, value)?.key];
    let newest = index.write_at(key, at)?;
    Ok(newest.is_some_and(|entry| entry.row() == row)
        && (!row.tombstone || row.revision.main == at))
}

/// The hash of every bucket, without the numbers that differ between equal members. Commits first.
pub(crate) fn hash_all(backend: &Backend) -> Result<u32> {
    backend.commit_or_defer()?;
    let view = backend.view();
    let mut hash = 0;
    for bucket in schema::ALL_BUCKETS {
        if view.has_bucket(bucket)? {
            let mut pairs = view.scan(bucket, &KeyRange::all(), Direction::Forward)?;
            hash = append_bucket(hash, bucket.as_bytes(), || pairs.next())?;
        }
    }
    Ok(hash)
}

/// Reads and hashes the entire database, like the `Hash` RPC of etcd's maintenance service. Equal
/// contents have equal hashes on every engine.
///
/// ```
/// use varve_mvcc::backend::{Engine, MemoryEngine};
///
/// let empty = MemoryEngine::new();
/// assert_eq!(varve_mvcc::store::hash_snapshot(&*empty.snapshot()?)?, 0);
/// # Ok::<(), varve_mvcc::Error>(())
/// ```
pub fn hash_snapshot(snapshot: &dyn Snapshot) -> Result<u32> {
    let mut hash = 0;
    for name in snapshot.buckets()? {
        let mut pairs = snapshot.scan_bucket_name(&name, &KeyRange::all(), Direction::Forward)?;
        hash = append_bucket(hash, &name, || pairs.next())?;
    }
    Ok(hash)
}

fn append_bucket(
    hash: u32,
    name: &[u8],
    mut next: impl FnMut() -> varve_backend::Result<Option<(Bytes, Bytes)>>,
) -> Result<u32> {
    let mut hash = crc32c::crc32c_append(hash, name);
    while let Some((key, value)) = next()? {
        let volatile = VOLATILE.iter().any(|name| name.as_bytes() == &key[..]);
        if !(volatile && name == META.as_bytes()) {
            hash = append_row(hash, &key, &value);
        }
    }
    Ok(hash)
}
