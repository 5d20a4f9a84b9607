//! Reads a database of either engine as far as it is readable, and records what is not.
//!
//! `get`, `history`, `size`, `diff` and `varveutl salvage` all read through this module, so they agree
//! on what a corrupt database contains.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::{Result, bail};
use bytes::Bytes;
use varve_backend::Bucket;
use varve_mvcc::store::RowKey;
use varve_mvcc::{Revision, schema};

use super::file::DbFile;
use crate::console::Console;

mod loss;
mod records;
mod revisions;
mod source;

pub(crate) use loss::{Loss, LossKind, plural};
pub(crate) use records::Row;
pub(super) use records::{META_SESSION, is_loadable, is_valid};
pub(crate) use revisions::END;

use revisions::Revisions;
use source::Source;

/// Which buckets to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// `key` and `meta`.
    Keys,
    All,
}

/// The result of a read, apart from the rows of the `key` bucket.
#[derive(Debug, Default)]
pub(crate) struct Recovered {
    /// The valid records of the other buckets.
    pub(crate) records: BTreeMap<Bucket, BTreeMap<Bytes, Bytes>>,
    pub(crate) losses: Vec<Loss>,
    /// Whether a checksum covers every record that was returned.
    pub(crate) is_checksummed: bool,
    /// Whether the pages of a B+tree were compared with their checksums. Each mismatch is a loss.
    pub(crate) has_page_checksums: bool,
    /// The rows that were returned from pages with a wrong checksum.
    suspect_rows: BTreeSet<Revision>,
    /// Whether such a page may have affected any row.
    is_all_suspect: bool,
    pub(crate) rows: usize,
    /// The store's revision, as a member would restore it.
    pub(crate) revision: i64,
    /// The compaction revision, or 0.
    pub(crate) compacted: i64,
    /// A key that was last written before this revision may have a newer, lost revision.
    pub(crate) uncertain_before: Revision,
}

impl Recovered {
    pub(crate) fn record(&self, bucket: Bucket, key: &[u8]) -> Option<&Bytes> {
        self.records.get(&bucket)?.get(key)
    }

    /// Whether a checksum shows that this row's key or value may have changed bytes.
    pub(crate) fn is_suspect(&self, row: Revision) -> bool {
        self.is_all_suspect || self.suspect_rows.contains(&row)
    }

    /// The index of the last Raft entry that the database has applied.
    pub(crate) fn consistent_index(&self) -> Option<u64> {
        let index = self.record(schema::META, schema::META_CONSISTENT_INDEX.as_bytes())?;
        index[..].try_into().ok().map(u64::from_be_bytes)
    }

    /// Records the checksum mismatches of the bucket that was just read.
    fn add_mismatches(&mut self, source: &Source, bucket: Bucket) {
        for (error, keys) in source.mismatches(bucket) {
            let affected = match keys.len() {
                0 => "any record".to_owned(),
                count => plural(count, "record"),
            };
            let cause = format!("{affected} may be corrupt: {error}");
            self.losses.push(Loss::in_bucket(bucket, &cause));
            if bucket == schema::KEY {
                let rows = keys.iter().filter_map(|key| RowKey::decode(key).ok());
                self.suspect_rows.extend(rows.map(|row| row.revision));
                self.is_all_suspect |= keys.is_empty();
            }
        }
    }

    /// Prints each loss as an error. Returns whether there was none.
    pub(super) fn report(&self, console: &mut Console<'_>) -> Result<bool> {
        for loss in &self.losses {
            console.complain(loss)?;
        }
        Ok(self.losses.is_empty())
    }

    /// Checks that `revision` is readable. 0 stands for the latest.
    pub(super) fn check_revision(&self, db: &DbFile, revision: i64) -> Result<()> {
        let (path, latest, compacted) = (db.path.display(), self.revision, self.compacted);
        if revision > latest {
            bail!("failed to read {path} at revision {revision}: the latest revision is {latest}");
        }
        if revision > 0 && revision < compacted {
            bail!(
                "failed to read {path} at revision {revision}: it is compacted up to {compacted}"
            );
        }
        Ok(())
    }
}

/// Folds the rows of the `key` bucket, and starts over if a running member interferes.
pub(super) fn fold<T: Default>(db: &DbFile, add: impl Fn(&mut T, Row)) -> Result<(T, Recovered)> {
    db.check_is_etcds()?;
    let started = Instant::now();
    loop {
        let before = db.fingerprint();
        let outcome = db.steady(|| {
            let mut state = T::default();
            let recovered = read(db, Scope::Keys, &mut |row| {
                add(&mut state, row);
                Ok(())
            })?;
            Ok((state, recovered))
        });
        // LSM files are append-only, so a read without losses is valid even if they grew.
        let is_intact = (outcome.as_ref()).is_ok_and(|(_, read)| read.losses.is_empty());
        if !db.is_lsm() || is_intact || db.fingerprint() == before {
            return outcome;
        }
        db.check_timeout(started)?;
    }
}

