//! Compares an unconfirmed database, from any source, with the intact rows of the one that it would replace.
//!
//! If they differ, nothing shows which one is wrong, and the copy would hide the difference from later comparisons.
//!
//! - It misses a source's fault in rows that this member has lost, or that later writes could have changed or deleted.
//! - Below a corrupt root or branch page, or in a truncated file, it finds only wrong and missing writes, and none that
//!   are missing from before the source's last compaction. Without a valid meta page, it finds nothing.
//! - Without checksums, corrupt rows can contradict a correct source. `varveutl repair` overrides that for a confirmed one.
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use varve_backend::{Bucket, Direction, Engine as _, KeyRange, Snapshot};
use varve_backend_btree::BtreeSalvage;
use varve_machine::EngineKind;
use varve_machine::StartError;
use varve_mvcc::schema;
use varve_mvcc::store::RowKey;
use varve_proto::leasepb::Lease;
use varve_proto::prost::Message as _;

use super::replicated::replicated;
use crate::database::Database;
use crate::evidence::{StoredState, number, salvage, strictly};

const AUTH_REVISION: &[u8] = b"authRevision";

/// Describes the first row that should be the same in `old` and in the database at `file`, and is not.
///
/// # Errors
/// Any I/O error in a page that may be in use, because the unread rows could differ.
pub fn difference(old: &Database, file: &Path) -> Result<Option<String>, StartError> {
    let Some(path) = old.current_path()? else {
        return Ok(None);
    };
    let other = old.open_read_only(file)?;
    let other = other.snapshot()?;
    let compare = |pages| strictly(old, |old| first_difference(old, &path, pages, &*other));
    match compare(Pages::All) {
        // A bad sector in a free page hides no row.
        Err(_) if strictly(old, |old| reaches_every_write(old, &path))?? => {
            compare(Pages::Reachable)?
        }
        result => result?,
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Pages {
    /// Including free pages, and those below a corrupt one.
    All,
    Reachable,
}

/// Whether lookups reach every leaf of the `key` bucket, and the `meta` bucket is intact.
fn reaches_every_write(old: &Database, path: &Path) -> Result<bool, StartError> {
    if old.kind != EngineKind::Btree || unless_corrupt(old.inspect())?.is_none() {
        return Ok(false);
    }
    let mut file = BtreeSalvage::open_with_checksums(&old.fs, path)?;
    let Some(root) = file.metas().first().map(|meta| meta.root) else {
        return Ok(false);
    };
    let has_no_gap = |file: &mut BtreeSalvage, bucket: Bucket| {
        let walk = file.read_bucket(root, bucket.as_bytes(), &mut |pair| pair.map(drop));
        walk.is_ok()
    };
    Ok(has_no_gap(&mut file, schema::META)
        && file.mismatches().is_empty()
        && has_no_gap(&mut file, schema::KEY)
        && file.mismatches().iter().all(|(_, rows)| !rows.is_empty()))
}

fn first_difference(
    old: &Database,
    path: &Path,
    pages: Pages,
    other: &dyn Snapshot,
) -> Result<Option<String>, StartError> {
    let write = |row: &[u8]| {
        format!(
            "the write at revision {}",
            revision(row).unwrap_or_default()
        )
    };
    let engine = unless_corrupt(old.inspect())?;
    let own = engine.as_ref().map(|it| it.snapshot()).transpose()?;
    if pages == Pages::All
        && let Some(row) = differing_leaf_row(old, path, own.as_deref(), other)?
    {
        return Ok(Some(write(&row)));
    }
    let Some(own) = own.as_deref() else {
        return Ok(None);
    };
    let pair = Pair {
        old,
        path,
        own,
        other,
    };
    let progress = pair.compare(schema::META, schema::META_CONSISTENT_INDEX.as_bytes())?;
    if let Some(row) = pair.differing_key_row(progress)? {
        return Ok(Some(write(&row)));
    }
    let auth = pair.compare(schema::AUTH, AUTH_REVISION)?;
    // Only the database that has applied more can have the higher auth revision.
    if progress.is_some() && auth.is_some_and(Ordering::is_ne) && auth != progress {
        return Ok(Some("the auth revision".to_owned()));
    }
    // These rows change, so they are comparable only at the same version.
    for (what, bucket, versions) in [
        ("role", schema::AUTH_ROLES, auth),
        ("user", schema::AUTH_USERS, auth),
        ("lease", schema::LEASE, progress),
    ] {
        if versions == Some(Ordering::Equal)
            && let Some(row) = pair.differing_row(bucket, |_| true, |_| true)?
        {
            return Ok(Some(match number(&row) {
                Some(id) if bucket == schema::LEASE => format!("{what} {id:016x}"),
                _ => format!("{what} {:?}", String::from_utf8_lossy(&row)),
            }));
        }
    }
    Ok(None)
}

/// A write that `other` contradicts, in a B+tree leaf that passes its checksum.
///
/// No lookup reaches the leaves below a corrupt page, or any in a truncated file, so this scans all pages. Freed leaves
/// pass their checksums too, but a revision never changes, so they differ from the tree only by what was deleted.
fn differing_leaf_row(
    old: &Database,
    path: &Path,
    tree: Option<&dyn Snapshot>,
    other: &dyn Snapshot,
) -> Result<Option<Vec<u8>>, StartError> {
    if old.kind != EngineKind::Btree {
        return Ok(None);
    }
    let file = BtreeSalvage::open_with_checksums(&old.fs, path);
    let Some(file) = unless_corrupt(file.map(Some).map_err(StartError::from))? else {
        return Ok(None);
    };
    let applied = other.get(schema::META, schema::META_CONSISTENT_INDEX.as_bytes())?;
    let applied = applied.as_ref().and_then(number);
    let own = StoredState::read(old, false)?.fingerprint;
    let is_as_far = own.is_some_and(|own| Some(own.position.index) <= applied);
    let compacted = other.get(schema::META, schema::META_SCHEDULED_COMPACT.as_bytes())?;
    let compacted = compacted.and_then(|row| revision(&row));
    let (newest, mut suspects) = (newest_revision(other)?, BTreeMap::new());
    file.read_verified(&mut |row, value| {
        let Some(key) = written_key(&row, &value) else {
            return Ok(());
        };
        let differs = match other.get(schema::KEY, &row)? {
            Some(theirs) => theirs != value,
            None => compacted < revision(&row) && (is_as_far || revision(&row) <= newest),
        };
        let is_outdated = |tree: &dyn Snapshot| {
            let current = tree.get(schema::KEY, &row);
            current.is_ok_and(|current| current.as_ref() != Some(&value))
        };
        if differs && !tree.is_some_and(is_outdated) {
            suspects.insert(row.to_vec(), key.to_vec());
        }
        Ok::<_, StartError>(())
    })?;
    first_current_row(&file, suspects, other)
}

/// The first of `suspects`, which maps rows to their keys, that no leaf shows to be rewritten or compacted.
fn first_current_row(
    file: &BtreeSalvage,
    mut suspects: BTreeMap<Vec<u8>, Vec<u8>>,
    other: &dyn Snapshot,
) -> Result<Option<Vec<u8>>, StartError> {
    if suspects.is_empty() {
        return Ok(None);
    }
    let without_rows = |key: &Vec<u8>| (key.clone(), BTreeSet::new());
    let mut histories: BTreeMap<_, _> = suspects.values().map(without_rows).collect();
    let mut compacted = None;
    file.read_verified(&mut |row, value| {
        if row == schema::META_SCHEDULED_COMPACT {
            compacted = compacted.max(revision(&value));
        } else if let Some(key) = written_key(&row, &value)
            && let Some(history) = histories.get_mut(&key[..])
        {
            history.insert(row.to_vec());
            if other.get(schema::KEY, &row)? == Some(value) {
                suspects.remove(&row[..]);
            }
        }
        Ok::<_, StartError>(())
    })?;
    let is_current = |(row, key): &(Vec<u8>, Vec<u8>)| {
        let last = histories[key].iter().rfind(|it| revision(it) <= compacted);
        compacted < revision(row) || last == Some(row) && is_put(row)
    };
    Ok(suspects.into_iter().find(is_current).map(|(row, _)| row))
}

/// The key that a pair from an unknown bucket writes, if it is a row of the `key` bucket. A user's or role's name can
/// look like a revision, but its record repeats that name.
fn written_key(row: &[u8], value: &Bytes) -> Option<Bytes> {
    let written = RowKey::decode(row).ok()?;
    let pair = varve_mvcc::Pair::decode(value).ok()?;
    let is_row =
        pair.key != row && (written.tombstone || pair.mod_revision == written.revision.main);
    is_row.then_some(pair.key)
}

/// Whether `old` has data that the database at `file` lacks, although that has applied the same entries. This also reads
/// corrupt pages, so it trusts only rows that repeat their own key.
pub(super) fn has_more(old: &Database, file: &Path) -> Result<bool, StartError> {
    strictly(old, |old| has_more_rows(old, file))?
}

fn has_more_rows(old: &Database, file: &Path) -> Result<bool, StartError> {
    let Some(path) = old.current_path()? else {
        return Ok(false);
    };
    let other = old.open_read_only(file)?;
    let other = other.snapshot()?;
    let compacted = other.get(schema::META, schema::META_SCHEDULED_COMPACT.as_bytes())?;
    let newest = newest_revision(&*other)?.max(compacted.and_then(|row| revision(&row)));
    let auth = other.get(schema::AUTH, AUTH_REVISION)?;
    let auth = auth.as_ref().and_then(number).max(Some(1));
    let mut has_more = false;
    salvage(old, &path, schema::KEY, &mut |row, value| {
        let repeated = varve_mvcc::Pair::decode(&value).map(|pair| pair.mod_revision);
        has_more |= revision(&row) > newest && revision(&row) == repeated.ok();
    });
    salvage(old, &path, schema::AUTH, &mut |key, value| {
        has_more |= key == AUTH_REVISION && number(&value) > auth;
    });
    salvage(old, &path, schema::LEASE, &mut |key, value| {
        has_more |= Lease::decode(value).is_ok_and(|lease| key[..] == lease.id.to_be_bytes())
            && matches!(other.get(schema::LEASE, &key), Ok(None));
    });
    Ok(has_more)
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

    /// How this database's counter compares with the other's, if it is intact.
    fn compare(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Ordering>, StartError> {
        let other = self.other.get(bucket, key)?.as_ref().and_then(number);
        let own = self.intact(bucket, key)?.as_ref().and_then(number);
        Ok(own.map(|own| Some(own).cmp(&other)))
    }

    /// A revision never changes, but may be compacted or not reached yet.
    fn differing_key_row(&self, progress: Option<Ordering>) -> Result<Option<Bytes>, StartError> {
        let is_as_far = progress.is_some_and(Ordering::is_le);
        let scheduled = schema::META_SCHEDULED_COMPACT.as_bytes();
        let at = |row: Option<Bytes>| row.and_then(|row| revision(&row));
        let newest = newest_revision(self.other)?;
        let compacted = at(self.other.get(schema::META, scheduled)?);
        let finished = schema::META_FINISHED_COMPACT.as_bytes();
        let finished = at(self.other.get(schema::META, finished)?);
        let own_compacted = self.own.get(schema::META, scheduled).map(at);
        let own_compacted = unless_corrupt(own_compacted.map(Some).map_err(StartError::from))?;
        let own_newest = unless_corrupt(newest_revision(self.own))?;
        let other_needs =
            |row: &[u8]| compacted < revision(row) && (is_as_far || revision(row) <= newest);
        // Releases of etcd differ in which tombstones a compaction keeps.
        let own_needs = |row: &[u8]| {
            own_compacted.is_some_and(|own| {
                (progress.is_some_and(Ordering::is_ge) || revision(row) <= own_newest.max(own))
                    && (own < revision(row) || own <= finished && is_put(row))
            })
        };
        match (
            self.differing_row(schema::KEY, other_needs, own_needs)?,
            compacted,
        ) {
            (None, Some(compacted)) => self.missing_live_row(compacted),
            (row, _) => Ok(row),
        }
    }

    /// A row that the other database's compaction should have kept.
    fn missing_live_row(&self, compacted: i64) -> Result<Option<Bytes>, StartError> {
        let (mut last_rows, mut newest) = (BTreeMap::<Vec<u8>, Vec<u8>>::new(), None);
        let finished = self.intact(schema::META, schema::META_FINISHED_COMPACT.as_bytes())?;
        let is_compacted = finished.and_then(|row| revision(&row)) >= Some(compacted);
        let is_whole = salvage(self.old, self.path, schema::KEY, &mut |row, value| {
            if !matches!(self.own.get(schema::KEY, &row), Ok(Some(_))) {
                // A corrupt row can be a later write of any key, whichever key and revision it shows.
                if !is_compacted && newest <= Some(compacted) {
                    last_rows.clear();
                }
                return;
            }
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
        // Otherwise, a write that this database does not show may have replaced the row.
        let knows_live_rows = is_compacted || is_whole && newest >= Some(compacted);
        for row in last_rows.values().filter(|_| knows_live_rows) {
            if is_put(row) && self.other.get(schema::KEY, row)?.is_none() {
                return Ok(Some(Bytes::copy_from_slice(row)));
            }
        }
        Ok(None)
    }

    /// The first row that differs, or that a database lacks although it needs it.
    fn differing_row(
        &self,
        bucket: Bucket,
        other_needs: impl Fn(&[u8]) -> bool,
        own_needs: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<Bytes>, StartError> {
        let mut rows = self
            .other
            .scan(bucket, &KeyRange::all(), Direction::Forward)?;
        while let Some((key, _)) = rows.next()? {
            let own = self.own.get(bucket, &key).map_err(StartError::from);
            if unless_corrupt(own.map(Some))? == Some(None) && own_needs(&key) {
                return Ok(Some(key));
            }
        }
        let compare = |key: &[u8]| {
            Ok(
                match (self.intact(bucket, key)?, self.other.get(bucket, key)?) {
                    (None, _) => false,
                    (Some(_), None) => other_needs(key),
                    (Some(own), Some(other)) => {
                        replicated(bucket, own) != replicated(bucket, other)
                    }
                },
            )
        };
        let mut result = Ok(None);
        // A scan would end at the first corrupt page.
        salvage(self.old, self.path, bucket, &mut |key, _| {
            if matches!(result, Ok(None)) {
                result = compare(&key).map(|differs: bool| differs.then_some(key));
            }
        });
        result
    }
}

fn newest_revision(snapshot: &dyn Snapshot) -> Result<Option<i64>, StartError> {
    let mut rows = snapshot.scan(schema::KEY, &KeyRange::all(), Direction::Backward)?;
    Ok(rows.next()?.and_then(|(row, _)| revision(&row)))
}

fn revision(row: &[u8]) -> Option<i64> {
    RowKey::decode(row).ok().map(|row| row.revision.main)
}

fn is_put(row: &[u8]) -> bool {
    RowKey::decode(row).is_ok_and(|key| !key.tombstone)
}

fn unless_corrupt<T>(result: Result<Option<T>, StartError>) -> Result<Option<T>, StartError> {
    match result {
        Err(error) if error.is_database_damage() => Ok(None),
        result => result,
    }
}

#[cfg(test)]
mod tests;
