//! Streams a WAL's entries in two passes, because a later record can overwrite an earlier one.
//!
//! The first pass builds an [`Outline`], whose size depends on the number of terms. The second reads the entries.
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use varve_proto::etcdserverpb::Metadata;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{Entry, EntryType, HardState};
use varve_proto::walpb::Snapshot;
use varve_vfs::DynFs;
use varve_wal::{ReadOnly, Record, RecordKind, SegmentSalvage};

use super::error::Error;
use crate::new_cluster::FIRST_TERM;

/// A running member truncates a segment when it starts the next one, which can fail a read.
const READ_ATTEMPTS: u32 = 3;

/// The files of a WAL, oldest first.
#[derive(Clone, Debug)]
pub enum Segments {
    /// Open files, which stay readable after a purge.
    Intact(Vec<ReadOnly>),
    /// Files whose corrupt records are skipped.
    Salvaged(DynFs, Vec<PathBuf>),
}

type Records = Box<dyn Iterator<Item = varve_wal::Result<Record>>>;

impl Segments {
    /// The caller must stop at the first error.
    pub fn records(&self) -> Records {
        let failed = |error| -> Records { Box::new(std::iter::once(Err(error))) };
        match self.clone() {
            Self::Intact(readers) => Box::new(readers.into_iter().flat_map(move |reader| {
                (reader.records()).map_or_else(failed, |records| Box::new(records))
            })),
            Self::Salvaged(fs, paths) => Box::new(paths.into_iter().flat_map(move |path| {
                SegmentSalvage::open(&fs, &path)
                    .map_or_else(failed, |items| Box::new(items.flatten().map(Ok)))
            })),
        }
    }
}

/// An entry and the position of its record.
#[derive(Clone, Debug)]
pub struct Logged {
    pub entry: Entry,
    pub segment: Arc<Path>,
    pub offset: u64,
    /// Whether a later record replaced it.
    pub is_overwritten: bool,
}

/// Consecutive entry records of one term that nothing has overwritten.
#[derive(Debug)]
struct Span {
    segment: Arc<Path>,
    offset: u64,
    first: u64,
    last: u64,
    term: u64,
}

/// A snapshot from a leader, or skipped records. Either may have replaced the uncommitted entries before it.
#[derive(Clone, Copy, Debug)]
struct Interruption {
    /// The commit index before it.
    commit: u64,
    /// The snapshot's index. If the entries do not continue after it, the member crashed before it took effect.
    index: u64,
}

/// Which entries a WAL has.
#[derive(Debug, Default)]
pub struct Outline {
    pub metadata: Metadata,
    pub state: HardState,
    spans: Vec<Span>,
    /// The last commit index that referred to an entry of this WAL.
    commit: u64,
    interruption: Option<Interruption>,
    /// Entries that an interruption may have replaced.
    superseded: Vec<RangeInclusive<u64>>,
    /// Entries that `--force-new-cluster` dropped. The commit index on disk lags, so they may have been applied.
    dropped: Vec<RangeInclusive<u64>>,
    is_restored: bool,
}

impl Outline {
    /// Takes the next record.
    pub fn add(&mut self, record: &Record) -> Result<(), String> {
        let data = record.data.clone();
        match record.kind {
            RecordKind::Crc => {}
            RecordKind::Metadata => {
                self.metadata = Metadata::decode(data).map_err(|e| format!("metadata: {e}"))?;
            }
            RecordKind::State => {
                self.state = HardState::decode(data).map_err(|e| format!("hard state: {e}"))?;
                if self.spans.is_empty() || self.state.commit <= self.last_index() {
                    self.commit = self.state.commit;
                }
            }
            RecordKind::Snapshot => {
                let Snapshot { index, term, .. } =
                    Snapshot::decode(data).map_err(|e| format!("snapshot: {e}"))?;
                // A leader's terms start at 2, so a restore wrote this one.
                self.is_restored |= index > 0 && term == FIRST_TERM;
                if index > self.commit && self.term_at(index) != Some(term) {
                    self.interrupt_at(index);
                }
            }
            RecordKind::Entry => {
                let entry = Entry::decode(data).map_err(|e| format!("entry: {e}"))?;
                self.add_entry(&entry, record);
            }
        }
        Ok(())
    }

    /// Notes that corrupt or missing records were skipped.
    pub fn interrupt(&mut self) {
        self.interrupt_at(0);
    }

    fn interrupt_at(&mut self, index: u64) {
        let commit = self.interruption.map_or(self.commit, |first| first.commit);
        self.interruption = Some(Interruption { commit, index });
    }

