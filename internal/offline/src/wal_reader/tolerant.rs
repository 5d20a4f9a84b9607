//! Reads a WAL past corrupt records and missing segments, and describes each gap.
use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use prost::Message as _;
use serde_json::{Value as Json, json};
use varve_proto::raftpb::Entry;
use varve_proto::walpb::Snapshot;
use varve_state::read_only::ReadOnlyFs;
use varve_wal::{Record, RecordKind, SegmentName, SegmentSalvage, Wal};

use super::place::{Place, file_name};
use crate::console::Console;

/// Reads of a segment whose gaps keep moving, because a member is appending to it.
const ATTEMPTS: usize = 10;

/// Records that were skipped, and the entries around them.
#[derive(Debug)]
pub(crate) struct Gap {
    segment: PathBuf,
    bytes: Range<u64>,
    cause: &'static str,
    /// The term and index of the last entry before the gap, and of the first one after it.
    previous: Option<(u64, u64)>,
    next: Option<(u64, u64)>,
    /// Whether this is an incomplete last record, as after a crash.
    is_torn: bool,
}

pub(crate) enum Item {
    Record(Record),
    Gap(Gap),
}

impl Gap {
    /// The index of the first entry after the gap.
    pub(crate) fn next_index(&self) -> Option<u64> {
        self.next.map(|(_, index)| index)
    }

    /// The first and last index between the entries around the gap, if there are any.
    fn missing(&self) -> Option<(u64, u64)> {
        let ((_, previous), (_, next)) = (self.previous?, self.next?);
        (next.saturating_sub(previous) > 1).then(|| (previous + 1, next - 1))
    }

    /// Prints the gap. Returns false unless it is a torn write.
    pub(crate) fn report(&self, json: bool, console: &mut Console<'_>) -> Result<bool> {
        if json {
            writeln!(console.out, "{}", self.json())?;
        }
        if self.is_torn {
            console.note(&format_args!(
                "the WAL ends with an incomplete record: {self}"
            ))?;
        } else {
            console.complain(self)?;
        }
        Ok(self.is_torn)
    }

    fn json(&self) -> Json {
        json!({
            "kind": "gap",
            "segment": file_name(&self.segment),
            "offset": self.bytes.start,
            "bytes": self.bytes.end - self.bytes.start,
            "cause": self.cause,
            "torn": self.is_torn,
            "previous_index": self.previous.map(|(_, index)| index),
            "next_index": self.next_index(),
        })
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (segment, Range { start, end }) = (self.segment.display(), &self.bytes);
        match end - start {
            0 => write!(f, "gap at {segment}:{start}: {}; ", self.cause)?,
            len => write!(
                f,
                "skipped {len} bytes at {segment}:{start}: {}; ",
                self.cause
            )?,
        }
        match (self.missing(), self.previous, self.next) {
            (Some((first, last)), ..) if first == last => write!(f, "entry {first} is missing")?,
            (Some((first, last)), ..) => write!(f, "entries {first} to {last} are missing")?,
            (_, Some(_), Some(_)) => f.write_str("no entry index is missing")?,
            (_, Some((_, index)), None) => write!(f, "entries after {index} may be missing")?,
            (_, None, Some((_, index))) => write!(f, "entries before {index} may be missing")?,
            (_, None, None) => f.write_str("no entry is readable")?,
        }
        if let (Some((before, _)), Some((after, _))) = (self.previous, self.next)
            && before != after
        {
            write!(
                f,
                "; the term changes, so lost entries may have replaced those of term {before}"
            )?;
        }
        Ok(())
    }
}

/// The segments of a WAL directory, oldest first, from the one that holds the entry `first_index`.
pub(crate) fn segments(dir: &Path, first_index: u64) -> Result<Vec<PathBuf>> {
    let context = || format!("failed to read the WAL in {}", dir.display());
    let names = ReadOnlyFs::real().read_dir(dir).with_context(context)?;
    let mut segments: Vec<_> = names
        .iter()
        .filter_map(|name| SegmentName::parse(name))
        .collect();
    ensure!(!segments.is_empty(), "{}: it has no segments", context());
    segments.sort_unstable();
    let holds_it = |name: &SegmentName| first_index > 0 && name.index <= first_index;
    let first = segments.iter().rposition(holds_it).unwrap_or(0);
    Ok(segments[first..]
        .iter()
        .map(|name| name.path_in(dir))
        .collect())
}

