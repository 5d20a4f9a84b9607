//! A private copy of a database, as a base for a replay or as evidence against one.
use std::fmt;

use bytes::Bytes;
use varve_archive::Position;
use varve_backend::{Backend, Batch, Direction, KeyRange, Snapshot, View};
use varve_machine::apply::compat::minor;
use varve_mvcc::store::{RowKey, Store};
use varve_mvcc::{Pair, Revision, schema};

use super::error::Error;
use super::offline::open_store;
use super::scratch::Scratch;

/// The size of a copy's commits.
const BATCH_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A snapshot that the user passed, which may be from another history.
    Backup,
    /// The database in the WAL's own data directory.
    Member,
}

impl Role {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Backup => "the snapshot",
            Self::Member => "the member's database",
        }
    }

    pub fn unreadable(self, cause: &dyn fmt::Display) -> Error {
        Error::Input(format!("failed to read {}: {cause}", self.name()))
    }
}

#[derive(Debug)]
pub struct Stored {
    pub(super) backend: Backend,
    pub role: Role,
    /// The last applied entry.
    pub index: u64,
    /// Its term, or 0 at etcd 3.4, which does not record one.
    pub term: u64,
    pub revision: i64,
    /// The scheduled compaction revision, or -1.
    pub(super) compacted: i64,
}

impl fmt::Display for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, index, revision) = (self.role.name(), self.index, self.revision);
        write!(f, "{name} (index {index}, revision {revision})")
    }
}

impl Stored {
    pub fn copy(source: &dyn Snapshot, role: Role, scratch: &Scratch) -> Result<Self, Error> {
        let unreadable = |error| role.unreadable(&error);
        let backend = scratch.backend()?;
        let engine = backend.engine();
        let (mut batch, mut bytes) = (Batch::new(), 0);
        for bucket in schema::ALL_BUCKETS {
            batch.create_bucket(bucket);
            let rows = source.scan(bucket, &KeyRange::all(), Direction::Forward);
            let mut rows = rows.map_err(unreadable)?;
            while let Some((key, value)) = rows.next().map_err(unreadable)? {
                bytes += key.len() + value.len();
                batch.put(bucket, key, value);
                if bytes >= BATCH_BYTES {
                    engine.commit(&batch)?;
                    (batch, bytes) = (Batch::new(), 0);
                }
            }
        }
        engine.commit(&batch)?;
        backend.swap_engine(engine)?;
        Self::new(backend, role).map_err(|error| role.unreadable(&error))
    }

    pub(crate) fn new(backend: Backend, role: Role) -> Result<Self, Error> {
        let view = backend.view();
        let compacted = schema::scheduled_compaction(&view)?
            .max(schema::finished_compaction(&view)?)
            .unwrap_or(-1);
        // After a rollback, etcd 3.4 leaves the term of a newer release in place.
        let version = view.get(schema::CLUSTER, b"clusterVersion")?;
        let is_34 = version.is_some_and(|it| minor(&String::from_utf8_lossy(&it)) == Some((3, 4)));
        Ok(Self {
            role,
            index: schema::consistent_index(&view)?.unwrap_or(0),
            term: schema::term(&view)?.filter(|_| !is_34).unwrap_or(0),
            revision: revision_before(&view, i64::MAX)?.max(compacted),
            compacted,
            backend,
        })
    }

    /// It has no fingerprint.
    pub(crate) fn position(&self) -> Position {
        let mut position = Position::from_words([self.index, self.term, 0]);
        position.revision = self.revision;
        position
    }

    /// Builds the key index, for reading.
    pub fn open(&self) -> Result<Store, Error> {
        Ok(open_store(self.backend.clone(), true)?)
    }

    /// Another copy, which a replay may change.
    pub(super) fn duplicate(&self, scratch: &Scratch) -> Result<Self, Error> {
        Self::copy(&*self.backend.engine().snapshot()?, self.role, scratch)
    }

    /// etcd 3.4 saves its index only when keys change, so later entries may have changed leases, alarms and the
    /// compaction revision.
    pub(super) const fn may_be_ahead_of_index(&self) -> bool {
        self.term == 0 && self.index > 0
    }

    pub(super) fn contradiction(&self, what: String) -> Error {
        let database = self.role.name();
        Error::Contradiction { database, what }
    }
}

/// One change of a key.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) key: RowKey,
    /// A tombstone has only the key.
    pub(super) pair: Pair,
}

fn first_row(revision: i64) -> Bytes {
    RowKey::put(Revision::new(revision, 0)).encode()
}

/// The rows of the revisions from `first` to `last`.
pub(super) fn rows(
    view: &View,
    first: i64,
    last: i64,
) -> Result<impl Iterator<Item = Result<Row, Error>>, Error> {
    let range = KeyRange {
        start: first_row(first),
        end: Some(first_row(last.saturating_add(1))),
    };
    let mut scan = view.scan(schema::KEY, &range, Direction::Forward)?;
    let rows = std::iter::from_fn(move || scan.next().transpose());
    Ok(rows.map(|row| {
        let (key, value) = row?;
        Ok(Row {
            key: RowKey::decode(&key)?,
            pair: Pair::decode(&value)?,
        })
    }))
}

/// The pair that `view` has under a row's key.
pub(super) fn pair_at(view: &View, key: RowKey) -> Result<Option<Pair>, Error> {
    let value = view.get(schema::KEY, &key.encode())?;
    Ok(value.as_ref().map(Pair::decode).transpose()?)
}

/// The newest revision below `revision` that has rows, or 1, the revision of an empty store.
pub(super) fn revision_before(view: &View, revision: i64) -> Result<i64, Error> {
    let range = KeyRange {
        start: Bytes::new(),
        end: Some(first_row(revision)),
    };
    match view
        .scan(schema::KEY, &range, Direction::Backward)?
        .next()?
    {
        Some((key, _)) => Ok(RowKey::decode(&key)?.revision.main),
        None => Ok(1),
    }
}
