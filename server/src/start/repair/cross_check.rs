//! Compares a database that was rebuilt from the WAL with what is readable of the old one.
//!
//! A WAL that starts at index 1 does not prove that the database started empty: etcd begins a new WAL over any database
//! that it finds. The keys, users and leases from before that are not in the WAL, and all later revisions are shifted.
use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;
use varve_backend::{Direction, Engine as _, KeyRange, Snapshot};
use varve_mvcc::{Pair, RowKey, schema};
use varve_proto::leasepb::Lease;
use varve_proto::prost::Message as _;
use varve_state::StartError;
use varve_state::database::{Database, consistent_index};

use super::stored::{number, salvage, salvage_index, salvage_unreferenced};

pub(super) const AUTH_REVISION: &[u8] = b"authRevision";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Same,
    /// Too little of the old database is intact.
    Unproven,
    /// The old database has data that the WAL does not produce.
    Different,
}

/// Compares `old` with the database at `rebuilt`, which has applied at least as much.
pub(super) fn compare(old: &Database, rebuilt: &Path) -> Result<Verdict, StartError> {
    let Some(path) = old.current_path()? else {
        return Ok(Verdict::Same);
    };
    let engine = old.open_read_only(rebuilt)?;
    let rebuilt = engine.snapshot()?;
    // Later entries could have revoked a lease.
    let is_level = salvage_index(old, &path) == Some(consistent_index(&engine)?);
    if lacks_auth(old, &path, &*rebuilt)? || is_level && lacks_lease(old, &path, &*rebuilt)? {
        return Ok(Verdict::Different);
    }

    let mut tally = Tally::new(&*rebuilt)?;
    let is_whole = salvage(old, &path, schema::KEY, &mut |row, value| {
        tally.add(&row, &value);
    });
    if is_whole && tally.rows == 0 {
        return Ok(Verdict::Same);
    }
    if !is_whole && tally.matches == 0 {
        salvage_unreferenced(old, &path, &mut |row, value| tally.add(&row, &value));
    }
    if let Some(error) = tally.failure {
        return Err(error.into());
    }
    // A single difference is taken for the corruption itself, unless that row passes its checksum.
    Ok(match tally.differences.first() {
        _ if tally.is_ahead || tally.differences.len() > 1 => Verdict::Different,
        Some(row) if is_intact(old, row)? => Verdict::Different,
        _ if tally.matches == 0 => Verdict::Unproven,
        _ => Verdict::Same,
    })
}

/// Whether the row can be read with its checksum. An I/O error is not a failed checksum.
fn is_intact(old: &Database, row: &[u8]) -> Result<bool, StartError> {
    let read = || match old.inspect()? {
        Some(engine) => Ok::<_, StartError>(engine.snapshot()?.get(schema::KEY, row)?.is_some()),
        None => Ok(false),
    };
    match read() {
        Err(error) if error.is_database_damage() => Ok(false),
        result => result,
    }
}

fn lacks_auth(old: &Database, path: &Path, rebuilt: &dyn Snapshot) -> Result<bool, StartError> {
    let mut revision = None;
    salvage(old, path, schema::AUTH, &mut |key, value| {
        if key == AUTH_REVISION {
            revision = number(&value);
        }
    });
    let own = rebuilt.get(schema::AUTH, AUTH_REVISION)?;
    Ok(revision.unwrap_or(1) > own.as_ref().and_then(number).unwrap_or(1))
}

fn lacks_lease(old: &Database, path: &Path, rebuilt: &dyn Snapshot) -> Result<bool, StartError> {
    let mut keys = Vec::new();
    salvage(old, path, schema::LEASE, &mut |key, value| {
        // The row repeats the ID, which tells a flipped bit from another lease.
        if Lease::decode(value).is_ok_and(|lease| key[..] == lease.id.to_be_bytes()) {
            keys.push(key);
        }
    });
    for key in keys {
        if rebuilt.get(schema::LEASE, &key)?.is_none() {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn newest_revision(snapshot: &dyn Snapshot) -> Result<Option<i64>, StartError> {
    let mut rows = snapshot.scan(schema::KEY, &KeyRange::all(), Direction::Backward)?;
    Ok(rows.next()?.and_then(|(row, _)| revision(&row)))
}

pub(super) fn revision(row: &[u8]) -> Option<i64> {
    RowKey::decode(row).ok().map(|row| row.revision.main)
}

/// How the old database's rows of the key bucket compare with the rebuilt ones.
struct Tally<'a> {
    rebuilt: &'a dyn Snapshot,
    newest: Option<i64>,
    rows: u64,
    /// Rows with the same key, creation and version.
    matches: u64,
    /// The first two rows that differ in any way.
    differences: BTreeSet<Bytes>,
    /// Whether a row is newer than all rebuilt ones, and repeats its revision as only an intact row does.
    is_ahead: bool,
    failure: Option<varve_backend::Error>,
}

impl<'a> Tally<'a> {
    fn new(rebuilt: &'a dyn Snapshot) -> Result<Self, StartError> {
        let newest = newest_revision(rebuilt)?;
        let compacted = rebuilt.get(schema::META, schema::META_SCHEDULED_COMPACT.as_bytes())?;
        Ok(Self {
            rebuilt,
            newest: newest.max(compacted.and_then(|row| revision(&row))),
            rows: 0,
            matches: 0,
            differences: BTreeSet::new(),
            is_ahead: false,
            failure: None,
        })
    }

    fn add(&mut self, row: &Bytes, value: &Bytes) {
        self.rows += 1;
        let (Some(revision), Ok(old)) = (revision(row), Pair::decode(value)) else {
            return;
        };
        match self.rebuilt.get(schema::KEY, row) {
            Ok(Some(own)) => {
                let identity = |pair: Pair| (pair.key, pair.create_revision, pair.version);
                self.matches +=
                    u64::from(Pair::decode(&own).ok().map(identity) == Some(identity(old)));
                if own == value {
                    return;
                }
            }
            // The row was compacted.
            Ok(None) if Some(revision) <= self.newest => return,
            Ok(None) => self.is_ahead |= old.mod_revision == revision,
            Err(error) => self.failure = Some(error),
        }
        if self.differences.len() < 2 {
            self.differences.insert(row.clone());
        }
    }
}