/// Calls `visit` once with each readable row of the `key` bucket, in no particular order. The database
/// must not change during the read.
pub(crate) fn read(
    db: &DbFile,
    scope: Scope,
    visit: &mut dyn FnMut(Row) -> Result<()>,
) -> Result<Recovered> {
    let mut losses = Vec::new();
    let mut source = Source::open(db, &mut losses)?;
    losses.retain(|loss| scope == Scope::All || loss.kind != LossKind::UnknownBucket);
    let mut recovered = Recovered {
        is_checksummed: source.is_checksummed,
        has_page_checksums: source.has_page_checksums(),
        losses,
        ..Recovered::default()
    };
    for bucket in schema::ALL_BUCKETS {
        if bucket == schema::META || (scope == Scope::All && bucket != schema::KEY) {
            read_records(&mut source, bucket, &mut recovered)?;
            recovered.add_mismatches(&source, bucket);
        }
    }
    let compaction = |name: &str| {
        let row = RowKey::decode(recovered.record(schema::META, name.as_bytes())?);
        row.ok().map(|row| row.revision.main)
    };
    let scheduled = compaction(schema::META_SCHEDULED_COMPACT);
    recovered.compacted = scheduled
        .max(compaction(schema::META_FINISHED_COMPACT))
        .unwrap_or(0);
    read_rows(db, &mut source, &mut recovered, visit)?;
    Ok(recovered)
}

/// Reads only the consistent index of a corrupt database.
pub(super) fn consistent_index(db: &DbFile) -> Option<u64> {
    let mut recovered = Recovered::default();
    let mut source = Source::open(db, &mut Vec::new()).ok()?;
    read_records(&mut source, schema::META, &mut recovered).ok()?;
    recovered.consistent_index()
}

fn read_records(source: &mut Source, bucket: Bucket, recovered: &mut Recovered) -> Result<()> {
    let records = recovered.records.entry(bucket).or_default();
    let is_kept = |key: &[u8], value: &Bytes| {
        is_loadable(bucket, key, value)
            && (recovered.is_checksummed || is_valid(bucket, key, value))
    };
    source.read_bucket(bucket, &mut |pair| {
        let cause = match pair {
            Ok((key, value)) if is_kept(&key, &value) => {
                records.insert(key, value);
                return Ok(());
            }
            Ok((key, _)) => format!("dropped the invalid record \"{}\"", key.escape_ascii()),
            Err(cause) => cause,
        };
        let loss = Loss::in_bucket(bucket, &cause);
        if recovered.losses.last() != Some(&loss) {
            recovered.losses.push(loss);
        }
        Ok(())
    })
}

fn read_rows(
    db: &DbFile,
    source: &mut Source,
    recovered: &mut Recovered,
    visit: &mut dyn FnMut(Row) -> Result<()>,
) -> Result<()> {
    let mut revisions = Revisions::new(recovered.compacted);
    let is_checksummed = source.is_checksummed;
    let mut add = |revisions: &mut Revisions, pair: Result<(Bytes, Bytes), String>| {
        let row = pair.and_then(|(key, value)| {
            Row::decode(&key, value, is_checksummed)
                .ok_or_else(|| format!("dropped the invalid row \"{}\"", key.escape_ascii()))
        });
        match row {
            Ok(row) if revisions.insert(row.key.revision) => return visit(row),
            Ok(_) => {}
            Err(cause) => revisions.gap(cause),
        }
        Ok(())
    };
    source.read_bucket(schema::KEY, &mut |pair| add(&mut revisions, pair))?;
    recovered.add_mismatches(source, schema::KEY);
    match db.logged_rows(revisions.latest()) {
        Ok(rows) => rows
            .into_iter()
            .try_for_each(|row| add(&mut revisions, Ok(row)))?,
        Err(error) => revisions.gap(error.to_string()),
    }
    // A revision's row never changes, so an unreferenced copy can fill a gap. It may have been
    // compacted, though, which is why filling a gap does not make any key certain.
    recovered.uncertain_before = revisions.finish();
    if recovered.uncertain_before > Revision::default() {
        source.read_unreferenced(&mut |key, value| match Row::decode(&key, value, false) {
            Some(row) if revisions.fill(row.key.revision) => visit(row),
            _ => Ok(()),
        })?;
    }
    // A changed byte in a key hides that row from the key that it belongs to.
    if recovered.is_all_suspect {
        recovered.uncertain_before = END;
    } else if let Some(last) = recovered.suspect_rows.last() {
        let next = Revision::new(last.main, last.sub.saturating_add(1));
        recovered.uncertain_before = recovered.uncertain_before.max(next);
    }
    recovered.rows = revisions.len();
    recovered.revision = revisions.latest().max(recovered.compacted).max(1);
    recovered.losses.extend(revisions.losses());
    Ok(())
}
