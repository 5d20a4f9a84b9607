//! `index`: verifies the file of the key index against the database.
use std::path::Path;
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
use super::freeze::copy_all;
use crate::console::Console;

/// The start of an index file, which has the slots of its two checkpoints.
const HEADER_BYTES: usize = 8192;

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
    let live = file.fs();
    let (stat, slots) = (FileStat::at(&path).ok(), header(&live, &path));
    let source = live.open(&path, OpenOptions::read_only()).ok();
    let copy = source.filter(|_| freezes).map(|it| copy_all(&*it, None));
    let copy = copy.transpose()?;
    let mut is_same_checkpoint = false;
    let report = file.steady(|| {
        let fs = copy.as_ref().map(|copy| copy.mount(file.fs(), &path));
        let engine = open(file, fs.unwrap_or_else(|| file.fs()));
        // The nodes of the database's checkpoint are not reused before the next one, so the copy has them intact.
        is_same_checkpoint = copy.is_some() && header(&live, &path) == slots;
        Ok(inspect_index(engine?)?)
    });
    let is_valid = (report.as_ref()).is_ok_and(|it| it.status == IndexStatus::Valid);
    let is_certain = is_valid || is_same_checkpoint || FileStat::at(&path).ok() == stat;
    is_certain.then_some(report).transpose()
}

fn header(fs: &DynFs, path: &Path) -> Option<Vec<u8>> {
    let file = fs.open(path, OpenOptions::read_only()).ok()?;
    let mut header = vec![0; HEADER_BYTES];
    file.read_at(&mut header, 0).ok().map(|_| header)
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
