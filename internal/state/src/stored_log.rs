//! Opens a member's WAL at the point that its database allows.
use varve_backend::Engine;
use varve_mvcc::schema;
use varve_raftnode::Bootstrapped;
use varve_vfs::DynFs;
use varve_wal::WalOptions;

use crate::data_dir::DataDir;
use crate::database::{Database, consistent_index};
use crate::error::StartError;

/// The term of the last applied entry, or 0 if the database does not record it.
pub fn applied_term(engine: &dyn Engine) -> Result<u64, StartError> {
    let term = engine
        .snapshot()?
        .get(schema::META, schema::META_TERM.as_bytes())?;
    Ok(term
        .and_then(|term| term[..].try_into().ok())
        .map_or(0, u64::from_be_bytes))
}

/// Opens the WAL. From storage version 3.6 on, the database holds the entire state, so `.snap` files are optional;
/// etcd 3.8 does not write them.
pub fn open_wal(
    fs: &DynFs,
    dir: &DataDir,
    database: &Database,
    engine: &dyn Engine,
    options: WalOptions,
) -> Result<Bootstrapped, StartError> {
    let self_contained_index = |engine: &dyn Engine| match engine
        .snapshot()?
        .get(schema::META, schema::META_STORAGE_VERSION.as_bytes())?
    {
        Some(_) => consistent_index(engine),
        None => Ok(0),
    };
    let durable_index = self_contained_index(engine)?;
    let is_durable = |index| {
        index <= durable_index
            || database
                .open_read_only(&dir.received_db(index))
                .and_then(|received| self_contained_index(&received))
                .is_ok_and(|received_index| index <= received_index)
    };
    Ok(varve_raftnode::open_with_durable_state(
        fs, &dir.wal, &dir.snap, options, is_durable,
    )?)
}
