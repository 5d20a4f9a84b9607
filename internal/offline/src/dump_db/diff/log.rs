//! Opens one side of a WAL comparison. Memory grows with the number of terms, not with the number of entries.
use std::ops::RangeInclusive;
use std::path::Path;

use anyhow::Result;
use varve_proto::raftpb::Entry;
use varve_state::replay::{Log, Logged};

use crate::console::Console;
use crate::wal_reader::{Place, scan};

/// A WAL directory or a single segment, up to the first corrupt record.
#[derive(Debug)]
pub(super) struct Side {
    pub(super) log: Log,
    pub(super) is_intact: bool,
}

impl Side {
    /// Reads the WAL as `etcd-dump-wal` does, and reports where and why it ends early.
    pub(super) fn open(path: &Path, console: &mut Console<'_>) -> Result<Self> {
        let place = if path.is_file() {
            Place::find(&[path.to_owned()], None)?
        } else {
            Place::find(&[], Some(path))?
        };
        place.print_notes(console)?;
        let (log, damage) = scan(&place, 0, console)?;
        let is_intact = damage.report(false, console)?;
        if !is_intact {
            console.note(&"later entries are not compared")?;
        }
        Ok(Self { log, is_intact })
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
