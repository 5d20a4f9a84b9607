//! When hints are written, and by whom.
//!
//! At a clean end, by whoever closes the store. While it is open, by a thread that lives as long as the writing: after a
//! compaction, since the next one may make the last hint worthless, and when much was written since.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Blocks;
use super::state::Moment;
use crate::core::{Core, Writer};
use crate::options::StoreOptions;

/// Rest after each block, in units of the work on it: others hardly notice.
const IDLE_SHARE: u32 = 9;
const LONGEST_REST: Duration = Duration::from_millis(100);

/// A hint contains every version of every key. With a long history, the next one is therefore due only after the
/// history has grown by this fraction, which keeps the cost per write constant.
const HISTORY_DIVISOR: i64 = 4;
/// Revisions of history that are cheap to save, and are not counted.
const SHORT_HISTORY: i64 = 100_000;

impl Moment {
    fn now(writer: &Writer) -> Self {
        Self {
            revision: writer.revision,
            compacted: writer.compacted,
            epoch: writer.epoch,
        }
    }
}

/// Notes that the store was opened with a hint of this revision.
pub(crate) fn found(core: &Core, revision: i64) {
    let writer = core.writer.lock();
    core.hints.set_due(next_due(&writer, &core.options));
    if revision == writer.revision {
        *core.hints.newest() = Some(Moment::now(&writer));
    }
}

/// Looks whether the store is large enough for a hint, and says when to look again.
fn is_wanted(core: &Core) -> bool {
    let writer = core.writer.lock();
    core.hints.set_due(next_due(&writer, &core.options));
    writer.index.view().keys() >= core.options.hint_from_keys
}

/// The revision at which a hint of now is too old: what is read behind it is bounded by what it saves.
fn next_due(writer: &Writer, options: &StoreOptions) -> i64 {
    let keys = writer.index.view().keys().max(options.hint_from_keys);
    let history = writer.revision.saturating_sub(writer.compacted);
    writer.revision.saturating_add(interval(keys, history))
}

/// Revisions between two hints.
pub(super) fn interval(keys: usize, history: i64) -> i64 {
    let keys = i64::try_from(keys).unwrap_or(i64::MAX);
    keys.max((history - SHORT_HISTORY) / HISTORY_DIVISOR)
}

/// Keeps a hint of now, on a thread of its own, if the store is large enough. Called when one
/// is due.
pub(crate) fn begin(core: &Arc<Core>) {
    let mut writing = core.hints.writing.lock();
    if !is_wanted(core) || writing.is_on || !core.hints.goes_on() {
        return;
    }
    let for_thread = Arc::clone(core);
    let begun = std::thread::Builder::new()
        .name("mvcc-hint".into())
        .spawn(move || run(&for_thread));
    // Without a thread there is no hint.
    writing.is_on = begun.is_ok();
    writing.thread = begun.ok();
}

fn run(core: &Core) {
    loop {
        let mut worked = Instant::now();
        let compacted = core.numbers().1;
        keep(core, || {
            let rest = worked.elapsed() * IDLE_SHARE;
            std::thread::sleep(rest.min(LONGEST_REST));
            worked = Instant::now();
            // Another compaction invalidates the hint, and triggers a new one when it is done.
            core.hints.goes_on() && core.numbers().1 == compacted
        });
        let mut writing = core.hints.writing.lock();
        writing.is_on = std::mem::take(&mut writing.again) && core.hints.goes_on();
        if !writing.is_on {
            return;
        }
    }
}

/// The same at once, for stores without threads.
pub(crate) fn keep_if_due(core: &Core) {
    if core.hints.is_due(core.numbers().0) && is_wanted(core) {
        keep(core, || true);
    }
}

/// Keeps a hint of now, unless the newest one is that.
pub(crate) fn keep(core: &Core, goes_on: impl FnMut() -> bool) {
    let writer = core.writer.lock();
    let (moment, is_at_rest) = (
        Moment::now(&writer),
        core.compactor.is_done(writer.compacted),
    );
    drop(writer);
    if !is_at_rest {
        return;
    }
    let mut newest = core.hints.newest();
    if *newest != Some(moment) {
        let mut blocks = Blocks::new(core, moment, goes_on);
        if core.backend.engine().keep_hint(&mut blocks) {
            *newest = Some(moment);
        }
    }
}
