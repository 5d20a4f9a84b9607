//! When checkpoints are written: on closing, on opening after a crash, and by the short-lived thread `mvcc-checkpoint` when one is due.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use varve_backend::estimated_image_bytes;

use super::binding::trailer_of;
use super::save;
use super::state::{BYTES_PER_KEY, Backlog, Current, Role};
use crate::core::Core;
use crate::panic::on_panic;

/// The most that a `Db` replays after a crash, unless checkpoints are larger than that.
const MAX_INTERVAL_BYTES: u64 = 16 << 20;
const MIN_INTERVAL_BYTES: u64 = 2 << 10;

/// Closing a `Db` leaves less than this to the next open. It reads that faster than a checkpoint can be written.
const CHEAP_BACKLOG: Backlog = Backlog {
    rows: 64,
    bytes: 1 << 20,
};
/// A `Db` with fewer rows and keys gets no file.
const TINY_ROWS: u64 = 1000;

/// A node takes about this many times its stored size in memory.
const EXPANSION: u64 = 8;

/// The backlog between two checkpoints. It grows with `written`, the size of the last one, which bounds the cost per
/// write.
fn interval(core: &Core, written: u64) -> u64 {
    match core.checkpoints.role {
        Role::Store => {
            let keys = core.writer.lock().index.keys();
            (keys.max(core.options.hint_from_keys) as u64)
                .max(written / 16)
                .max(1)
        }
        Role::Db { budget, .. } => {
            let base = (budget as u64 / 4).clamp(MIN_INTERVAL_BYTES, MAX_INTERVAL_BYTES);
            base + 3 * written.saturating_sub(base)
        }
    }
}

/// Schedules the first checkpoint of a store that was just opened.
pub(crate) fn schedule(core: &Core, has_checkpoint: bool) {
    core.checkpoints.set_due(interval(core, 0));
    if !has_checkpoint && core.checkpoints.role == Role::Store {
        core.checkpoints.request();
    }
}

/// Whether a checkpoint is due and useful. If it is only due, this postpones it.
fn is_wanted(core: &Core) -> bool {
    let state = &core.checkpoints;
    if !state.is_due() {
        return false;
    }
    let is_small = || {
        // A scan reads all history, uncompressed.
        let engine = core.backend.engine();
        let snapshot = engine.snapshot().ok();
        let image = snapshot.and_then(|snapshot| estimated_image_bytes(&*snapshot));
        let stored = image.unwrap_or_else(|| engine.sizes().in_use_bytes);
        let keys = core.writer.lock().index.keys() as u64;
        let bytes = stored.max(state.backlog().bytes);
        keys.max(bytes / BYTES_PER_KEY) < core.options.hint_from_keys as u64
    };
    if state.role == Role::Store && is_small() {
        *state.write_error.lock() = None;
        state.take_request();
        state.set_due(state.cost().saturating_add(interval(core, 0)));
        wake_compaction(core);
        return false;
    }
    true
}

/// Starts the thread if a checkpoint is due.
pub(crate) fn begin(core: &Arc<Core>) {
    if !core.checkpoints.is_due() {
        return;
    }
    let mut worker = core.checkpoints.worker.lock();
    if worker.is_running || !is_wanted(core) {
        return;
    }
    let for_thread = Arc::clone(core);
    let work = move || on_panic(|| run(&for_thread), || for_thread.fail_after_panic());
    // Without a thread there is no checkpoint until the store closes.
    let builder = std::thread::Builder::new().name("mvcc-checkpoint".into());
    worker.thread = builder.spawn(work).ok();
    worker.is_running = worker.thread.is_some();
}

fn run(core: &Core) {
    loop {
        keep_if_due(core);
        let mut worker = core.checkpoints.worker.lock();
        worker.is_running = core.checkpoints.is_due();
        let is_done = !worker.is_running;
        drop(worker);
        wake_compaction(core);
        if is_done {
            return;
        }
    }
}

/// A compaction may be waiting at the barrier.
fn wake_compaction(core: &Core) {
    if core.compactor.queued() > 0 {
        core.signal.notify();
    }
}

