//! The hashes by which members compare their content, from the file alone.
//!
//! `Hash` covers every bucket; `HashKV` the rows of bucket `key` up to a revision, of those a compaction has
//! gone over only the ones it had to keep. Both are CRC-32C over names, keys and values
//! (docs/formats/mvcc-keys.md, "Hashes"); `varve-mvcc` computes the same from its index.
use std::collections::HashMap;
use std::path::Path;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use prost::Message as _;
use varve_backend::{Direction, KeyRange, Snapshot};
use varve_mvcc::store::RowKey;
use varve_mvcc::{Revision, schema};
use varve_proto::mvccpb::KeyValue;

use super::file::DbFile;
use crate::console::Console;

/// Prints the hash of all buckets.
pub(super) fn all(file: &DbFile, console: &mut Console<'_>) -> Result<()> {
    let hash = file.look(|snapshot| Ok(varve_mvcc::store::hash_snapshot(snapshot)))??;
    writeln!(
        console.out,
        "db path: {}\nHash: {hash}",
        file.path.display()
    )?;
    Ok(())
}

fn append(hash: u32, key: &[u8], value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(hash, key), value)
}

/// The hash of a key space, and what it covers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HashKv {
    pub(crate) hash: u32,
    /// The revision up to which rows were hashed.
    pub(crate) at: i64,
    /// The newest compaction that was accepted; -1 when there was none.
    pub(crate) compacted: i64,
    /// The newest revision.
    pub(crate) current: i64,
}

/// Prints the hash of the key space at a revision; 0 is the newest.
pub(super) fn kv(file: &DbFile, revision: i64, console: &mut Console<'_>) -> Result<()> {
    let HashKv {
        hash,
        at,
        compacted,
        current,
    } = hash_kv(file, revision)?;
    writeln!(
        console.out,
        "db path: {}\nHash: {hash}\nhash revision: {at}\ncompact revision: {compacted}\nrevision: {current}",
        file.path.display()
    )?;
    Ok(())
}

/// Returns the hash of the key space at a revision; 0 is the newest.
pub(crate) fn hash_kv(file: &DbFile, revision: i64) -> Result<HashKv> {
    file.check_has_no_foreign_records()?;
    let path = &file.path;
    let hash = |tree: &dyn Snapshot| {
        let bounds = Bounds::read(tree, path)?;
        let at = bounds.resolve(revision)?;
        Ok(HashKv {
            hash: hash_at(tree, path, at, bounds.compacted)?,
            at,
            compacted: bounds.compacted,
            current: bounds.current,
        })
    };
    file.look(|tree| Ok(hash(tree)))?
}

/// Between which revisions a store can be hashed.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    /// The newest revision; 1 when nothing was ever written.
    current: i64,
    /// The newest compaction that was accepted, as a start finishes it; -1 when there was none.
    compacted: i64,
}

impl Bounds {
    fn read(tree: &dyn Snapshot, path: &Path) -> Result<Self> {
        let mut rows = tree.scan(schema::KEY, &KeyRange::all(), Direction::Backward)?;
        let newest = rows.next()?.map(|(key, _)| key);
        let mut compactions = Vec::new();
        for key in [
            schema::META_SCHEDULED_COMPACT,
            schema::META_FINISHED_COMPACT,
        ] {
            compactions.extend(tree.get(schema::META, key.as_bytes())?);
        }
        let main = |key: Bytes| -> Result<i64> {
            let row = RowKey::decode(&key);
            let row = row
                .with_context(|| format!("failed to read the key bucket of {}", path.display()))?;
            Ok(row.revision.main)
        };
        let compacted = compactions
            .into_iter()
            .map(main)
            .try_fold(-1, |a, b| b.map(|b| a.max(b)))?;
        let newest = newest.map(main).transpose()?.unwrap_or_default();
        Ok(Self {
            current: newest.max(compacted).max(1),
            compacted,
        })
    }

    /// The revision that is asked for; the refusals are etcd's.
    fn resolve(&self, revision: i64) -> Result<i64> {
        if revision > 0 && revision < self.compacted {
            bail!("mvcc: required revision has been compacted");
        }
        if revision > self.current {
            bail!("mvcc: required revision is a future revision");
        }
        Ok(if revision == 0 {
            self.current
        } else {
            revision
        })
    }
}

