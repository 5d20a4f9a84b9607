//! The first pass over a WAL: which entries it has, and where it stops being readable.
use anyhow::Result;
use varve_state::read_only::ReadOnlyFs;
use varve_state::replay::{Log, Segments};
use varve_wal::RecordKind;
use varve_wal::outline::Outline;

use super::place::Place;
use super::steady::{Steady, Stop};
use super::tolerant::{self, Gap, Item};
use crate::console::Console;

/// What could not be read.
#[derive(Debug, Default)]
pub struct Damage {
    /// Why reading ended before the end.
    stop: Option<Stop>,
    /// What `--skip-corrupt` skipped.
    gaps: Vec<Gap>,
}

/// Reads the segments that have the entries above `after`, or what is left of them after a purge.
pub fn scan(place: &Place, after: u64, console: &Console<'_>) -> Result<(Log, Damage)> {
    let mut records = Steady::new(place, console, || place.open_after(after))?;
    // After a purge, the WAL can start later than requested.
    let oldest = records.segments().first().map_or(0, |(name, _)| name.index);
    let is_excerpt = oldest > after || !place.files.is_empty();
    let after = if is_excerpt { 0 } else { after };
    let mut outline = Outline::default();
    let stop = records.by_ref().find_map(|record| {
        let added = record.and_then(|record| {
            let checked = outline.check_next(&record, after);
            checked.map_err(|flaw| Stop::at(&record, &flaw))?;
            Ok(outline.add(&record)?)
        });
        added.err()
    });
    let damage = Damage {
        stop,
        gaps: Vec::new(),
    };
    Ok((Log::new(outline, records.into_segments()), damage))
}

/// Like [`scan`], and continues past corrupt records and missing segments.
pub(crate) fn scan_tolerantly(place: &Place) -> Result<(Log, Damage)> {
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
                if let Err(error) = outline.add(&record) {
                    damage.stop = Some(error.into());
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
    pub fn is_torn_commit(&self) -> bool {
        matches!(self.stop, Some(Stop::TornCommit(_)))
    }

    /// Reports the gaps, and where and why reading ended; false for damage.
    pub fn report(&self, json: bool, console: &mut Console<'_>) -> Result<bool> {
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