    fn add_entry(&mut self, entry: &Entry, record: &Record) {
        let (index, previous) = (entry.index, entry.index.saturating_sub(1));
        let last = self.last_index();
        let interruption = self.interruption.take().filter(|at| at.index < index);
        // A leader never replaces entries of its own term.
        if (interruption.is_some() || previous > last) && self.term_at(last) != Some(entry.term) {
            let commit = interruption.map_or(self.commit, |at| at.commit);
            let range = commit.saturating_add(1)..=last.min(previous);
            self.superseded.extend((!range.is_empty()).then_some(range));
        }
        if entry.r#type() == EntryType::EntryConfChange && self.term_at(index) == Some(entry.term) {
            self.dropped.push(index..=last);
        }
        let kept = self.spans.partition_point(|span| span.first < index);
        self.spans.truncate(kept);
        if let Some(span) = self.spans.last_mut() {
            span.last = span.last.min(previous);
            if last == previous && span.term == entry.term {
                span.last = index;
                return;
            }
        }
        self.spans.push(Span {
            segment: Arc::clone(&record.segment),
            offset: record.offset,
            first: index,
            last: index,
            term: entry.term,
        });
    }

    /// The index of the last entry, or 0.
    pub fn last_index(&self) -> u64 {
        self.spans.last().map_or(0, |span| span.last)
    }

    pub(super) fn term_at(&self, index: u64) -> Option<u64> {
        let at = self.spans.partition_point(|span| span.last < index);
        let span = self.spans.get(at).filter(|span| span.first <= index)?;
        Some(span.term)
    }

    /// The runs of consecutive entries within `indexes`.
    pub fn runs(&self, indexes: &Range<u64>) -> Vec<RangeInclusive<u64>> {
        let mut runs: Vec<RangeInclusive<u64>> = Vec::new();
        for span in &self.spans {
            let mut first = span.first.max(indexes.start);
            let last = span.last.min(indexes.end.saturating_sub(1));
            if first <= last {
                if let Some(run) = runs.pop_if(|run| *run.end() + 1 == first) {
                    first = *run.start();
                }
                runs.push(first..=last);
            }
        }
        runs
    }

    /// Whether a snapshot from a leader, or lost records, may have replaced this entry.
    pub fn may_be_superseded(&self, index: u64) -> bool {
        self.superseded.iter().any(|range| range.contains(&index))
    }

    /// Whether `--force-new-cluster` dropped an entry with this index.
    pub(super) fn was_dropped(&self, index: u64) -> bool {
        self.dropped.iter().any(|range| range.contains(&index))
    }

    /// The run around `index` that has no gap and no entry that may be superseded.
    pub(super) fn run_around(&self, index: u64) -> Option<RangeInclusive<u64>> {
        let mut runs = self.runs(&(1..u64::MAX)).into_iter();
        let (mut first, mut last) = runs.find(|run| run.contains(&index))?.into_inner();
        for range in &self.superseded {
            if *range.end() < index {
                first = first.max(range.end() + 1);
            } else if *range.start() > index {
                last = last.min(range.start() - 1);
            } else {
                return None;
            }
        }
        Some(first..=last)
    }

    /// The last index that a replay can reach from the state at `index`.
    pub(super) fn reach(&self, index: u64) -> u64 {
        let run = self.run_around(index.saturating_add(1));
        run.map_or(index, |run| *run.end())
    }

    /// Whether the first entry created a cluster that was not restored from a snapshot.
    pub(super) fn starts_at_creation(&self) -> bool {
        !self.is_restored && self.term_at(1) == Some(FIRST_TERM)
    }
}

/// A WAL whose outline is known. Records that were appended since are ignored.
#[derive(Debug)]
pub struct Log {
    pub outline: Outline,
    segments: Segments,
    commit: u64,
}

impl Log {
    /// `outline` has taken the records of `segments`.
    pub fn new(outline: Outline, segments: Segments) -> Self {
        let commit = (outline.interruption).map_or(outline.state.commit, |at| at.commit);
        Self {
            commit: commit.min(outline.last_index()),
            outline,
            segments,
        }
    }

    /// The last entry that is known to be committed.
    pub fn commit(&self) -> u64 {
        self.commit
    }

    /// Notes that a database has applied the entry at `index`. A term of 0 is unknown.
    pub fn confirm(&mut self, index: u64, term: u64) {
        let found = self.outline.term_at(index);
        if self.outline.interruption.is_none() && found.is_some_and(|it| term == 0 || it == term) {
            self.commit = self.commit.max(index);
        }
    }

    /// All entries in the order of their records, including overwritten ones. The caller must stop at an error.
    pub fn entries(&self) -> impl Iterator<Item = Result<Logged, Error>> {
        let mut spans = self.outline.spans.iter().peekable();
        let (mut records, mut count, mut attempts) = (self.segments.records(), 0, 1);
        let mut is_inside = false;
        let failed = |cause: &dyn std::fmt::Display| {
            Some(Err(Error::Input(format!(
                "failed to read the WAL: {cause}"
            ))))
        };
        std::iter::from_fn(move || {
            let span = *spans.peek()?;
            let record = loop {
                match records.next() {
                    Some(Ok(record)) => {
                        count += 1;
                        if record.kind == RecordKind::Entry {
                            break record;
                        }
                    }
                    Some(Err(_)) if attempts < READ_ATTEMPTS => {
                        attempts += 1;
                        records = Box::new(self.segments.records().skip(count));
                    }
                    Some(Err(error)) => return failed(&error),
                    None => return failed(&"it changed during the read; try again"),
                }
            };
            let entry = match Entry::decode(record.data) {
                Ok(entry) => entry,
                Err(error) => return failed(&error),
            };
            is_inside |= record.offset == span.offset && record.segment == span.segment;
            let is_overwritten = !is_inside;
            if is_inside && entry.index == span.last {
                is_inside = false;
                spans.next();
            }
            Some(Ok(Logged {
                entry,
                segment: record.segment,
                offset: record.offset,
                is_overwritten,
            }))
        })
    }

    /// The entries after `after` and up to `last` that were not overwritten.
    pub(super) fn between(
        &self,
        after: u64,
        last: u64,
    ) -> impl Iterator<Item = Result<Entry, Error>> {
        let entries = (after < last).then(|| self.entries()).into_iter().flatten();
        entries
            .filter(move |logged| {
                !matches!(logged, Ok(logged) if logged.is_overwritten || logged.entry.index <= after)
            })
            .map(|logged| logged.map(|logged| logged.entry))
            .take_while(move |entry| !matches!(entry, Ok(entry) if entry.index > last))
    }
}
