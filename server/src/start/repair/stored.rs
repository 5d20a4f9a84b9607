//! Reads the evidence in a database that may be corrupt, without changing it.
use std::convert::Infallible;
use std::path::Path;

use bytes::Bytes;
use varve_backend::{Bucket, Direction, Engine, Error, KeyRange};
use varve_backend_btree::BtreeSalvage;
use varve_backend_lsm::LsmSalvage;
use varve_mvcc::{hash_snapshot, schema};
use varve_raftnode::membership::Cluster;
use varve_state::StartError;
use varve_state::apply::stored_cluster;
use varve_state::database::{Database, consistent_index};
use varve_vfs::{DynFs, OpenOptions};

use crate::config::EngineKind;
use crate::member::history::FIRST_TERM;
use crate::start::bootstrap::applied_term;

#[derive(Debug, Default)]
pub(super) struct StoredState {
    /// The first corruption that a read of every row found.
    pub(super) corruption: Option<StartError>,
    /// The applied index. Unless `members` is set, it was read past corruption and is only a lower bound.
    pub(super) index: Option<u64>,
    /// The term of that entry, or 0 if it is unknown.
    pub(super) term: u64,
    /// The membership at that index, if both passed their checksums.
    pub(super) members: Option<Cluster>,
    /// Whether it has applied only the initial membership, like a restored database or a new one.
    pub(super) is_in_first_term: bool,
    pub(super) has_keys: bool,
}

impl StoredState {
    /// With `every_row`, it reads the whole database from the disk.
    ///
    /// # Errors
    /// The database is locked, or an I/O error leaves its state unknown.
    pub(super) fn read(database: &Database, every_row: bool) -> Result<Self, StartError> {
        let mut state = Self::default();
        let Some(path) = database.current_path()? else {
            state.index = Some(0);
            return Ok(state);
        };
        if every_row {
            drop_cached_pages(&database.fs, &path);
        }
        let verified = database
            .inspect()
            .and_then(|engine| engine.map_or(Ok(()), |engine| state.verify(&*engine, every_row)));
        match verified {
            Err(error) if error.is_database_damage() => state.corruption = Some(error),
            other => other?,
        }
        if state.index.is_none() {
            state.index = salvage_index(database, &path);
        }
        Ok(state)
    }

    fn verify(&mut self, engine: &dyn Engine, every_row: bool) -> Result<(), StartError> {
        let snapshot = engine.snapshot()?;
        self.index = Some(consistent_index(engine)?);
        self.term = applied_term(engine)?;
        let members = stored_cluster::Rows::of_snapshot(&*snapshot)?.cluster;
        // etcd 3.4 does not update the term.
        self.is_in_first_term =
            self.term == FIRST_TERM && self.index <= Some(members.members().count() as u64);
        self.members = Some(members);
        if self.is_in_first_term {
            let mut rows = snapshot.scan(schema::KEY, &KeyRange::all(), Direction::Forward)?;
            self.has_keys = rows.next()?.is_some();
        }
        if every_row {
            hash_snapshot(&*snapshot)?;
        }
        Ok(())
    }
}

pub(super) fn number(value: &Bytes) -> Option<u64> {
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

pub(super) fn salvage_index(database: &Database, path: &Path) -> Option<u64> {
    let mut index = None;
    salvage(database, path, schema::META, &mut |key, value| {
        if key == schema::META_CONSISTENT_INDEX {
            index = index.max(number(&value));
        }
    });
    index
}

/// Passes the rows of a bucket that can be read past corruption to `visit`. Returns whether that was all of them.
pub(super) fn salvage(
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

/// Passes the rows of all intact leaf pages to `visit`. They can be outdated, repeated, or from any bucket.
pub(super) fn salvage_unreferenced(
    database: &Database,
    path: &Path,
    visit: &mut dyn FnMut(Bytes, Bytes),
) {
    if database.kind == EngineKind::Btree
        && let Ok(salvage) = BtreeSalvage::open(&database.fs, path)
    {
        let Ok(()) = salvage.read_unreferenced(&mut |key, value| {
            visit(key, value);
            Ok::<(), Infallible>(())
        });
    }
}
