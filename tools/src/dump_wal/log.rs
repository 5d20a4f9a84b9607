//! The first pass over a WAL: which entries it has, and where it stops being readable.
use anyhow::Result;
use prost::Message as _;
use varve_proto::raftpb::Entry;
use varve_proto::walpb::Snapshot;
use varve_state::directory::read_only::ReadOnlyFs;
use varve_state::directory::replay::{Log, Outline, Segments};
use varve_wal::{Record, RecordKind};

use super::place::Place;
use super::steady::{Steady, Stop};
use super::tolerant::{self, Gap, Item};
use crate::console::Console;

/// What could not be read.
#[derive(Debug, Default)]
pub(crate) struct Damage {
    /// Why reading ended before the end.
    stop: Option<Stop>,
    /// What `--skip-corrupt` skipped.
    gaps: Vec<Gap>,
}

/// Why records cannot be put together; the record's place is added by who knows it.
type Flaw = String;

/// Entries without a gap, the newest ones read. Before the first of them there may be others, and a hole
/// between that a snapshot from a leader made.
#[derive(Debug, Default)]
pub(super) struct Run {
    /// How many entries stand before it.
    from: usize,
    /// The index before its first; any, until there is a first.
    base: Option<u64>,
    /// The newest snapshot recorded so far.
    pub(super) snapshot: u64,
    /// Whether earlier segments are not read, so that entries may replace ones that were never seen.
    is_excerpt: bool,
}

impl Run {
    /// Begins after an index; without one the first entry there is decides.
    pub(super) fn after(index: u64) -> Self {
        Self {
            base: (index > 0).then_some(index),
            ..Self::default()
        }
    }

    /// Begins at the first entry that is read. Later ones can overwrite entries of a purged segment.
    pub(super) fn excerpt() -> Self {
        Self {
            is_excerpt: true,
            ..Self::default()
        }
    }

    /// How many of `count` entries stay when one of `index` comes: it takes the place of those from its
    /// own index on.
    pub(super) fn place(&mut self, index: u64, count: usize) -> Result<usize, Flaw> {
        if self.is_excerpt && self.base.is_some_and(|base| index <= base) {
            (self.from, self.base) = (0, Some(index.saturating_sub(1)));
            return Ok(0);
        }
        let base = *self.base.get_or_insert(index.saturating_sub(1));
        let Some(keep) = index.checked_sub(base).and_then(|n| n.checked_sub(1)) else {
            return Err(format!("entry {index} precedes the start index {base}"));
        };
        let have = (count - self.from) as u64;
        if keep <= have {
            return Ok(self.from + usize::try_from(keep).map_err(|e| e.to_string())?);
        }
        if self.snapshot.checked_add(1) != Some(index) {
            return Err(format!("entry {index} follows entry {}", base + have));
        }
        (self.from, self.base) = (count, Some(self.snapshot));
        Ok(count)
    }
}

/// Reads the segments that have the entries above `after`, or what is left of them after a purge.
pub(crate) fn scan(place: &Place, after: u64, console: &Console<'_>) -> Result<(Log, Damage)> {
    let mut records = Steady::new(place, console, || place.open_after(after))?;
    // After a purge, the WAL can start later than requested.
    let oldest = records.segments().first().map_or(0, |(name, _)| name.index);
    let after = if oldest > after { 0 } else { after };
    let mut run = if after == 0 || !place.files.is_empty() {
        Run::excerpt()
    } else {
        Run::after(after)
    };
    let (mut outline, mut count) = (Outline::default(), 0);
    let stop = records.by_ref().find_map(|record| {
        let added = record.and_then(|record| {
            let added = check_order(&record, after, &mut run, &mut count);
            let added = added.and_then(|()| outline.add(&record));
            added.map_err(|flaw| Stop::at(&record, &flaw))
        });
        added.err()
    });
    let damage = Damage {
        stop,
        gaps: Vec::new(),
    };
    Ok((Log::new(outline, records.into_segments()), damage))
}

/// `count` is the number of entries above `after` so far.
fn check_order(record: &Record, after: u64, run: &mut Run, count: &mut usize) -> Result<(), Flaw> {
    let data = record.data.clone();
    if record.kind == RecordKind::Snapshot {
        let snapshot = Snapshot::decode(data).map_err(|e| format!("snapshot: {e}"))?;
        run.snapshot = run.snapshot.max(snapshot.index);
    } else if record.kind == RecordKind::Entry {
        let entry = Entry::decode(data).map_err(|e| format!("entry: {e}"))?;
        if entry.index > after {
            *count = run.place(entry.index, *count)? + 1;
        } else {
            (*count, run.from, run.base) = (0, 0, Run::after(after).base);
        }
    }
    Ok(())
}

/// Like [`scan`], and continues past corrupt records and missing segments.
pub(super) fn scan_tolerantly(place: &Place) -> Result<(Log, Damage)> {
    let (mut outline, mut damage, mut paths) = (Outline::default(), Damage::default(), Vec::new());
    tolerant::read(place, &mut |item| {
        match item {
            Item::Gap(gap) => {
                outline.interrupt();
                damage.gaps.push(gap);
            }
            Item::Record(record) => {
                if record.kind == RecordKind::Entry && paths.last() != Some(&record.segment) {
                    paths.push(record.segment.clone());
                }
                if let Err(flaw) = outline.add(&record) {
                    damage.stop = Some(Stop::at(&record, &flaw));
                }
            }
        }
        Ok(())
    })?;
    let paths = paths.iter().map(|path| path.to_path_buf()).collect();
    let segments = Segments::Salvaged(ReadOnlyFs::real(), paths);
    Ok((Log::new(outline, segments), damage))
}

impl Damage {
    /// Whether an incomplete last write has lost committed entries. That is not reported as damage.
    pub(crate) fn is_torn_commit(&self) -> bool {
        matches!(self.stop, Some(Stop::TornCommit(_)))
    }

    /// Reports the gaps, and where and why reading ended; false for damage.
    pub(crate) fn report(&self, json: bool, console: &mut Console<'_>) -> Result<bool> {
        let mut is_intact = true;
        for gap in &self.gaps {
            is_intact &= gap.report(json, console)?;
        }
        match &self.stop {
            None => Ok(is_intact),
            Some(stop) => stop.report(console),
        }
    }
}
