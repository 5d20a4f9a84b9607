//! `scan-keys` for an LSM store: the rows in every intact block, including compacted and relocated ones.
use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Result, anyhow};
use prost::Message as _;
use varve_backend_lsm::LsmSalvage;
use varve_mvcc::store::RowKey;
use varve_proto::mvccpb::KeyValue;
use varve_state::read_only::ReadOnlyFs;

use crate::console::Console;
use crate::dump_db::decode::row_text;
use crate::dump_db::file::DbFile;

/// Prints the rows from revision `start` on. Returns false if the store is corrupt.
pub(super) fn run(db: &DbFile, start: i64, console: &mut Console<'_>) -> Result<bool> {
    let (store, errors) = open(db)?;
    store.scan(&mut |pair| {
        let Ok(pair) = pair else { return Ok(()) };
        if let (Ok(row), Ok(kv)) = (RowKey::decode(&pair.key), KeyValue::decode(pair.value))
            && row.revision.main >= start
        {
            writeln!(
                console.out,
                "file={}, offset={}, index={}/{}, {}",
                pair.path.file_name().unwrap_or_default().display(),
                pair.offset,
                pair.index,
                pair.count - 1,
                row_text(row, &kv)
            )?;
        }
        anyhow::Ok(())
    })?;
    for error in &errors {
        console.complain(error)?;
    }
    Ok(errors.is_empty())
}

/// Opens and verifies the store. A commit in progress looks like corruption, so errors count only if
/// the files did not change.
fn open(db: &DbFile) -> Result<(LsmSalvage, BTreeSet<String>)> {
    let started = Instant::now();
    loop {
        let before = db.fingerprint();
        let opened = LsmSalvage::open(&ReadOnlyFs::real(), &db.path).map(|store| {
            let errors = errors(&store);
            (store, errors)
        });
        let is_intact = opened.as_ref().is_ok_and(|(_, errors)| errors.is_empty());
        if is_intact || db.fingerprint() == before {
            return opened.map_err(|error| anyhow!("failed to read the database: {error}"));
        }
        db.check_timeout(started)?;
    }
}

fn errors(store: &LsmSalvage) -> BTreeSet<String> {
    let mut errors: BTreeSet<_> = store.errors().iter().map(ToString::to_string).collect();
    let mut add = |error: Option<varve_backend::Error>| {
        errors.extend(error.map(|error| error.to_string()));
        Ok::<(), std::convert::Infallible>(())
    };
    let Ok(()) = store.scan(&mut |pair| add(pair.err()));
    // Only a bucket's gaps show a missing log or lost commits.
    for (id, _) in store.buckets() {
        let Ok(()) = store.read_bucket(id, &mut |pair| add(pair.err()));
    }
    errors
}