/// The newest row of a key.
#[derive(Clone, Copy, Debug)]
struct Newest {
    at: RowKey,
    /// Among those the compaction went over.
    compacted: Option<RowKey>,
    /// Whether the key was live before the hashed revision.
    was_live: bool,
    /// Whether it was, and that revision deleted it.
    was_deleted: bool,
}

/// Whether a gap precedes a put of the compaction's own revision. The put may then have recreated a key, and etcd's
/// compaction loses such rows.
fn etcd_may_lack_rows(newest: &HashMap<Bytes, Newest>, compacted: i64) -> bool {
    let survivors = newest.values().filter_map(|newest| newest.compacted);
    let mut rows: Vec<_> = survivors
        .filter(|row| row.revision.main == compacted)
        .collect();
    rows.sort_unstable();
    (rows.iter().zip(0..)).any(|(row, earlier)| !row.tombstone && row.revision.sub > earlier)
}

fn hash_at(tree: &dyn Snapshot, path: &Path, at: i64, compacted: i64) -> Result<u32> {
    let newest = match compacted {
        ..0 => HashMap::new(),
        _ => newest_rows(tree, path, at, compacted)?,
    };
    // With nothing to keep, etcd leaves nothing out but what the compaction deletes.
    // It overlooks a key that revision `at` deleted and recreated.
    let overlooks = at > compacted && !etcd_may_lack_rows(&newest, compacted);
    let keeps_something = newest
        .values()
        .any(|newest| !(newest.at.tombstone || overlooks && newest.was_deleted));
    let mut hash = crc32c::crc32c(schema::KEY.as_bytes());
    each_row(tree, path, at, &mut |key, value, row| {
        if row.revision.main <= compacted {
            let newest = newest.get(&KeyValue::decode(value.clone())?.key);
            let kept = newest.is_some_and(|newest| {
                if keeps_something {
                    newest.at == row
                } else {
                    newest.compacted == Some(row)
                }
            });
            if !kept || row.tombstone {
                return Ok(());
            }
        }
        hash = append(hash, key, value);
        Ok(())
    })?;
    Ok(hash)
}

/// For every key the newest row up to `at`.
fn newest_rows(
    tree: &dyn Snapshot,
    path: &Path,
    at: i64,
    compacted: i64,
) -> Result<HashMap<Bytes, Newest>> {
    let mut newest = HashMap::new();
    each_row(tree, path, at, &mut |_, value, row| {
        let key = KeyValue::decode(value.clone())?.key;
        let gone_over = (row.revision.main <= compacted).then_some(row);
        match newest.get_mut(&key) {
            None => {
                // A copy: the key must not keep the page it was read from.
                let key = Bytes::copy_from_slice(&key);
                let first = Newest {
                    at: row,
                    compacted: gone_over,
                    was_live: row.revision.main < at && !row.tombstone,
                    was_deleted: false,
                };
                newest.insert(key, first);
            }
            Some(found) => {
                found.at = row;
                if row.revision.main < at {
                    found.was_live = !row.tombstone;
                } else {
                    found.was_deleted |= found.was_live && row.tombstone;
                }
                found.compacted = gone_over.or(found.compacted);
            }
        }
        Ok(())
    })?;
    Ok(newest)
}

/// Gets the stored key, the value, and what the key says.
type Visitor<'a> = dyn FnMut(&[u8], &Bytes, RowKey) -> Result<()> + 'a;

fn each_row(tree: &dyn Snapshot, path: &Path, to: i64, visit: &mut Visitor<'_>) -> Result<()> {
    let end = to
        .max(0)
        .checked_add(1)
        .map(|end| RowKey::put(Revision::new(end, 0)).encode());
    let range = KeyRange {
        start: Bytes::new(),
        end,
    };
    let mut rows = tree.scan(schema::KEY, &range, Direction::Forward)?;
    while let Some((key, value)) = rows.next()? {
        let place = || format!("row {} of {}", key.escape_ascii(), path.display());
        let row = RowKey::decode(&key).with_context(place)?;
        visit(&key, &value, row).with_context(place)?;
    }
    Ok(())
}
