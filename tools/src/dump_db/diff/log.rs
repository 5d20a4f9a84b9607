//! Opens one side of a WAL comparison. Memory grows with the number of terms, not with the number of entries.
use std::ops::RangeInclusive;
use std::path::Path;

use anyhow::{Result, anyhow};
use varve_proto::raftpb::Entry;
use varve_state::directory::read_only::ReadOnlyFs;
use varve_state::directory::replay::{Log, Logged, Outline, Segments};
use varve_wal::Wal;

use crate::dump_wal::Tail;

/// A record that a running member is writing can look corrupt.
const ATTEMPTS: usize = 3;

/// A WAL directory or a single segment, up to the first corrupt record.
#[derive(Debug)]
pub(super) struct Side {
    pub(super) log: Log,
    pub(super) corruption: Option<anyhow::Error>,
}

impl Side {
    pub(super) fn open(path: &Path) -> Result<Self> {
        let fs = ReadOnlyFs::real();
        let reader = if path.is_dir() {
            Wal::open_all_read_only(&fs, path)?
        } else {
            Wal::open_segment_read_only(&fs, path)?
        };
        let segments = Segments::Intact(vec![reader.clone()]);
        let mut tail = Tail::default();
        let (mut outline, mut corruption) = (Outline::default(), None);
        for _ in 0..ATTEMPTS {
            (outline, tail) = (Outline::default(), Tail::default());
            corruption = scan(&segments, &mut outline, &mut tail).err();
            if corruption.is_none() {
                break;
            }
        }
        let corruption = corruption.or_else(|| {
            let (name, segment) = reader.segments().last()?;
            let hidden = tail.hidden(&fs, name, segment)?;
            hidden.is_corruption.then(|| anyhow!(hidden.description))
        });
        let log = Log::new(outline, segments);
        Ok(Self { log, corruption })
    }

    pub(super) fn indexes(&self) -> Indexes {
        Indexes(self.log.outline.runs(&(1..u64::MAX)))
    }

    /// The entries that neither a later leader nor its snapshot has replaced, in order.
    pub(super) fn entries(&self) -> impl Iterator<Item = Result<Entry>> {
        let is_replaced = |logged: &Logged| {
            let index = logged.entry.index;
            index == 0 || logged.is_overwritten || self.log.outline.may_be_superseded(index)
        };
        let entries = self.log.entries();
        entries
            .filter(move |logged| !logged.as_ref().is_ok_and(is_replaced))
            .map(|logged| Ok(logged?.entry))
    }
}

fn scan(segments: &Segments, outline: &mut Outline, tail: &mut Tail) -> Result<()> {
    for record in segments.records() {
        let record = match record {
            // A torn tail was never acknowledged.
            Err(error) if error.is_repairable() => break,
            record => record?,
        };
        tail.add(&record);
        outline.add(&record).map_err(|cause| {
            let (segment, offset) = (record.segment.display(), record.offset);
            anyhow!("{segment}: invalid record at offset {offset}: {cause}")
        })?;
    }
    Ok(())
}

/// Ascending ranges of Raft indexes.
#[derive(Debug, Default)]
pub(super) struct Indexes(Vec<RangeInclusive<u64>>);

impl Indexes {
    pub(super) fn push(&mut self, range: RangeInclusive<u64>) {
        match self.0.last_mut() {
            Some(last) if *last.end() == range.start() - 1 => *last = *last.start()..=*range.end(),
            _ => self.0.push(range),
        }
    }

    pub(super) fn last(&self) -> Option<u64> {
        self.0.last().map(|range| *range.end())
    }

    pub(super) fn json(&self) -> serde_json::Value {
        let json = |range: &RangeInclusive<u64>| serde_json::json!([range.start(), range.end()]);
        self.0.iter().map(json).collect()
    }
}

impl std::fmt::Display for Indexes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.0.is_empty() {
            return f.write_str("no entries");
        }
        let text = |range: &RangeInclusive<u64>| format!("{} to {}", range.start(), range.end());
        let ranges: Vec<_> = self.0.iter().map(text).collect();
        write!(f, "entries {}", ranges.join(" and "))
    }
}
