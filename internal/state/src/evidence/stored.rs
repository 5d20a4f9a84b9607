//! Reads the evidence in a database that may be corrupt, without changing it.
use std::convert::Infallible;
use std::path::Path;

use bytes::Bytes;
use varve_backend::{Bucket, Direction, Engine, Error, KeyRange};
use varve_backend_btree::BtreeSalvage;
use varve_backend_lsm::LsmSalvage;
use varve_machine::EngineKind;
use varve_machine::StartError;
use varve_machine::apply::stored_cluster;
use varve_machine::fingerprint::Fingerprint;
use varve_mvcc::schema;
use varve_mvcc::store::hash_snapshot;
use varve_raftnode::membership::Cluster;
use varve_vfs::{DynFs, OpenOptions};
use varve_wal::outline::FIRST_TERM;

use crate::database::{Database, consistent_index};
use crate::read_only::ReadOnlyFs;

#[derive(Debug, Default)]
pub struct StoredState {
    /// The first corruption that was found.
    pub corruption: Option<StartError>,
    /// The applied index. Unless `members` is set, it was read past corruption and is only a lower bound.
    pub index: Option<u64>,
    /// The term of that entry, or 0 if it is unknown.
    pub term: u64,
    pub fingerprint: Option<Fingerprint>,
    /// The membership at that index, if both passed their checksums.
    pub members: Option<Cluster>,
    /// Whether it has keys, but has applied only the initial membership. Only a restore produces that.
    pub(super) has_restored_keys: bool,
}

impl StoredState {
    /// The state of a database that does not exist.
    pub fn absent() -> Self {
        Self {
            index: Some(0),
            ..Self::default()
        }
    }

    /// With `every_row`, it reads the whole database from the disk.
    ///
    /// # Errors
    /// The database is locked, or an I/O error leaves its state unknown.
    pub fn read(database: &Database, every_row: bool) -> Result<Self, StartError> {
        let Some(path) = database.current_path()? else {
            return Ok(Self::absent());
        };
        if every_row {
            drop_cached_pages(&database.fs, &path);
        }
        let mut state = Self::default();
        let verified = database
            .inspect()
            .and_then(|engine| engine.map_or(Ok(()), |engine| state.verify(&*engine, every_row)));
        match verified {
            Err(error) if error.is_database_damage() => state.corruption = Some(error),
            other => other?,
        }
        if state.index.is_none() {
            strictly(database, |database| state.salvage_index(database, &path))?;
        }
        Ok(state)
    }

    fn verify(&mut self, engine: &dyn Engine, every_row: bool) -> Result<(), StartError> {
        let snapshot = engine.snapshot()?;
        (self.index, self.term) = (Some(consistent_index(engine)?), applied_term(engine)?);
        self.fingerprint = Fingerprint::of(&*snapshot);
        let members = stored_cluster::Rows::of_snapshot(&*snapshot)?.cluster;
        // etcd 3.4 does not update the term.
        let is_in_first_term =
            self.term == FIRST_TERM && self.index <= Some(members.members().count() as u64);
        self.members = Some(members);
        if is_in_first_term {
            let mut rows = snapshot.scan(schema::KEY, &KeyRange::all(), Direction::Forward)?;
            self.has_restored_keys = rows.next()?.is_some();
        }
        if every_row {
            hash_snapshot(&*snapshot)?;
        }
        Ok(())
    }

    /// The stamp has its own checksum, so it is preferred to the index in a corrupt page.
    fn salvage_index(&mut self, database: &Database, path: &Path) {
        let fs = &database.fs;
        let stamp = match database.kind {
            EngineKind::Btree => BtreeSalvage::open_with_checksums(fs, path).map(|s| s.stamp()),
            EngineKind::Lsm => LsmSalvage::open(fs, path).map(|salvage| salvage.stamp()),
            _ => Ok(None),
        };
        self.fingerprint = stamp.ok().flatten().and_then(Fingerprint::decode);
        if let Some(Fingerprint { position, .. }) = self.fingerprint {
            (self.index, self.term) = (Some(position.index), position.term);
            return;
        }
        salvage(database, path, schema::META, &mut |key, value| {
            if key == schema::META_CONSISTENT_INDEX {
                self.index = self.index.max(number(&value));
            }
        });
    }
}

/// The term of the last applied entry, or 0 if the database does not record it.
pub(crate) fn applied_term(engine: &dyn Engine) -> Result<u64, StartError> {
    let term = engine
        .snapshot()?
        .get(schema::META, schema::META_TERM.as_bytes())?;
    Ok(term
        .and_then(|term| term[..].try_into().ok())
        .map_or(0, u64::from_be_bytes))
}

/// See [`ReadOnlyFs::strictly`]. A custom engine is never salvaged, and may write when it opens.
pub(crate) fn strictly<T>(
    database: &Database,
    read: impl FnOnce(&Database) -> T,
) -> Result<T, StartError> {
    if database.kind == EngineKind::Custom {
        return Ok(read(database));
    }
    ReadOnlyFs::strictly(&database.fs, |fs| {
        read(&Database {
            fs: fs.clone(),
            ..database.clone()
        })
    })
}

pub(crate) fn number(value: &Bytes) -> Option<u64> {
    value[..].try_into().ok().map(u64::from_be_bytes)
}

/// The scrub bypasses the page cache, which can hold an intact copy of a corrupt page.
fn drop_cached_pages(fs: &DynFs, path: &Path) {
    let names = fs.read_dir(path).unwrap_or_default();
    let paths = names.iter().map(|name| path.join(name));
    for path in paths.chain([path.to_owned()]) {
        if let Ok(file) = fs.open(&path, OpenOptions::read_only()) {
            varve_vfs::drop_cached_pages(&*file);
        }
    }
}

/// Passes the rows of a bucket that can be read past corruption to `visit`. Returns whether that was all of them.
/// It skips I/O errors too, so call it [`strictly`].
pub(crate) fn salvage(
    database: &Database,
    path: &Path,
    bucket: Bucket,
    visit: &mut dyn FnMut(Bytes, Bytes),
) -> bool {
    let mut has_gap = false;
    let mut visit = |pair: Result<(Bytes, Bytes), Error>| {
        match pair {
            Ok((key, value)) => visit(key, value),
            Err(_) => has_gap = true,
        }
        Ok::<(), Infallible>(())
    };
    let bucket = bucket.as_bytes();
    let mut read = || match database.kind {
        EngineKind::Btree => {
            let mut salvage = BtreeSalvage::open(&database.fs, path).ok()?;
            // Without a meta page, one of the roots is the newest.
            let roots = match salvage.metas().first() {
                Some(newest) => vec![newest.root],
                None => salvage.scan_roots(),
            };
            for &root in &roots {
                let Ok(()) = salvage.read_bucket(root, bucket, &mut visit);
            }
            Some(roots.len() == 1)
        }
        EngineKind::Lsm => {
            let salvage = LsmSalvage::open(&database.fs, path).ok()?;
            let mut buckets = salvage.buckets().into_iter();
            let (id, _) = buckets.find(|(_, name)| name.as_deref() == Some(bucket))?;
            let Ok(()) = salvage.read_bucket(id, &mut visit);
            Some(true)
        }
        _ => None,
    };
    read() == Some(true) && !has_gap
}
