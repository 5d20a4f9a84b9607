//! Keeps a `Db`'s checkpoint correct while compactions delete tombstones that are newer than it.

use std::io;
use std::sync::Arc;

use varve_backend::Direction;

use super::binding::{Binding, NO_TOKEN, is_token};
use super::manifest::Manifest;
use super::state::Current;
use super::{RECORD_BYTES, commit, keeper};
use crate::core::Core;
use crate::error::Result;
use crate::index::Pager;
use crate::rebuild::rows_between;
use crate::record::Record;
use crate::revision::{Revision, RowKey};
use crate::schema::KEY;
use crate::varint;

/// A journal with more records is replaced by a new checkpoint.
const MAX_RECORDS: usize = 256;

/// Lets compactions delete the tombstones up to main revision `main`. If the file cannot be written, this invalidates the
/// checkpoint instead. Call it without locks.
///
/// # Errors
/// The backend failed to commit.
pub(crate) fn cover(core: &Core, main: i64) -> Result<()> {
    let state = &core.checkpoints;
    let current = &mut *state.current.lock();
    let is_full = |current: &Current| current.manifest.journal.len() >= MAX_RECORDS;
    if !state.covers(main) && (state.is_due() || current.as_ref().is_some_and(is_full)) {
        keeper::attempt(core, current);
    }
    if state.covers(main) || extend(core, current, main).is_ok() {
        return Ok(());
    }
    *current = None;
    core.backend.force_commit()?;
    if is_token(core.backend.engine().snapshot()?.stamp()) {
        core.backend.begin().set_stamp(NO_TOKEN);
        core.backend.force_commit()?;
    }
    let pager = Arc::clone(core.writer.lock().index.pager());
    pager.ledger().token_committed(&pager, false);
    state.set_covered(i64::MAX);
    Ok(())
}

/// Journals the tombstones up to `main`, and the others that accepted compactions may delete.
fn extend(core: &Core, current: &mut Option<Current>, main: i64) -> io::Result<()> {
    let pager = Arc::clone(core.writer.lock().index.pager());
    let is_usable = |current: &&Current| {
        current.is_of(&pager) && matches!(current.manifest.binding, Binding::Token(_))
    };
    let previous = current.as_ref().filter(is_usable);
    let previous = previous.ok_or(io::ErrorKind::NotFound)?;
    let mut manifest = previous.manifest.clone();
    append(core, &pager, &mut manifest, main.max(core.numbers().1))?;
    // The previous slot must not pass for this one if this one is lost.
    manifest.binding = Binding::new_token();
    let next = Current {
        manifest,
        sequence: previous.sequence + 1,
        pin: Arc::clone(&previous.pin),
    };
    commit(core, current, next)
}

fn append(core: &Core, pager: &Pager, manifest: &mut Manifest, until: i64) -> io::Result<()> {
    let until = until.max(manifest.journaled);
    let range = rows_between(Some(manifest.journaled), until);
    let mut write = |record: &mut Vec<u8>| {
        if manifest.journal.len() > 2 * MAX_RECORDS {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let extent = pager.ledger().write_record(pager, record)?;
        manifest.journal.push(extent);
        record.clear();
        io::Result::Ok(())
    };
    let (mut record, mut outcome) = (Vec::new(), Ok(()));
    let visited = core
        .backend
        .view()
        .visit(KEY, &range, Direction::Forward, &mut |key, value| {
            outcome = put_tombstone(key, value, &mut record).map_err(io::Error::other);
            if outcome.is_ok() && record.len() >= RECORD_BYTES {
                outcome = write(&mut record);
            }
            outcome.is_ok()
        });
    visited.map_err(io::Error::other).and(outcome)?;
    if !record.is_empty() {
        write(&mut record)?;
    }
    manifest.journaled = until;
    Ok(())
}

/// Appends the row if it is a tombstone.
fn put_tombstone(key: &[u8], value: &[u8], out: &mut Vec<u8>) -> Result<()> {
    let row = RowKey::decode(key)?;
    if row.tombstone {
        let Revision { main, sub } = row.revision;
        varint::put(out, main.cast_unsigned());
        varint::put(out, sub.cast_unsigned());
        varint::put_bytes(out, &value[Record::of_row(row, value)?.key]);
    }
    Ok(())
}
