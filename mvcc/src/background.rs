//! The thread "mvcc-background": paced compaction, and watcher catch-up as fast as consumers drain.
//!
//! Runs unless the store is manual, and sleeps when there is nothing to do. In a `Db`, it exits instead, and the
//! next notification starts it again. `compact::pacer` has the pacing policy.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::checkpoint::keeper;
use crate::compact::pacer::{Pacer, Step};
use crate::core::Core;
use crate::panic::on_panic;

/// How often a congested backend is checked. Blocking on it would delay watchers.
const CONGESTION_POLL: Duration = Duration::from_millis(2);

pub(crate) fn spawn(core: &Arc<Core>) -> io::Result<JoinHandle<()>> {
    let weak = Arc::downgrade(core);
    core.signal.start("mvcc-background", move |linger| {
        if let Some(core) = weak.upgrade() {
            on_panic(|| run(&core, linger), || core.fail_after_panic());
        }
    })
}

fn run(core: &Arc<Core>, linger: Duration) {
    // The compaction in progress, and when its next step is due.
    let mut compacting: Option<(Compacting, Instant)> = None;
    let mut until = Some(Instant::now());
    while core.signal.wait_or_exit(until, linger) {
        let catching_up = core.step_watchers();
        if compacting
            .as_ref()
            .is_none_or(|(_, due)| *due <= Instant::now())
        {
            let mut state = compacting.map_or_else(|| Compacting::new(core), |(state, _)| state);
            let pause = state.step(core);
            compacting = pause.map(|pause| (state, Instant::now() + pause));
        }
        keeper::begin(core);
        until = if catching_up {
            Some(Instant::now())
        } else {
            compacting.as_ref().map(|(_, due)| *due)
        };
    }
}

/// Feeds the pacer while there are compactions to do.
struct Compacting {
    pacer: Pacer,
    /// The revision and the number of puts that the pacer knows of.
    seen: (i64, u64),
    /// Whether the last step was in the phase that writes to the backend.
    is_deleting: bool,
}

fn write_counts(core: &Core) -> (i64, u64) {
    (core.numbers().0, core.counters.puts.load(Ordering::Relaxed))
}

impl Compacting {
    fn new(core: &Core) -> Self {
        Self {
            pacer: Pacer::default(),
            seen: write_counts(core),
            is_deleting: false,
        }
    }

    fn count_writes(&mut self, core: &Core) {
        let (revision, puts) = write_counts(core);
        // A transaction without puts counts as one row.
        let rows = revision.abs_diff(self.seen.0).max(puts - self.seen.1);
        self.pacer.add_writes(rows);
        self.seen = (revision, puts);
    }

    /// Runs one step if the backend can take it. Returns the pause before the next call, or `None` when done.
    fn step(&mut self, core: &Core) -> Option<Duration> {
        if self.is_deleting && self.pacer.yields_to_backend() && core.backend.is_congested() {
            self.count_writes(core);
            return Some(CONGESTION_POLL);
        }
        // The backend keeps an error and has reported it to the store's owner.
        let stepped = crate::compact::step(core).ok().filter(|step| step.more)?;
        self.is_deleting = stepped.is_deleting;
        self.count_writes(core);
        Some(self.pacer.pause_after(Step {
            worked: stepped.worked,
            rows: core.options.compaction_batch_limit.max(1),
            queued: core.compactor.queued(),
            min_pause: if stepped.is_deleting {
                core.options.compaction_pause
            } else {
                Duration::ZERO
            },
        }))
    }
}