/// Calls `visit` with every intact record and every gap, in WAL order.
pub(crate) fn read(place: &Place, visit: &mut dyn FnMut(Item) -> Result<()>) -> Result<()> {
    match &place.files[..] {
        [] => read_dir(&place.wal, 0, visit),
        files => read_segments(files, visit),
    }
}

/// Like [`read`], for a WAL directory. It skips the segments before the entry `first_index`.
pub(crate) fn read_dir(
    dir: &Path,
    first_index: u64,
    visit: &mut dyn FnMut(Item) -> Result<()>,
) -> Result<()> {
    read_segments(&segments(dir, first_index)?, visit)
}

fn read_segments(segments: &[PathBuf], visit: &mut dyn FnMut(Item) -> Result<()>) -> Result<()> {
    let mut reader = Reader::default();
    for (position, path) in segments.iter().enumerate() {
        let items = match read_segment(path) {
            // A running member may purge the oldest segments.
            Err(_) if reader.crc.is_none() && position + 1 < segments.len() && !path.exists() => {
                continue;
            }
            items => items?,
        };
        let tail = (position + 1 == segments.len()).then_some(items.len());
        for (count, item) in (1..).zip(items) {
            match item {
                Ok(record) => reader.record(record, visit)?,
                Err(gap) => {
                    let is_torn = tail == Some(count) && is_torn(path, gap.bytes.start);
                    reader.gap(path, gap.bytes, gap.cause, is_torn);
                }
            }
        }
    }
    reader.pending.into_iter().try_for_each(visit)
}

fn read_segment(path: &Path) -> Result<Vec<Result<Record, varve_wal::Gap>>> {
    let (mut items, mut gaps) = (Vec::new(), Vec::new());
    for _ in 0..ATTEMPTS {
        items = SegmentSalvage::open(&ReadOnlyFs::real(), path)?.collect();
        let found: Vec<_> = items
            .iter()
            .filter_map(|item| item.as_ref().err().cloned())
            .collect();
        if found.is_empty() || found == gaps {
            break;
        }
        gaps = found;
    }
    Ok(items)
}

/// Whether a member would treat the record at this offset as a torn write and truncate it.
fn is_torn(path: &Path, at: u64) -> bool {
    let records =
        Wal::open_segment_read_only(&ReadOnlyFs::real(), path).and_then(|log| log.records());
    let error = records
        .ok()
        .and_then(|mut records| records.find_map(Result::err));
    // The CRC and metadata records are synced before a segment gets its name.
    at > 16 && matches!(error, Some(varve_wal::Error::UnexpectedEof { offset, .. }) if offset == at)
}

#[derive(Default)]
struct Reader {
    /// A gap and what follows it, held back until the next entry shows what the gap lost.
    pending: Vec<Item>,
    entry: Option<(u64, u64)>,
    snapshot: u64,
    crc: Option<u32>,
}

impl Reader {
    fn gap(&mut self, segment: &Path, bytes: Range<u64>, cause: &'static str, is_torn: bool) {
        self.pending.push(Item::Gap(Gap {
            segment: segment.to_owned(),
            bytes,
            cause,
            previous: self.entry,
            next: None,
            is_torn,
        }));
    }

    fn record(&mut self, record: Record, visit: &mut dyn FnMut(Item) -> Result<()>) -> Result<()> {
        let here = record.offset..record.offset;
        let has_gap = !self.pending.is_empty();
        match record.kind {
            RecordKind::Crc if !has_gap && self.crc.is_some_and(|crc| crc != record.crc) => {
                let cause = "the segment does not continue the previous segment's checksum";
                self.gap(&record.segment, here, cause, false);
            }
            RecordKind::Snapshot => {
                let snapshot = Snapshot::decode(record.data.clone())?;
                self.snapshot = self.snapshot.max(snapshot.index);
            }
            RecordKind::Entry => {
                let Entry { term, index, .. } = Entry::decode(record.data.clone())?;
                let follows = self
                    .entry
                    .is_none_or(|(_, last)| index - 1 <= last.max(self.snapshot));
                if !has_gap && !follows {
                    self.gap(&record.segment, here, "the entry index jumps", false);
                }
                self.entry = Some((term, index));
                for mut item in self.pending.drain(..) {
                    if let Item::Gap(gap) = &mut item {
                        gap.next = self.entry;
                    }
                    visit(item)?;
                }
            }
            _ => {}
        }
        self.crc = Some(record.crc);
        if self.pending.is_empty() {
            return visit(Item::Record(record));
        }
        self.pending.push(Item::Record(record));
        Ok(())
    }
}
