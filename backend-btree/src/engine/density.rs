//! Keeps nodes dense in ordinary commits.
//!
//! Scattered deletions thin out leaves whose siblings are not rewritten. Once that has wasted enough space, a sweep starts:
//! each commit also repacks a part of the tree, in proportion to the slack that commits add. Puts never start a sweep.
use crate::options::BtreeOptions;
use crate::readers::State;
use crate::repack::{self, Limits, Position};
use crate::rewrites::Rewrites;
use crate::slack::{Slack, SlackChange};

/// A sweep starts when the removable slack exceeds this fraction of the live pages, and deletions have added the second
/// fraction since the last sweep.
const START_DIVISOR: u64 = 6;
const RESTART_DIVISOR: u64 = 16;
/// Less slack than this many pages is ignored.
const MIN_SLACK_PAGES: u64 = 16;
/// A sweep rewrites the windows that save at least this fraction of their pages.
const SWEEP_SAVING_DIVISOR: usize = 8;
/// Pages swept per page of new slack. Deletions therefore add at most an eighth to the slack during one sweep.
const SWEEP_RATE: u64 = 8;
/// The limit per commit, in addition to `move_pages_per_commit`: a fraction of the live pages, and a number of pages.
const MAX_SWEEP_DIVISOR: u64 = 32;
const MAX_SWEEP_PAGES: u64 = 4096;
/// The copies of a step need free pages, so in a small file `move_pages_per_commit` is limited to this fraction of the live
/// pages. A shorter window than the minimum could not save a page.
const SMALL_SWEEP_DIVISOR: u64 = 16;
const MIN_SWEEP_PAGES: u64 = 8;
/// A sweep pauses while readers pin this fraction of the live pages, because its copies would grow the file.
const PINNED_DIVISOR: u64 = 8;
/// `reclaim` skips repacking until commits have written this fraction of the live pages. Each adds at most a page of slack.
const CHANGED_DIVISOR: u64 = 128;

#[derive(Debug, Default)]
pub(super) struct Density {
    pub(super) slack: Slack,
    sweep: Option<Position>,
    /// Bytes of the tree that the sweep is behind.
    backlog: u64,
    /// The number of pages written by ordinary commits since opening.
    written_pages: u64,
    /// Its value at the start of the last complete repacking.
    repacked_at: Option<u64>,
}

impl Density {
    pub(super) fn new(slack: Slack) -> Self {
        Self {
            slack,
            ..Self::default()
        }
    }

    /// Adds the next part of the sweep to `rewrites`, if one is due. Returns the bytes that this saves.
    pub(super) fn sweep(
        &mut self,
        state: &State,
        options: &BtreeOptions,
        (live_pages, pinned_pages): (u64, u64),
        rewrites: &mut Rewrites,
    ) -> u64 {
        let page_size = u64::from(state.meta.page_size);
        if options.move_pages_per_commit == 0
            || pinned_pages > live_pages / PINNED_DIVISOR
            || (self.sweep.is_none() && !self.is_thin(live_pages, page_size))
        {
            return 0;
        }
        let extra = (self.backlog / page_size)
            .min(live_pages / MAX_SWEEP_DIVISOR)
            .min(MAX_SWEEP_PAGES);
        self.backlog -= extra * page_size;
        let base = (live_pages / SMALL_SWEEP_DIVISOR).max(MIN_SWEEP_PAGES);
        let limits = Limits {
            pages: extra + base.min(options.move_pages_per_commit as u64),
            saving_divisor: SWEEP_SAVING_DIVISOR,
        };
        let from = self.sweep.take().unwrap_or_default();
        // Corruption ends the sweep. It must not fail a commit that does not need the page.
        let step = repack::plan(state, options, from, limits, rewrites);
        let (next, saved_pages) = step.map_or((None, 0), |step| (step.next, step.saved_pages));
        if next.is_none() {
            (self.slack.from_deletions, self.backlog) = (0, 0);
        }
        self.sweep = next;
        saved_pages * page_size
    }

    fn is_thin(&self, live_pages: u64, page_size: u64) -> bool {
        let slack_pages = self.slack.removable(live_pages) / page_size;
        slack_pages > MIN_SLACK_PAGES.max(live_pages / START_DIVISOR)
            && self.slack.from_deletions / page_size > live_pages / RESTART_DIVISOR
    }

    /// Accounts for an ordinary commit, in which the sweep saved `swept` bytes.
    pub(super) fn record(&mut self, change: SlackChange, written_pages: u64, swept: u64) {
        self.written_pages += written_pages;
        if !change.has_deletions {
            return;
        }
        let added = change.written + swept;
        let total = self.slack.from_deletions.saturating_add(added);
        self.slack.from_deletions = total.saturating_sub(change.freed);
        if self.sweep.is_some() {
            self.backlog += SWEEP_RATE * added.saturating_sub(change.freed);
        }
    }

    /// Unless a complete repacking would be pointless, returns the argument for [`Self::finish_repacking`].
    pub(super) fn start_repacking(&self, live_pages: u64) -> Option<u64> {
        let has_changed = |at| self.written_pages - at > live_pages / CHANGED_DIVISOR;
        let is_due = self.repacked_at.is_none_or(has_changed);
        is_due.then_some(self.written_pages)
    }

    pub(super) fn finish_repacking(&mut self, started_at: u64, live_pages: u64) {
        self.slack.mark_irreducible(live_pages);
        (self.repacked_at, self.sweep, self.backlog) = (Some(started_at), None, 0);
    }
}
