//! Removes compacted keys and their inline values from a `Db`'s index file. Writers continue meanwhile.

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::MutexGuard;
use varve_backend::{Erasure, Error, IndexAccess};

use super::save;
use crate::core::Core;
use crate::error::Result;
use crate::index::{IndexView, Pager};
use crate::write::WriteTxn;

/// Readers get two seconds to release the replaced nodes.
const READER_POLLS: usize = 400;
const READER_POLL: Duration = Duration::from_millis(5);

/// Erases what finished compactions have removed, except for nodes that a snapshot reads. Call it without locks.
pub(crate) fn erase_index(core: &Core) -> Result<Erasure> {
    // Repeated repairs end with an index in memory, which cannot break.
    loop {
        remove_stale_attachments(core)?;
        let mut writer = core.writer.lock();
        if writer.index.is_broken() {
            core.repair_index(&mut writer, &[])?;
            core.publish(&mut writer, 0);
        }
        let (index, pager) = (writer.index.view(), Arc::clone(writer.index.pager()));
        drop(writer);
        let erased = renew_separators(core, index).and_then(|()| erase_file(core, &pager));
        if !pager.is_broken() {
            // A checkpoint also commits to the engine.
            let in_file = |error| Error::io("erase deleted keys from", "the index file", error);
            return Ok(erased.map_err(|error| error.downcast().unwrap_or_else(in_file))?);
        }
    }
}

/// They would keep their keys until their leases end.
fn remove_stale_attachments(core: &Core) -> Result<()> {
    let stale = core.read_view().with_index(|index| {
        let mut stale = Vec::new();
        for leases in [0..=i64::MAX, i64::MIN..=-1] {
            index.attachments(&leases, i64::MAX, |attached| {
                stale.extend(index.stale(attached)?);
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(stale)
    })?;
    for attached in stale {
        let mut txn = WriteTxn::begin(core);
        txn.detach_stale(&attached)?;
        txn.end();
    }
    let (finished, mut writer) = (core.compactor.finished(), core.writer.lock());
    // Only those tombstones are left to remove. The caller repairs an unreadable index.
    while writer.index.compact_side(finished, 64, &mut Vec::new()) == Ok(false) {
        core.tend_index(&mut writer);
        MutexGuard::bump(&mut writer);
    }
    Ok(())
}

/// Searches a snapshot, so that it ends however fast writers add keys.
fn renew_separators(core: &Core, index: IndexView) -> io::Result<()> {
    Ok(index.stale_separators(|tree, key| {
        let mut writer = core.writer.lock();
        // Readers must not wait for the disk.
        core.publish_ahead(&writer);
        writer.index.renew_separator(tree, key)?;
        core.publish(&mut writer, 0);
        core.tend_index(&mut writer);
        Ok(())
    })?)
}

fn erase_file(core: &Core, pager: &Pager) -> io::Result<Erasure> {
    use io::ErrorKind::{NotFound, Unsupported};
    let mut current = core.checkpoints.current.lock();
    // This keeps the pager and its successors from creating the file.
    let ledger = pager.ledger();
    if !pager.has_file() && !pager.is_broken() {
        // Any file is left from an index that has been rebuilt since.
        let emptied = match core.backend.engine().open_index(IndexAccess::Existing) {
            Err(error) if matches!(error.kind(), NotFound | Unsupported) => Ok(()),
            file => file.and_then(|file| file.set_len(0).and_then(|()| file.sync_data())),
        };
        return emptied.map(|()| Erasure::Complete);
    }
    drop(ledger);
    // This frees the previous checkpoint's nodes, leases and journal.
    pager.may_fill_disk.store(true, Ordering::Relaxed);
    let saved = save(core, &mut current);
    pager.may_fill_disk.store(false, Ordering::Relaxed);
    saved?;
    // Any read that began before that checkpoint pins them, even if it cannot see a deleted key.
    let generation = current
        .as_ref()
        .map_or(u64::MAX, |it| it.manifest.tree.generation);
    let mut erasure = Erasure::Pinned;
    for _ in 0..READER_POLLS {
        // This notices the readers in other processes that have left.
        pager.ledger().collect(pager);
        if !pager.ledger().has_pin_before(generation) {
            erasure = Erasure::Complete;
            break;
        }
        std::thread::sleep(READER_POLL);
    }
    pager.ledger().collect(pager);
    let mut next = Some(0);
    while let Some(from) = next {
        next = pager.ledger().erase_hole(pager, from)?;
    }
    let file = pager.writable(&pager.ledger())?;
    file.sync_data().map(|()| erasure)
}
