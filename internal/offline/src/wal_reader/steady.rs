//! The records of a log that somebody may be writing to.
//!
//! A member that runs writes while we read: its newest record may be there in part, and for a moment look
//! like anything. What looks wrong is therefore read again; it counts when it is still there, in the same
//! place.
//!
//! # Invariants
//! 1. Every record is given once, in order, however often the log is read again.
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use varve_state::replay::Segments;
use varve_wal::outline::End;
use varve_wal::{ReadOnly, Record, SegmentName, Wal};

use super::place::{Place, gap};
use crate::console::{Console, Progress};

/// How often the end of a log may move on before we take it as it is: somebody is writing.
const ATTEMPTS: u32 = 10;

/// Records a segment begins with before any that may be torn: they are synced before it gets its name.
const HEAD_RECORDS: u64 = 2;

/// Why reading ended before the end.
#[derive(Debug)]
pub(crate) enum Stop {
    /// The last record is unfinished, as after a crash.
    Torn(String),
    /// The last write is unfinished, and commits its own entries. A crash or corruption can be the cause.
    TornCommit(String),
    /// The last record is being written.
    Growing(String),
    Damage(String),
}

impl From<varve_wal::Error> for Stop {
    fn from(error: varve_wal::Error) -> Self {
        Self::Damage(error.to_string())
    }
}

impl Stop {
    /// A record does not fit those before it.
    pub(crate) fn at(record: &Record, flaw: &str) -> Self {
        let (segment, offset) = (record.segment.display(), record.offset);
        Self::Damage(format!("record at {segment}:{offset}: {flaw}"))
    }

    /// Says where and why reading ended; false for damage.
    pub(crate) fn report(&self, console: &mut Console<'_>) -> Result<bool> {
        match self {
            Self::Torn(why) => {
                console.note(&format_args!(
                    "the WAL ends with an incomplete record: {why}"
                ))?;
                Ok(true)
            }
            Self::TornCommit(why) => {
                console.warn(&format_args!(
                    "the WAL's last write is incomplete, which a crash can cause: {why}"
                ))?;
                Ok(true)
            }
            Self::Growing(why) => {
                console.note(&format_args!("the WAL is being written: {why}"))?;
                Ok(true)
            }
            Self::Damage(why) => {
                console.complain(&format_args!("the WAL is corrupt from this point: {why}"))?;
                Ok(false)
            }
        }
    }
}

/// Iterates over the records; ends after the last one or the first [`Stop`].
pub(crate) struct Steady<'a> {
    open: Box<dyn Fn() -> varve_wal::Result<Vec<ReadOnly>> + 'a>,
    segments: Vec<(SegmentName, Box<Path>)>,
    records: Box<dyn Iterator<Item = varve_wal::Result<Record>>>,
    /// Every segment that has been opened, so that a purge cannot remove it before a second pass.
    held: Vec<ReadOnly>,
    fs: varve_vfs::DynFs,
    /// Segments that were given as files, oldest first.
    files: Vec<PathBuf>,
    /// The checksum of the newest record given.
    crc: u32,
    /// Where the newest record given stands.
    last: Option<(Arc<Path>, u64)>,
    /// Where that record ends.
    end_offset: u64,
    /// Records given of that segment.
    in_segment: u64,
    /// What was wrong when the log was read last.
    suspect: Option<String>,
    attempts: u32,
    /// What the directory lacks behind the last segment.
    missing: Option<String>,
    progress: Progress,
    ended: bool,
}

impl<'a> Steady<'a> {
    /// Reads what `open` opens, in `place`.
    pub(crate) fn new(
        place: &Place,
        console: &Console<'_>,
        open: impl Fn() -> varve_wal::Result<Vec<ReadOnly>> + 'a,
    ) -> Result<Self> {
        let held = open()?;
        let segments = segments(&held);
        // A segment that a purge has just removed counts nothing.
        let bytes = |path| place.fs.metadata(path).map_or(0, |meta| meta.len_bytes);
        let total_bytes = segments.iter().map(|(_, path)| bytes(path)).sum();
        Ok(Self {
            records: Segments::Intact(held.clone()).records(),
            held,
            fs: place.fs.clone(),
            files: place.files.clone(),
            crc: 0,
            open: Box::new(open),
            segments,
            last: None,
            end_offset: 0,
            in_segment: 0,
            suspect: None,
            attempts: 0,
            missing: place.missing.clone(),
            progress: console.progress(total_bytes),
            ended: false,
        })
    }

    /// The segments that are read, oldest first.
    pub(crate) fn segments(&self) -> &[(SegmentName, Box<Path>)] {
        &self.segments
    }

    fn is_past_last(&self, record: &Record) -> bool {
        self.last.as_ref().is_none_or(|(segment, offset)| {
            (self.rank(&record.segment), record.offset) > (self.rank(segment), *offset)
        })
    }

