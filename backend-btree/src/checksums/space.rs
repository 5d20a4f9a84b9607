//! The use of the file's pages, as the checksum log stores it (`docs/formats/btree.md`).
//!
//! A checkpoint has the live pages. Each commit adds the runs that it writes, removes those that it frees, and ends with a
//! summary. A commit without a summary is from a program that does not record all of that.
use varve_backend::bbolt::{Meta, NO_FREELIST};

use super::RunChecksum;
use super::checkpoint::decode_page_map;
use super::record::{Location, LogFile, Record, field, word_of};
use crate::freelist::Run;
use crate::live::LivePages;
use crate::slack::Slack;

const SUMMARY: u32 = 13;
const SUMMARY_VERSION: u64 = 1;
const FREED: u32 = 14;
/// A freed run's word has its length above this many bits of its first page.
const PAGE_BITS: u32 = 48;
const MAX_FREED_PAGES: usize = (1 << (64 - PAGE_BITS)) - 1;

/// What opening needs to know about a commit's pages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Summary {
    pub(crate) root: u64,
    pub(crate) high_water: u64,
    pub(crate) live_pages: u64,
    pub(crate) needs_merging: bool,
    pub(crate) slack: Slack,
}

impl Summary {
    pub(super) fn entries(self) -> impl Iterator<Item = RunChecksum> + Clone {
        let head = [
            SUMMARY_VERSION | u64::from(self.needs_merging) << 8,
            self.root,
            self.high_water,
            self.live_pages,
        ];
        let words = head.into_iter().chain(self.slack.to_words());
        words.map(|word| field(SUMMARY, word))
    }

    fn decode(words: &[u64]) -> Option<Self> {
        let [version, root, high_water, live_pages, slack @ ..] =
            <[u64; 8]>::try_from(words).ok()?;
        let is_valid =
            version & 0xff == SUMMARY_VERSION && live_pages <= high_water.checked_sub(2)?;
        is_valid.then(|| Self {
            root,
            high_water,
            live_pages,
            needs_merging: version >> 8 & 1 == 1,
            slack: Slack::from_words(slack),
        })
    }
}

/// The entries for the runs that a commit frees. Adjacent ones are joined.
pub(super) fn freed_entries(freed: &[Run]) -> impl Iterator<Item = RunChecksum> + Clone {
    let joined = freed.chunk_by(|a, b| a.end() == b.start);
    joined.flat_map(|runs| {
        let end = runs[runs.len() - 1].end();
        let starts = (runs[0].start..end).step_by(MAX_FREED_PAGES);
        let word = move |start: u64| start | (end - start).min(MAX_FREED_PAGES as u64) << PAGE_BITS;
        starts.map(move |start| field(FREED, word(start)))
    })
}

/// Follows the commits after a checkpoint.
pub(super) struct SpaceReader {
    page_map: Location,
    /// Each run, and whether it became live.
    changes: Vec<(Run, bool)>,
    words: Vec<u64>,
    summary: Option<Summary>,
}

impl SpaceReader {
    pub(super) fn new(page_map: Location) -> Self {
        Self {
            page_map,
            changes: Vec::new(),
            words: Vec::new(),
            summary: None,
        }
    }

    pub(super) fn read(&mut self, entry: RunChecksum) {
        self.words.extend(word_of(SUMMARY, entry));
        if let Some(word) = word_of(FREED, entry) {
            let (start, len) = (word % (1 << PAGE_BITS), word >> PAGE_BITS);
            self.changes.push((Run { start, len }, false));
        } else if entry.0.len > 0 {
            self.changes.push((entry.0, true));
        }
    }

    /// Call this after a commit's last record. `None` if the commit has no summary.
    pub(super) fn end_commit(mut self) -> Option<Self> {
        self.summary = Some(Summary::decode(&self.words)?);
        self.words.clear();
        Some(self)
    }

    pub(super) fn finish(self, log: LogFile) -> Option<StoredSpace> {
        Some(StoredSpace {
            log,
            page_map: self.page_map,
            changes: self.changes,
            summary: self.summary?,
        })
    }
}

/// The live pages of the commit that was opened. They are read when a commit first needs them.
#[derive(Debug)]
pub(crate) struct StoredSpace {
    log: LogFile,
    page_map: Location,
    changes: Vec<(Run, bool)>,
    pub(crate) summary: Summary,
}

impl StoredSpace {
    /// A tool can edit a meta page and keep its token. A freelist page is found only by walking the tree.
    pub(super) fn describes(&self, meta: &Meta) -> bool {
        let Summary {
            root, high_water, ..
        } = self.summary;
        (meta.root, meta.high_water, meta.freelist) == (root, high_water, NO_FREELIST)
    }

    /// `None` if the page map is unreadable or does not lead to the summary.
    pub(crate) fn read(&self) -> Option<LivePages> {
        let summary = &self.summary;
        let len = usize::try_from(summary.high_water.div_ceil(64)).ok()?;
        let decode = |record: Record<'_>| decode_page_map(&record, len);
        let words = self.log.read_at(self.page_map, decode).ok()??;
        let live = LivePages::restore(words, &self.changes);
        let is_valid = live.count() == summary.live_pages
            && live.end() <= summary.high_water
            && live.contains(summary.root)
            && !live.overlaps(Run { start: 0, len: 2 });
        is_valid.then_some(live)
    }
}
