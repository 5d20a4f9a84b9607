//! The same for a store of the engine `lsm`: every block with its checksum, order and counts, and the rows of bucket `key`.
use anyhow::Result;
use serde_json::json;
use varve_backend::{Direction, KeyRange};
use varve_backend_lsm::{CheckReport, LsmEngine};
use varve_mvcc::schema;

use super::{MAX_ROW_FAULTS, row_fault};
use crate::console::Console;
use crate::dump_db::file::DbFile;
use crate::dump_db::store::Store;

pub(super) fn run(
    file: &DbFile,
    store: &Store,
    json: bool,
    console: &mut Console<'_>,
) -> Result<bool> {
    let mut faults = Vec::new();
    let report = match store.engine().map(LsmEngine::check) {
        Ok(report) => report,
        Err(e) => match e.downcast_ref::<varve_backend::Error>() {
            Some(flaw) if flaw.is_corruption() => {
                faults.push(flaw.to_string());
                CheckReport::default()
            }
            _ => return Err(e),
        },
    };
    faults.extend(report.errors.iter().map(ToString::to_string));
    // In a damaged store the walk over its rows would only repeat what is known.
    if faults.is_empty() {
        faults = row_faults(file)?;
    }
    let ok = faults.is_empty();
    let CheckReport {
        buckets,
        pairs,
        dead_pairs,
        ..
    } = report;
    if json {
        let line = json!({
            "kind": "verdict",
            "file": file.path.display().to_string(),
            "ok": ok,
            "faults": faults,
            "buckets": buckets,
            "keys": pairs,
            "dead_keys": dead_pairs,
        });
        writeln!(console.out, "{line}")?;
    } else {
        let word = if ok { "OK" } else { "DAMAGED" };
        writeln!(
            console.out,
            "{word}: {pairs} keys in {buckets} buckets, {dead_pairs} obsolete entries not yet reclaimed"
        )?;
    }
    for fault in &faults {
        console.complain(fault)?;
    }
    Ok(ok)
}

/// Looks at every row of bucket `key`.
fn row_faults(file: &DbFile) -> Result<Vec<String>> {
    file.look(|snapshot| {
        let mut faults = Vec::new();
        let mut rows = snapshot.scan(schema::KEY, &KeyRange::all(), Direction::Forward)?;
        while let Some((key, value)) = rows.next()? {
            if let Some(fault) = row_fault(&key, &value)
                && faults.len() < MAX_ROW_FAULTS
            {
                let (path, key) = (file.path.display(), key.escape_ascii());
                faults.push(format!("{path}: row {key}: {fault}"));
            }
        }
        Ok(faults)
    })
}