    /// Orders segments. In a directory, their names sort as their sequences do.
    fn rank<'p>(&self, segment: &'p Path) -> (Option<usize>, &'p Path) {
        (self.files.iter().position(|file| file == segment), segment)
    }

    /// The segments that were read.
    pub(crate) fn into_segments(self) -> Segments {
        Segments::Intact(self.held)
    }

    fn give(&mut self, record: Record) -> Result<Record, Stop> {
        let new_segment = self
            .last
            .as_ref()
            .is_none_or(|(segment, _)| *segment != record.segment);
        if new_segment {
            if let Some(empty) = self.empty_segment_before(Some(&record.segment)) {
                return Err(Stop::Damage(empty));
            }
            if let Some((last, _)) = self.last.as_ref().filter(|_| record.crc != self.crc) {
                return Err(Stop::Damage(gap(last, &record.segment)));
            }
            self.in_segment = 0;
        }
        self.in_segment += 1;
        self.crc = record.crc;
        self.end_offset = record.offset + record.frame_bytes;
        self.last = Some((Arc::clone(&record.segment), record.offset));
        self.progress.advance(record.frame_bytes);
        Ok(record)
    }

    /// Describes a segment without records between the newest record and the segment `next`, or the end.
    fn empty_segment_before(&self, next: Option<&Path>) -> Option<String> {
        let last = self.last.as_ref().map(|(last, _)| self.rank(last));
        let mut between = self.segments.iter().filter(|(_, path)| {
            let rank = self.rank(path);
            Some(rank) > last && next.is_none_or(|next| rank < self.rank(next))
        });
        between.next().map(|(_, path)| {
            format!(
                "{} is missing its initial checksum record at offset 0",
                path.display()
            )
        })
    }

    /// Reads the log again and goes to where it was; what is wrong now, if that is what was wrong before.
    fn look_again(&mut self, error: varve_wal::Error) -> Result<(), Stop> {
        let text = error.to_string();
        let persists = self.suspect.as_ref() == Some(&text);
        self.attempts += 1;
        if persists || self.attempts > ATTEMPTS {
            return Err(self.stop(&error, persists));
        }
        self.suspect = Some(text);
        self.reopen().map_err(|_| self.stop(&error, true))
    }

    fn reopen(&mut self) -> varve_wal::Result<()> {
        let readers = (self.open)()?;
        let newest = segments(&self.held).pop();
        for (_, path) in segments(&readers) {
            if (newest.as_ref()).is_some_and(|(_, newest)| self.rank(&path) > self.rank(newest)) {
                self.held
                    .push(Wal::open_segment_read_only(&self.fs, &path)?);
            }
        }
        self.segments = segments(&readers);
        self.records = Segments::Intact(readers).records();
        Ok(())
    }

    fn stop(&self, error: &varve_wal::Error, persists: bool) -> Stop {
        use varve_wal::Error::{CrcMismatch, Malformed, UnexpectedEof, UnknownRecord};
        // An empty segment is why the next one does not go on where the last one ended.
        if let CrcMismatch { file, .. }
        | Malformed { file, .. }
        | UnexpectedEof { file, .. }
        | UnknownRecord { file, .. } = error
            && persists
            && let Some(empty) = self.empty_segment_before(Some(file))
        {
            return Stop::Damage(empty);
        }
        let at_segment_head = match error {
            UnexpectedEof { file, offset, .. } => {
                let in_last = self.last.as_ref().is_some_and(|(last, _)| **last == **file);
                *offset == 0 || !in_last || self.in_segment < HEAD_RECORDS
            }
            _ => false,
        };
        let is_followed = matches!(error, UnexpectedEof { file, .. }
            if self.files.last().is_some_and(|last| last != file));
        match error {
            e if !persists => Stop::Growing(e.to_string()),
            e if !e.is_repairable() || is_followed => Stop::Damage(e.to_string()),
            e if at_segment_head => Stop::Damage(format!(
                "{e}; a crash cannot leave a segment header incomplete"
            )),
            e => (self.beyond_end()).unwrap_or_else(|| Stop::Torn(e.to_string())),
        }
    }

    fn at_end(&mut self) -> Option<Stop> {
        self.ended = true;
        let empty = self.empty_segment_before(None);
        empty.map(Stop::Damage).or_else(|| self.beyond_end())
    }

    /// What the WAL lacks or hides, although it seems to end here.
    fn beyond_end(&self) -> Option<Stop> {
        if let Some(missing) = &self.missing {
            return Some(Stop::Damage(missing.clone()));
        }
        let (_, segment) = self.segments.last()?;
        match End::after(&self.fs, segment, self.end_offset) {
            Ok(End::Torn(tail)) if tail.has_commit => {
                Some(Stop::TornCommit(tail.error().to_string()))
            }
            Ok(End::Clean | End::Torn(_)) => None,
            Ok(End::Hole(tail)) => Some(tail.error().into()),
            // A running member has purged it, so it was complete.
            Err(_) if !segment.exists() => None,
            Ok(End::Corrupt(error)) | Err(error) => Some(error.into()),
        }
    }
}

impl Iterator for Steady<'_> {
    type Item = Result<Record, Stop>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.ended {
            let item = match self.records.next() {
                None => return self.at_end().map(Err),
                Some(Ok(record)) if !self.is_past_last(&record) => continue,
                Some(Ok(record)) => self.give(record),
                Some(Err(e)) => match self.look_again(e) {
                    Ok(()) => continue,
                    Err(stop) => Err(stop),
                },
            };
            self.ended = item.is_err();
            return Some(item);
        }
        None
    }
}

fn segments(readers: &[ReadOnly]) -> Vec<(SegmentName, Box<Path>)> {
    readers
        .iter()
        .flat_map(ReadOnly::segments)
        .map(|(name, path)| (name, path.into()))
        .collect()
}
