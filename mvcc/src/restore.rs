//! Opening: from the rows of a backend to an index, leases and the compaction state.
//!
//! Called by whoever opens a store or is about to replace its content, before anybody reads.

use std::sync::Arc;

use prost::Message;
use varve_backend::{Backend, BackendOptions, Direction, Engine, KeyRange, View};
use varve_proto::leasepb;

use crate::checkpoint::recover::{Opening, Recovered};
use crate::checkpoint::state::{Backlog, Current, Role};
use crate::compact::compactor::Job;
use crate::compact::dead::DeadRows;
use crate::core::Writer;
use crate::error::{Error, Result};
use crate::lease::Lessor;
use crate::leftover_log;
use crate::options::StoreOptions;
use crate::rebuild::rebuild;
use crate::schema::{self, ALL_BUCKETS, LEASE};

/// Revision of a store nothing was ever written to.
const FIRST_REVISION: i64 = 1;
/// Compaction revision of a store that was never compacted.
pub(crate) const NEVER: i64 = -1;

/// What a backend holds.
pub(crate) struct Restored {
    pub writer: Writer,
    pub lessor: Lessor,
    /// Newest compaction whose rows are gone.
    pub finished: i64,
    /// A compaction that was accepted and not finished.
    pub resume: Option<Job>,
    /// Rows that it must delete, although the index lacks them.
    pub dead: DeadRows,
    /// The checkpoint that saved reading all rows, and the rows that it lacks.
    pub checkpoint: Option<Current>,
    pub backlog: Backlog,
    /// The main revision up to which compactions may delete tombstones.
    pub covered: i64,
}

impl Restored {
    /// Reads an engine that nobody uses yet, and creates in it what is missing.
    pub(crate) fn of_engine(engine: Arc<dyn Engine>, options: &StoreOptions) -> Result<Self> {
        leftover_log::reject(&*engine)?;
        let backend = Backend::open(engine, BackendOptions::manual())?;
        let restored = restore(&backend, Role::Store, false, options)?;
        // The backend it will serve behind knows nothing of what this one holds.
        backend.force_commit()?;
        Ok(restored)
    }
}

/// Creates the buckets that are missing and reads everything else. If `uses_checkpoint`, it tries to read only the rows
/// after one.
pub(crate) fn restore(
    backend: &Backend,
    role: Role,
    uses_checkpoint: bool,
    options: &StoreOptions,
) -> Result<Restored> {
    create_buckets(backend)?;
    let view = backend.view();
    let finished = schema::finished_compaction(&view)?.unwrap_or(NEVER);
    let scheduled = schema::scheduled_compaction(&view)?.unwrap_or(NEVER);
    let opening = Opening {
        engine: &backend.engine(),
        view: &view,
        role,
        compacted: finished.max(scheduled),
        finished,
    };
    let (recovered, lessor) = restore_index(&opening, uses_checkpoint, options)?;
    let Recovered { index, newest, .. } = recovered;
    // All rows may be gone, the newest included; the revision does not go back for that.
    let revision = newest.max(finished).max(scheduled).max(FIRST_REVISION);
    let resume = (scheduled > finished).then_some(Job {
        at: scheduled,
        previous: finished,
        is_hashed: false,
        is_deferred: role != Role::Store
            && recovered.current.is_some()
            && !index.garbage.is_due(finished, scheduled),
    });
    Ok(Restored {
        writer: Writer {
            index,
            revision,
            compacted: finished.max(scheduled),
            epoch: 0,
            expecting: 0,
        },
        lessor: lessor.unwrap_or_else(|| Lessor::new(options)),
        finished,
        resume,
        dead: recovered.dead,
        covered: opening.covered(recovered.current.as_ref())?,
        checkpoint: recovered.current,
        backlog: recovered.backlog,
    })
}

fn create_buckets(backend: &Backend) -> Result<()> {
    let view = backend.view();
    let mut missing = Vec::new();
    for bucket in ALL_BUCKETS {
        if !view.has_bucket(bucket)? {
            missing.push(bucket);
        }
    }
    if !missing.is_empty() {
        let mut guard = backend.begin();
        for bucket in missing {
            guard.create_bucket(bucket);
        }
        guard.end();
    }
    Ok(())
}

/// Passes the rows of the `lease` bucket in `range` to `each`.
pub(crate) fn visit_leases(
    view: &View,
    range: &KeyRange,
    mut each: impl FnMut(leasepb::Lease),
) -> Result<()> {
    let mut leases = view.scan(LEASE, range, Direction::Forward)?;
    while let Some((key, value)) = leases.next()? {
        let lease = leasepb::Lease::decode(value).map_err(|_| Error::BadRecord {
            bucket: LEASE.name(),
            row: format!("{key:?}"),
            message: "leasepb.Lease",
            offset: 0,
            what: "not a protobuf message of this type",
        })?;
        each(lease);
    }
    Ok(())
}

/// `None` for a `Db`, which keeps the keys of its leases in the index.
fn restore_leases(opening: &Opening<'_>, options: &StoreOptions) -> Result<Option<Lessor>> {
    let lessor = (opening.role == Role::Store).then(|| Lessor::new(options));
    if let Some(lessor) = &lessor {
        visit_leases(opening.view, &KeyRange::all(), |lease| {
            lessor.insert_restored(lease.id, lease.ttl, lease.remaining_ttl);
        })?;
    }
    Ok(lessor)
}

/// The index, and the leases with their keys.
fn restore_index(
    opening: &Opening<'_>,
    uses_checkpoint: bool,
    options: &StoreOptions,
) -> Result<(Recovered, Option<Lessor>)> {
    let candidates = uses_checkpoint.then(|| opening.candidates());
    for candidate in candidates
        .into_iter()
        .flatten()
        .filter(|c| opening.accepts(c))
    {
        let lessor = restore_leases(opening, options)?;
        if let Ok(recovered) = opening.recover(candidate, lessor.as_ref())? {
            return Ok((recovered, lessor));
        }
    }
    let lessor = restore_leases(opening, options)?;
    let replayed = rebuild(opening.view, &opening.pager(), i64::MAX, lessor.as_ref())?;
    Ok((Recovered::without_checkpoint(replayed), lessor))
}
