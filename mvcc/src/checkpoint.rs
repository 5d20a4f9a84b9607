//! Checkpoints make the index file usable by the next open, which then reads only newer rows (`docs/formats/index.md`).
//!
//! # Why a checkpoint of revision R is correct
//!
//! 1. Its tree has the writes up to R, and the later ones are in the rows after R. Weights and leases may be those of
//!    later writes. These are committed before the checkpoint counts, so replaying them corrects both.
//! 2. A compaction removes the same writes from the index as from the rows, provided that the index knows every
//!    tombstone. A `Db` therefore adds the tombstones after R to the checkpoint before it deletes them (`journal`). A
//!    `Store` writes a newer checkpoint before it starts a compaction beyond R (`barrier`).
//! 3. Rows that a compaction has removed from the tree but not from the engine are part of a `Db`'s checkpoint. A `Store`
//!    writes none during a compaction.
//! 4. It is used only for the history that it was derived from (`binding`).
//!
//! # Failure model
//!
//! A checkpoint that fails leaves the previous one, and does not fail the store.

use std::io;
use std::sync::Arc;

use crate::core::Core;
use crate::index::{Extent, Pager};
use crate::varint;

mod barrier;
mod binding;
pub(crate) mod erase;
pub(crate) mod inspect;
pub(crate) mod journal;
pub(crate) mod keeper;
mod manifest;
pub(crate) mod recover;
pub(crate) mod state;
#[cfg(test)]
mod tests;

use binding::Binding;
use manifest::{Manifest, Slot};
use state::{Current, Role};

/// A list of leases or tombstones continues in another record after this many bytes.
const RECORD_BYTES: usize = 64 << 10;

/// The number of rows that bind a `Store`'s checkpoint.
const SAMPLES: usize = 64;

/// Writes a checkpoint of the newest revision, and returns its size. Writers continue meanwhile.
fn save(core: &Core, current: &mut Option<Current>) -> io::Result<u64> {
    let (state, pager) = (&core.checkpoints, open_file(core)?);
    let mut compactor = core.compactor.pause();
    let writer = core.writer.lock();
    let (revision, compacted) = (writer.revision, writer.compacted);
    let finished = core.compactor.finished();
    let is_compacting = state.role == Role::Store && compactor.has_started();
    if is_compacting
        || writer.index.has_abandoned_writes
        || !Arc::ptr_eq(writer.index.pager(), &pager)
    {
        return Err(io::ErrorKind::Interrupted.into());
    }
    if state.role == Role::Store {
        state.barrier.lower(revision);
    } else {
        state.cover_at_most(revision);
    }
    let (index, backlog) = (writer.index.view(), state.backlog());
    let garbage = writer.index.garbage.clone();
    let mut ledger = pager.ledger();
    drop(writer);
    let dead = compactor.dead_rows();
    drop(compactor);

    let mut bytes = index.flush(revision, &mut ledger)?;
    let (tree, pin) = (ledger.save_tree(&pager)?, ledger.pin(&pager));
    drop(ledger);
    let samples = match state.role {
        Role::Store => Some(index.sample(revision, SAMPLES)?),
        Role::Db { .. } => None,
    };
    drop(index);
    let dead = dead
        .iter()
        .map(|rows| pager.ledger().write_record(&pager, rows));
    let (dead, leases) = (
        dead.collect::<io::Result<_>>()?,
        write_leases(core, &pager)?,
    );

    // This waits for any transaction whose changes were read.
    let mut writer = core.writer.lock();
    if writer.index.has_abandoned_writes {
        return Err(io::ErrorKind::Interrupted.into());
    }
    let seen = writer.revision;
    writer.index.repin();
    core.publish(&mut writer, 0);
    drop(writer);
    let binding = match samples {
        None => Binding::new_token(),
        Some(puts) => {
            let trailer = binding::new_trailer(&core.backend).map_err(io::Error::other)?;
            let binding = Binding::of_rows(&core.backend.view(), revision, puts, trailer);
            binding.ok_or(io::ErrorKind::Interrupted)?
        }
    };
    let manifest = Manifest {
        revision,
        seen,
        compacted,
        finished,
        journaled: revision,
        binding,
        tree,
        leases,
        dead,
        journal: Vec::new(),
        garbage,
    };
    bytes += manifest
        .records()
        .iter()
        .map(|r| u64::from(r.len))
        .sum::<u64>();
    let previous = current.as_ref().filter(|current| current.is_of(&pager));
    let next = Current {
        manifest,
        sequence: previous.map_or(0, |previous| previous.sequence + 1),
        pin,
    };
    commit(core, current, next)?;
    state.subtract(backlog);
    Ok(bytes)
}

/// The writer's pager, whose file this creates without blocking the writer.
fn open_file(core: &Core) -> io::Result<Arc<Pager>> {
    let mut writer = core.writer.lock();
    if core.checkpoints.role == Role::Store && writer.index.pager().is_broken() {
        writer.index.replace_file()?;
        core.publish(&mut writer, 0);
    }
    let pager = Arc::clone(writer.index.pager());
    drop(writer);
    pager.writable(&pager.ledger())?;
    Ok(pager)
}

fn write_leases(core: &Core, pager: &Pager) -> io::Result<Vec<Extent>> {
    let (mut records, mut from) = (Vec::new(), Some(Vec::new()));
    while let Some(start) = from {
        let mut record = Vec::new();
        from = core.lessor.visit_attachments(&start, |key, lease| {
            varint::put_bytes(&mut record, key);
            varint::put(&mut record, lease.cast_unsigned());
            record.len() < RECORD_BYTES
        });
        if !record.is_empty() {
            records.push(pager.ledger().write_record(pager, &record)?);
        }
    }
    Ok(records)
}

/// Makes `next` the checkpoint that the next open uses.
fn commit(core: &Core, current: &mut Option<Current>, next: Current) -> io::Result<()> {
    let pager = Arc::clone(&next.pin.pager);
    let mut ledger = pager.ledger();
    let slot = Slot {
        version: manifest::VERSION,
        sequence: next.sequence,
        manifest: ledger.write_record(&pager, &next.manifest.encode())?,
    };
    let file = pager.writable(&ledger)?;
    file.write_all_at(&slot.encode(), Slot::offset(slot.sequence))?;
    drop(ledger);
    file.sync_data()?;

    let mut records = next.manifest.records();
    records.push(slot.manifest);
    pager.ledger().hold(&next.pin, &records, None);
    let (binding, journaled) = (next.manifest.binding.clone(), next.manifest.journaled);
    // It stays pinned until the engine has the new token. If that commit fails, a retry may still store the token.
    let previous = current.replace(next);
    match binding {
        Binding::Token(token) => {
            core.backend.begin().set_stamp(token);
            core.backend.force_commit().map_err(io::Error::other)?;
            core.checkpoints.set_covered(journaled);
        }
        Binding::Rows { .. } => {
            core.backend.wait_for_room();
            let (writer, barrier) = (core.writer.lock(), &core.checkpoints.barrier);
            if !Arc::ptr_eq(writer.index.pager(), &pager) {
                return Err(io::ErrorKind::Interrupted.into());
            }
            barrier.reset(current.as_ref().map(|current| &current.manifest));
            barrier.set_trailer(&mut core.backend.begin(), writer.compacted);
            drop(writer);
            core.backend.force_commit().map_err(io::Error::other)?;
        }
    }
    drop(previous);
    let mut ledger = pager.ledger();
    ledger.token_committed(&pager, true);
    ledger.keep_records(&pager, records);
    Ok(())
}