/// Tries to lift the barrier for the compaction at `at`. If this returns false, the background thread is notified later.
///
/// A compaction may be needed to free space, so after one failed checkpoint it invalidates the old one instead.
pub(crate) fn lift_barrier(core: &Core, at: i64) -> varve_backend::Result<bool> {
    let (state, barrier) = (&core.checkpoints, &core.checkpoints.barrier);
    if state.role == Role::Store {
        if barrier.note_request(at) {
            state.request();
        }
        if core.options.manual {
            keep_if_due(core);
        } else if is_pending(core) {
            return Ok(false);
        }
    }
    let _no_checkpoint_meanwhile = state.current.lock();
    if barrier.holds_back(at) {
        let stamp = core.backend.engine().snapshot()?.stamp();
        barrier.remove(&mut core.backend.begin(), trailer_of(stamp).is_some());
    }
    Ok(true)
}

/// Whether a checkpoint is due or in progress.
fn is_pending(core: &Core) -> bool {
    let worker = core.checkpoints.worker.lock();
    worker.is_running || core.checkpoints.is_due()
}

/// Writes a checkpoint on this thread, if one is due.
pub(crate) fn keep_if_due(core: &Core) {
    let mut current = core.checkpoints.current.lock();
    if is_wanted(core) {
        attempt(core, &mut current);
    }
}

/// Writes a checkpoint of a store that is closing, unless the next open would gain too little.
///
/// This replaces a corrupt file, even if only the checkpoint notices it. Otherwise each later open would use it again.
pub(crate) fn keep_on_closing(core: &Core) {
    let state = &core.checkpoints;
    let mut current = state.current.lock();
    if state.role.is_read_only() || state.is_closed.swap(true, Ordering::SeqCst) {
        return;
    }
    let is_broken = || core.writer.lock().index.pager().is_broken();
    if !is_broken() && helps_next_open(core, current.as_ref()) {
        attempt(core, &mut current);
    }
    if is_broken() {
        core.tend_index(&mut core.writer.lock());
        attempt(core, &mut current);
    }
}

/// Does what a previous session would have done on closing. A program that always exits early would otherwise replay the
/// same rows at each open.
pub(crate) fn keep_on_opening(core: &Core) {
    let mut current = core.checkpoints.current.lock();
    if helps_next_open(core, current.as_ref()) {
        attempt(core, &mut current);
        core.backend.engine().prepare_reopening();
    }
}

/// Whether a `Db` is too small for an index file.
pub(crate) fn is_tiny(core: &Core) -> bool {
    let index = &core.writer.lock().index;
    core.checkpoints.backlog().rows.max(index.keys() as u64) < TINY_ROWS
        && !index.pager().has_file()
}

fn helps_next_open(core: &Core, current: Option<&Current>) -> bool {
    let writer = core.writer.lock();
    let (pager, keys) = (writer.index.pager(), writer.index.keys() as u64);
    let has_checkpoint = current.is_some_and(|current| current.is_of(pager));
    drop(writer);
    let Backlog { rows, bytes } = core.checkpoints.backlog();
    match core.checkpoints.role {
        Role::Store => rows > 0 || (!has_checkpoint && keys > 0),
        Role::Db { .. } if bytes >= CHEAP_BACKLOG.bytes => true,
        Role::Db { .. } if has_checkpoint => rows >= CHEAP_BACKLOG.rows,
        Role::Db { .. } => !is_tiny(core),
    }
}

/// Writes a checkpoint, and schedules the next one. After a failure, that is one interval later.
pub(super) fn attempt(core: &Core, current: &mut Option<Current>) {
    let state = &core.checkpoints;
    state.take_request();
    // Otherwise, each transaction would wake the background thread meanwhile.
    state.set_due(u64::MAX);
    match save(core, current).and_then(|written| Ok(written.max(shrink(core, current)?))) {
        Ok(written) => {
            *state.write_error.lock() = None;
            state.set_due(interval(core, written));
        }
        Err(error) if error.kind() == io::ErrorKind::Unsupported => {}
        Err(error) => {
            // A compaction only postpones the checkpoint.
            if error.kind() != io::ErrorKind::Interrupted {
                *state.write_error.lock() = Some(error.to_string());
            }
            state.set_due(state.cost().saturating_add(interval(core, 0)));
        }
    }
}

/// If most of the file is free and the rest fits in memory, moves that to the start. Returns the bytes written.
fn shrink(core: &Core, current: &mut Option<Current>) -> io::Result<u64> {
    let mut writer = core.writer.lock();
    let pager = Arc::clone(writer.index.pager());
    let fits = |used: u64| {
        pager
            .budget()
            .is_none_or(|budget| used * EXPANSION < budget as u64)
    };
    if !pager.ledger().sparse_bytes().is_some_and(fits) {
        return Ok(0);
    }
    writer.index.relocate()?;
    core.publish(&mut writer, 0);
    drop(writer);
    save(core, current)
}
