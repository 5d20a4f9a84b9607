//! Reads an index file for diagnosis, and compares it with the rows.

use std::sync::Arc;

use varve_backend::{Backend, BackendOptions, Direction, Engine, IndexAccess, KeyRange, View};

use super::manifest::VERSION;
use super::recover::Opening;
use super::state::Role;
use crate::error::Result;
use crate::index::{IndexView, Loaded};
use crate::lease::Lessor;
use crate::options::StoreOptions;
use crate::rebuild::decode_row;
use crate::revision::RowKey;
use crate::schema::{self, KEY};

const BUDGET: usize = 256 << 20;

/// What [`inspect_index`] found.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IndexReport {
    /// Whether the next open can use the file.
    pub status: IndexStatus,
    /// The format version and the checkpoint's numbers, by name. Empty if no checkpoint is readable.
    pub fields: Vec<(&'static str, i64)>,
}

/// The state of an index file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum IndexStatus {
    /// There is no file.
    Missing,
    /// No checkpoint in it is complete and belongs to the database, so the next open reads all rows.
    Stale,
    /// A checksum or a structure is wrong. The index is rebuilt when that part is read.
    Corrupt,
    /// It is intact, but disagrees with the rows in the given way.
    Inconsistent(String),
    /// It agrees with the rows.
    Valid,
}

/// Reads every node of an engine's index file, and compares the index with every row. It writes nothing.
///
/// # Errors
/// The rows cannot be read.
pub fn inspect_index(engine: Arc<dyn Engine>) -> Result<IndexReport> {
    let report = |status, fields| Ok(IndexReport { status, fields });
    if let Err(error) = engine.open_index(IndexAccess::Existing) {
        use std::io::ErrorKind::{NotFound, Unsupported};
        let is_missing = matches!(error.kind(), NotFound | Unsupported);
        let status = if is_missing {
            IndexStatus::Missing
        } else {
            IndexStatus::Corrupt
        };
        return report(status, Vec::new());
    }
    let backend = Backend::open(Arc::clone(&engine), BackendOptions::manual())?;
    let view = backend.view();
    let finished = schema::finished_compaction(&view)?.unwrap_or(-1);
    let opening = Opening {
        engine: &engine,
        view: &view,
        role: Role::Db {
            budget: BUDGET,
            is_read_only: true,
        },
        compacted: schema::scheduled_compaction(&view)?
            .unwrap_or(-1)
            .max(finished),
        finished,
    };
    let Some(candidate) = opening
        .candidates()
        .into_iter()
        .find(|c| opening.accepts(c))
    else {
        return report(IndexStatus::Stale, Vec::new());
    };
    let (manifest, pager) = (candidate.manifest.clone(), Arc::clone(&candidate.pager));
    let root = &manifest.tree.root;
    let number = |number: u64| number.cast_signed();
    let fields = vec![
        ("version", number(VERSION)),
        ("revision", manifest.revision),
        ("compacted", manifest.compacted),
        ("journaled", manifest.journaled),
        ("keys", number(root.counts.keys as u64)),
        ("live keys", number(root.counts.live as u64)),
        ("levels", i64::from(root.height) + 1),
        ("bytes", number(manifest.tree.end_bytes)),
    ];
    let lessor = Lessor::new(&StoreOptions::default());
    let compared = match opening.recover(candidate, &lessor)? {
        Ok(recovered) => compare(&opening, &view, &recovered.index.view())?,
        Err(unreadable) => Err(unreadable),
    };
    let status = match compared.and_then(|found| pager.read(manifest.tree.space).map(|_| found)) {
        Ok(None) => IndexStatus::Valid,
        Ok(Some(difference)) => IndexStatus::Inconsistent(difference),
        Err(_) => IndexStatus::Corrupt,
    };
    report(status, fields)
}

/// The first difference between the index and the rows.
fn compare(
    opening: &Opening<'_>,
    view: &View,
    index: &IndexView,
) -> Result<Loaded<Option<String>>> {
    let compacted = opening.compacted;
    let (mut rows, mut matched) = (view.scan(KEY, &KeyRange::all(), Direction::Forward)?, 0);
    while let Some((key, value)) = rows.next()? {
        let (row, _) = decode_row(RowKey::decode(&key)?, &value)?;
        let revision = row.entry.revision;
        let writes = match index.writes(row.key, compacted, i64::MAX) {
            Ok(writes) => writes,
            Err(unreadable) => return Ok(Err(unreadable)),
        };
        let position = writes
            .as_ref()
            .and_then(|writes| writes.position_of(revision));
        let is_right = match (&writes, position) {
            (Some(writes), Some(position)) => {
                matched += 1;
                let is_newest = position + 1 == writes.positions.end;
                writes.entry(position) == row.entry && (!is_newest || writes.weight == row.weight)
            }
            // A compaction has yet to delete it.
            (Some(_), None) => revision.main <= compacted,
            (None, _) => revision.main <= compacted && opening.finished < compacted,
        };
        if !is_right {
            return Ok(Ok(Some(format!(
                "it lacks or misstates revision {revision}"
            ))));
        }
    }
    Ok(index.count_writes(compacted, i64::MAX).map(|writes| {
        let extra = writes.saturating_sub(matched);
        (extra > 0).then(|| format!("{extra} of its revisions have no row"))
    }))
}
