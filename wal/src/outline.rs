//! Determines which entries of a Raft member's WAL survive, in memory that depends only on the number of terms.
//!
//! Every reader of a member's WAL uses this, except the replay in [`Wal::open`](crate::Wal::open), which a test compares
//! with it.
use std::ops::{Range, RangeInclusive};
use std::path::Path;
use std::sync::Arc;

use prost::Message as _;
use varve_proto::etcdserverpb::Metadata;
use varve_proto::raftpb::{Entry, EntryType, HardState};
use varve_proto::walpb::Snapshot;
use varve_vfs::DynFs;

pub use self::end::{End, Tail};
use crate::error::{Error, Result};
use crate::format::RecordKind;
use crate::read_only::ReadOnly;
use crate::records::{HEAD_RECORDS, Record};
use crate::replay::decode_entry;

mod end;

/// A bootstrap and a restore write their records in this term. Every leader has a later one.
pub const FIRST_TERM: u64 = 1;

/// The effect of one record on the entries before it.
#[derive(Debug, Default)]
pub struct Added {
    /// The record's entry, which overwrites all entries from its index on.
    pub entry: Option<Entry>,
    /// Whether the log no longer continues the earlier entries, because of a gap or a snapshot from a leader.
    pub breaks_run: bool,
}

impl Added {
    /// Whether the earlier entry at `index` was overwritten.
    pub fn overwrites(&self, index: u64) -> bool {
        self.entry.as_ref().is_some_and(|new| new.index <= index)
    }

    /// Whether the earlier entry at `index` has left [`Outline::run`].
    pub fn discards(&self, index: u64) -> bool {
        self.breaks_run || self.overwrites(index)
    }
}

/// Consecutive entry records of one term that nothing has overwritten.
#[derive(Debug)]
pub struct Span {
    /// The position of the first record.
    pub segment: Arc<Path>,
    pub offset: u64,
    pub first: u64,
    pub last: u64,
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
    /// Whether a metadata record was read, and is a member's.
    pub has_metadata: bool,
    pub state: HardState,
    /// All snapshot records, including those that never took effect.
    pub snapshots: Vec<Snapshot>,
    /// Whether it has an entry or a snapshot from an elected leader.
    pub has_run: bool,
    spans: Vec<Span>,
    run: Range<u64>,
    /// The index before the first entry that followed the last gap.
    resumed_after: u64,
    /// The last commit index that referred to an entry of this WAL.
    commit: u64,
    interruption: Option<Interruption>,
    /// Entries that an interruption may have replaced.
    superseded: Vec<RangeInclusive<u64>>,
    /// Entries that `--force-new-cluster` dropped. The commit index on disk lags, so they may have been applied.
    dropped: Vec<RangeInclusive<u64>>,
    /// The newest segment, if it ends before its metadata record.
    headerless: Option<Arc<Path>>,
}

impl Outline {
    /// Reads a WAL up to its first unreadable record, and classifies what follows.
    ///
    /// # Errors
    /// An I/O error, which says nothing about the WAL's contents.
    pub fn read(fs: &DynFs, dir: &Path) -> Result<(Self, End)> {
        let (mut outline, mut visit) = (Self::default(), |_: &Self, _| false);
        let end = match outline.add_all(fs, dir, &mut visit) {
            Ok((segment, offset)) => End::after(fs, &segment, offset)?,
            Err(error @ (Error::Io { .. } | Error::IoAt { .. })) => return Err(error),
            Err(error) => End::Corrupt(error),
        };
        Ok((outline, end))
    }

    /// Like [`read`](Self::read), but calls `visit` after each record until it returns true, and does not examine the end.
    pub fn scan(
        fs: &DynFs,
        dir: &Path,
        mut visit: impl FnMut(&Self, Added) -> bool,
    ) -> Result<Self> {
        let mut outline = Self::default();
        match outline.add_all(fs, dir, &mut visit) {
            Err(error @ (Error::Io { .. } | Error::IoAt { .. })) => Err(error),
            _ => Ok(outline),
        }
    }

    /// Reads up to the first record of an elected leader, which is enough to show the log's origin.
    pub fn beginning(fs: &DynFs, dir: &Path) -> Result<Self> {
        Self::scan(fs, dir, |outline, _| outline.has_run)
    }

    /// Returns the segment and the offset at which reading stopped.
    fn add_all(
        &mut self,
        fs: &DynFs,
        dir: &Path,
        visit: &mut dyn FnMut(&Self, Added) -> bool,
    ) -> Result<(Arc<Path>, u64)> {
        let mut records = ReadOnly::open_all(fs, dir)?.records()?;
        loop {
            let record = match records.next_record() {
                Ok(Some(record)) => record,
                Err(error) if !error.is_repairable() => return Err(error),
                _ => break,
            };
            let added = self.add(&record)?;
            if visit(self, added) {
                break;
            }
        }
        let segment = Arc::clone(records.path());
        if self.has_metadata && records.head_records() < HEAD_RECORDS {
            self.headerless = Some(Arc::clone(&segment));
        }
        Ok((segment, records.end().offset))
    }

    /// Fails if [`read`](Self::read) found the newest segment emptied. A segment gets its name only once its header is
    /// synced, so no crash leaves that, unless the writer never synced.
    pub fn check_header(&self) -> Result<()> {
        self.headerless.as_ref().map_or(Ok(()), |segment| {
            Err(Error::Malformed {
                file: segment.to_path_buf(),
                offset: 0,
                what: "the newest segment has lost its header and its entries, which no crash explains",
            })
        })
    }

