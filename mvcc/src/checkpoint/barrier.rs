//! Keeps a `Store`'s checkpoint usable during a compaction, so that a crash never forces a scan.
//!
//! A compaction past the checkpoint's revision could delete tombstones that the checkpoint lacks, so it waits for a newer
//! one. Meanwhile, the stamp's trailer is [marked](super::binding::mark) to show that it has deleted nothing. A trailer
//! that is marked for a compaction must be replaced before that compaction's first deletion.

use parking_lot::Mutex;
use varve_backend::Guard;

use super::binding::{Binding, mark, random, trailer_of};
use super::keeper;
use super::manifest::Manifest;
use super::state::Role;
use crate::core::Core;
use crate::error::Result;

#[derive(Debug, Default)]
pub(crate) struct Barrier(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The revision and the trailer of the newest checkpoint.
    checkpoint: Option<(i64, [u8; 16])>,
    /// A compaction past this revision must not start.
    limit: Option<i64>,
    /// The compaction for which a checkpoint was requested.
    requested_for: Option<i64>,
}

impl Barrier {
    /// Starts from the checkpoint that a store has loaded, or has just written.
    pub(crate) fn reset(&self, manifest: Option<&Manifest>) {
        let mut state = self.0.lock();
        *state = State::default();
        if let Some(manifest) = manifest
            && let Binding::Rows { trailer, .. } = manifest.binding
        {
            state.checkpoint = trailer.map(|trailer| (manifest.revision, trailer));
            state.limit = Some(manifest.revision);
        }
    }

    /// Holds back the compactions past `revision`.
    pub(crate) fn lower(&self, revision: i64) {
        let limit = &mut self.0.lock().limit;
        *limit = Some(limit.map_or(revision, |limit| limit.min(revision)));
    }

    /// Sets the trailer for a store that has accepted a compaction at `compacted`. Call it under the writer's lock.
    pub(crate) fn set_trailer(&self, guard: &mut Guard<'_>, compacted: i64) {
        if let Some((revision, trailer)) = self.0.lock().checkpoint {
            let is_past = compacted > revision;
            guard.set_stamp_trailer(if is_past {
                mark(trailer, compacted)
            } else {
                trailer
            });
        }
    }

    pub(crate) fn holds_back(&self, at: i64) -> bool {
        self.0.lock().limit.is_some_and(|limit| at > limit)
    }
}

/// Tries to lift the barrier for the compaction at `at`. If this returns false, the background thread is notified later.
///
/// A compaction may be needed to free space, so after one failed checkpoint it invalidates the old one instead.
pub(crate) fn lift(core: &Core, at: i64) -> Result<bool> {
    let (checkpoints, barrier) = (&core.checkpoints, &core.checkpoints.barrier);
    if checkpoints.role == Role::Store {
        if barrier.0.lock().requested_for.replace(at) != Some(at) {
            checkpoints.request();
        }
        if core.options.manual {
            keeper::keep_if_due(core);
        } else if keeper::is_pending(core) {
            return Ok(false);
        }
    }
    let _no_checkpoint_meanwhile = checkpoints.current.lock();
    if barrier.holds_back(at) {
        let is_stored = trailer_of(core.backend.engine().snapshot()?.stamp()).is_some();
        // With the guard, no transaction can set the old trailer again.
        let mut guard = core.backend.begin();
        let previous = std::mem::take(&mut *barrier.0.lock());
        if is_stored || previous.checkpoint.is_some() {
            guard.set_stamp_trailer(random());
        }
    }
    Ok(true)
}
