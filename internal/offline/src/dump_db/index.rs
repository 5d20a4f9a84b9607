//! `index`: verifies the file of the key index against the database.
use std::sync::Arc;
use std::time::Instant;

use anyhow::Result;
use serde_json::json;
use varve_backend::Engine;
use varve_backend_btree::{BtreeEngine, BtreeOptions, Sidecar};
use varve_backend_lsm::LsmEngine;
use varve_mvcc::{IndexReport, IndexStatus, inspect_index};
use varve_vfs::{DynFs, FileStat, OpenOptions};

use super::file::DbFile;
use super::temp::TempFile;
use crate::console::Console;

/// Returns false if the file is corrupt or disagrees with the rows.
///
/// A frozen database stays at its commit, so each attempt calls `locate` for a newer one.
pub(super) fn run(
    locate: impl Fn() -> Result<DbFile>,
    json: bool,
    console: &mut Console<'_>,
) -> Result<bool> {
    let file = locate()?;
    file.check_is_etcds()?;
    let mut report = inspect(&file, false)?;
    let started = Instant::now();
    let report = loop {
        if let Some(report) = report {
            break report;
        }
        file.check_timeout(started)?;
        report = inspect(&locate()?, true)?;
    };
    let (word, detail, is_ok) = match &report.status {
        IndexStatus::Valid => ("OK", "the index agrees with every row", true),
        IndexStatus::Missing => (
            "MISSING",
            "there is no index file; opening reads all rows",
            true,
        ),
        IndexStatus::Stale => (
            "STALE",
            "no checkpoint belongs to this database; opening reads all rows",
            true,
        ),
        IndexStatus::Inconsistent(difference) => ("INCONSISTENT", difference.as_str(), false),
        _ => (
            "CORRUPT",
            "a part of the file is unreadable; reading that part rebuilds the index",
            false,
        ),
    };
    if json {
        let mut line =
            json!({"kind": "index", "ok": is_ok, "status": word.to_lowercase(), "detail": detail});
        for (name, value) in report.fields {
            line[name.replace(' ', "_")] = json!(value);
        }
        writeln!(console.out, "{line}")?;
    } else {
        writeln!(console.out, "{word}: {detail}")?;
        for (name, value) in report.fields {
            writeln!(console.out, "{name}: {value}")?;
        }
    }
    if matches!(report.status, IndexStatus::Inconsistent(_)) {
        console.complain(
            &"delete the index file while the database is closed; the next open rebuilds it",
        )?;
    }
    Ok(is_ok)
}

/// Returns `None` if a running member may have caused the finding. With `freezes`, it reads a copy of the index file.
fn inspect(file: &DbFile, freezes: bool) -> Result<Option<IndexReport>> {
    let path = if file.is_lsm() {
        LsmEngine::index_file(&file.path)
    } else {
        Sidecar::Index.of(&file.path)
    };
    let (live, stat) = (file.fs(), || FileStat::at(&path).ok());
    let (before, mut is_undisturbed) = (stat(), false);
    let report = file.steady(|| {
        let source = live.open(&path, OpenOptions::read_only());
        let Some(source) = source.ok().filter(|_| freezes) else {
            is_undisturbed = false;
            return Ok(inspect_index(open(file, file.fs())?)?);
        };
        let copy = TempFile::create(None)?;
        let engine = open(file, copy.mount(file.fs(), &path));
        // The nodes of the open commit's checkpoint stay intact until the next checkpoint, so they are copied at once.
        copy.fill_from(&*source)?;
        is_undisturbed = stat() == before;
        Ok(inspect_index(engine?)?)
    });
    let is_valid = (report.as_ref()).is_ok_and(|it| it.status == IndexStatus::Valid);
    (is_valid || is_undisturbed || stat() == before)
        .then_some(report)
        .transpose()
}

fn open(file: &DbFile, fs: DynFs) -> Result<Arc<dyn Engine>> {
    if let Some(store) = &file.store {
        return Ok(Arc::new(store.open(&fs)?));
    }
    let options = BtreeOptions {
        read_only: true,
        sidecars: true,
        ..BtreeOptions::default()
    };
    Ok(Arc::new(BtreeEngine::open_standalone(
        fs, &file.path, options,
    )?))
}