    /// Takes the next record.
    ///
    /// # Errors
    /// It does not decode.
    pub fn add(&mut self, record: &Record) -> Result<Added> {
        let (data, mut added) = (record.data.clone(), Added::default());
        let malformed = |what| Error::Malformed {
            file: record.segment.to_path_buf(),
            offset: record.offset,
            what,
        };
        match record.kind {
            RecordKind::Crc => {}
            RecordKind::Metadata => {
                let metadata = Metadata::decode(data);
                self.has_metadata = metadata.is_ok();
                self.metadata = metadata.unwrap_or_default();
            }
            RecordKind::State => {
                self.state =
                    HardState::decode(data).map_err(|_| malformed("invalid hard state"))?;
                if self.spans.is_empty() || self.state.commit <= self.last_index() {
                    self.commit = self.state.commit;
                }
            }
            RecordKind::Snapshot => {
                let snapshot = Snapshot::decode(data).map_err(|_| malformed("invalid snapshot"))?;
                let Snapshot { index, term, .. } = snapshot;
                let is_from_leader = self.term_at(index) != Some(term);
                if is_from_leader && index > self.commit {
                    self.interrupt_at(index);
                }
                // It replaces uncommitted entries without overwriting them.
                added.breaks_run = is_from_leader && index >= self.run.start;
                if added.breaks_run {
                    self.run = 0..0;
                }
                self.has_run |= term > FIRST_TERM;
                self.snapshots.push(snapshot);
            }
            RecordKind::Entry => {
                let entry = decode_entry(data).ok_or_else(|| malformed("invalid entry"))?;
                self.add_entry(&entry, record);
                added.breaks_run = !self.run.contains(&entry.index.saturating_sub(1));
                if added.breaks_run {
                    self.run.start = entry.index;
                }
                self.run.end = entry.index.saturating_add(1);
                self.has_run |= entry.term > FIRST_TERM;
                added.entry = Some(entry);
            }
        }
        Ok(added)
    }

    /// Fails if a member cannot have written `record` next. Entries up to `after` may be missing. If that is 0, the
    /// first entry can have any index, and a later one can overwrite entries of a purged segment.
    pub fn check_next(&self, record: &Record, after: u64) -> Result<(), String> {
        if record.kind == RecordKind::Metadata {
            Metadata::decode(record.data.clone()).map_err(|e| format!("metadata: {e}"))?;
        } else if record.kind == RecordKind::Entry
            && let Some(Entry { index, .. }) = decode_entry(record.data.clone())
            && index > after
        {
            let (last, base) = (self.last_index().max(after), self.resumed_after);
            if after > 0 && index <= base {
                return Err(format!("entry {index} precedes the start index {base}"));
            }
            if last > 0 && index - 1 > last && index - 1 != self.snapshot_index() {
                return Err(format!("entry {index} follows entry {last}"));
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
        if last > 0 && previous > last {
            self.resumed_after = previous;
        }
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

    /// The entries that were not overwritten, in the order of their records.
    pub fn spans(&self) -> &[Span] {
        &self.spans
    }

    /// The indexes of the last consecutive entries that agree with the snapshot records.
    pub fn run(&self) -> Range<u64> {
        self.run.clone()
    }

    /// The last entry that is known to be committed.
    pub fn committed(&self) -> u64 {
        let commit = self.interruption.map_or(self.state.commit, |at| at.commit);
        commit.min(self.last_index())
    }

    /// Whether a snapshot from a leader or skipped records follow the last entry.
    pub fn is_interrupted(&self) -> bool {
        self.interruption.is_some()
    }

    /// The snapshot records that have taken effect, because the commit index covers them.
    pub fn valid_snapshots(&self) -> impl Iterator<Item = &Snapshot> {
        (self.snapshots.iter()).filter(|snapshot| snapshot.index <= self.state.commit)
    }

    /// The highest index of any snapshot record, or 0.
    pub fn snapshot_index(&self) -> u64 {
        self.snapshots.iter().map(|it| it.index).fold(0, u64::max)
    }

    /// The index of the snapshot record that a restore wrote.
    pub fn restored_at(&self) -> Option<u64> {
        let is_restore = |it: &&Snapshot| it.index > 0 && it.term == FIRST_TERM;
        Some(self.snapshots.iter().rfind(is_restore)?.index)
    }

    /// The index of the last entry, or 0.
    pub fn last_index(&self) -> u64 {
        self.spans.last().map_or(0, |span| span.last)
    }

    pub fn term_at(&self, index: u64) -> Option<u64> {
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
    pub fn was_dropped(&self, index: u64) -> bool {
        self.dropped.iter().any(|range| range.contains(&index))
    }

    /// The run around `index` that has no gap and no entry that may be superseded.
    pub fn run_around(&self, index: u64) -> Option<RangeInclusive<u64>> {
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
    pub fn reach(&self, index: u64) -> u64 {
        let run = self.run_around(index.saturating_add(1));
        run.map_or(index, |run| *run.end())
    }

    /// Whether the first entry created a cluster that was not restored from a snapshot.
    pub fn starts_at_creation(&self) -> bool {
        self.restored_at().is_none() && self.term_at(1) == Some(FIRST_TERM)
    }
}
