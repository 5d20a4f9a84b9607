//! Keeps a `Store`'s checkpoint usable during a compaction, so that a crash never forces a scan.
//!
//! A compaction past the checkpoint's revision could delete tombstones that the checkpoint lacks, so it waits for a newer
//! one. Meanwhile, the stamp's trailer is [marked](super::binding::mark) to show that it has deleted nothing. A trailer
//! that is marked for a compaction must be replaced before that compaction's first deletion.

use parking_lot::Mutex;
use varve_backend::Guard;

use super::binding::{Binding, mark, random};
use super::manifest::Manifest;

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

    /// Returns whether this is the first request for the compaction at `at`.
    pub(super) fn note_request(&self, at: i64) -> bool {
        self.0.lock().requested_for.replace(at) != Some(at)
    }

    /// Lets all compactions start, and invalidates the checkpoint that the engine's stamp may name.
    pub(super) fn remove(&self, guard: &mut Guard<'_>, has_stored_trailer: bool) {
        let previous = std::mem::take(&mut *self.0.lock());
        if has_stored_trailer || previous.checkpoint.is_some() {
            guard.set_stamp_trailer(random());
        }
    }

    pub(crate) fn holds_back(&self, at: i64) -> bool {
        self.0.lock().limit.is_some_and(|limit| at > limit)
    }
}
