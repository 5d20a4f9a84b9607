//! Reading an archive: the database to begin with, and the entries behind it.
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use sha2::{Digest as _, Sha256};
use varve_proto::raftpb::Entry;
use varve_vfs::{DynFs, OpenOptions};

use super::error::ArchiveError;
use super::format::{Fault, Reader};
use super::name::Kind;
use super::open::open;
use super::place::Place;
use super::time::shown;
use super::timeline::{Piece, Run, Timeline};

/// Read of a database at a time.
const BLOCK_BYTES: u64 = 8 << 20;
/// A saved snapshot ends in its SHA-256.
const DIGEST_BYTES: u64 = 32;

/// A moment to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// Right after this revision was written.
    Revision(i64),
    /// What had been applied at this time, in milliseconds since 1970.
    Time(u64),
    /// The newest one that is archived.
    Latest,
}

/// An archive.
#[derive(Debug)]
pub struct Archive {
    place: Arc<dyn Place>,
    /// Each with its files, the oldest first.
    timelines: Vec<(Timeline, Vec<Piece>)>,
}

/// What leads to a moment: a database, and entries that were applied after it.
#[derive(Debug)]
pub struct Chain {
    timeline: Timeline,
    base: Piece,
    files: VecDeque<Piece>,
    open: Option<(PathBuf, Reader, u64)>,
    /// The next entry's index.
    next: u64,
    /// No entry followed on the last one up to this time.
    idle_until_ms: u64,
    /// There are entries from behind a gap.
    is_cut: bool,
}

/// Entries that were applied together.
#[derive(Clone, Debug)]
pub struct Frame {
    /// When, in milliseconds since 1970.
    pub time_ms: u64,
    /// In order.
    pub entries: Vec<Entry>,
}

impl Archive {
    /// Lists what is there.
    ///
    /// # Errors
    /// The URL is none of ours, or its place cannot be read.
    pub fn open(url: &str) -> Result<Self, ArchiveError> {
        Self::read(open(url)?)
    }

    pub(super) fn read(place: Arc<dyn Place>) -> Result<Self, ArchiveError> {
        let mut names = place.timelines()?;
        names.sort_unstable();
        let mut timelines = Vec::new();
        for name in names {
            let place = Arc::clone(&place);
            let timeline = Timeline { place, name };
            let pieces = timeline.list()?;
            if !pieces.is_empty() {
                timelines.push((timeline, pieces));
            }
        }
        Ok(Self { place, timelines })
    }

    /// The newest timeline that this member wrote, if there is one.
    pub(crate) fn newest_of(&self, member_id: u64) -> Option<&str> {
        let names = self.timelines.iter().map(|(timeline, _)| &*timeline.name);
        names.rev().find(|name| is_of(name, member_id))
    }

    /// Finds what leads to a moment. A revision may have been written more than once, after a member was restored: the
    /// last time counts, unless `timeline` names another directory of the archive.
    ///
    /// # Errors
    /// [`ArchiveError::TooEarly`] when no database is old enough.
    pub fn chain(&self, to: Moment, timeline: Option<&str>) -> Result<Chain, ArchiveError> {
        let candidates = self.timelines.iter().filter_map(|(found, pieces)| {
            let is_asked = timeline.is_none_or(|asked| asked == found.name);
            let base = base_for(pieces, to).filter(|_| is_asked)?;
            // The newest that reaches the moment, else the newest.
            let newest_ms = pieces.iter().map(|piece| piece.name.time_ms).max();
            let rank = match to {
                Moment::Revision(revision) => {
                    u64::from(pieces.iter().any(|piece| piece.name.revision >= revision))
                }
                Moment::Time(time_ms) => u64::from(newest_ms >= Some(time_ms)),
                Moment::Latest => newest_ms.unwrap_or_default(),
            };
            Some((rank, found, pieces, base))
        });
        let chosen = candidates.max_by_key(|(rank, ..)| *rank);
        let (_, timeline, pieces, base) = chosen.ok_or_else(|| self.too_early())?;
        let run = Run::behind(pieces, base.name);
        let at_end = pieces
            .iter()
            .filter(|piece| piece.name.last + 1 == run.next);
        Ok(Chain {
            timeline: timeline.clone(),
            base,
            idle_until_ms: at_end.map(|piece| piece.name.time_ms).max().unwrap_or(0),
            is_cut: run.is_cut,
            files: run.files.into(),
            open: None,
            next: base.name.last + 1,
        })
    }

    fn too_early(&self) -> ArchiveError {
        let pieces = self.timelines.iter().flat_map(|(_, pieces)| pieces);
        let names = pieces.map(|piece| piece.name);
        let bases = names.filter(|name| name.kind == Kind::Base);
        let earliest = match bases.min_by_key(|base| base.time_ms) {
            Some(base) => format!(
                "the earliest recovery point is revision {} at {}",
                base.revision,
                shown(base.time_ms)
            ),
            None => "the archive has no complete base snapshot yet".to_owned(),
        };
        ArchiveError::TooEarly {
            path: self.place.location(""),
            earliest,
        }
    }
}

/// The name of a new timeline.
pub(super) fn new_timeline(began_ms: u64, member_id: u64) -> String {
    format!("{began_ms:016x}-{member_id:016x}")
}

fn is_of(timeline: &str, member_id: u64) -> bool {
    timeline.ends_with(&format!("-{member_id:016x}"))
}

/// The newest database from before a moment.
fn base_for(pieces: &[Piece], to: Moment) -> Option<Piece> {
    let bases = || {
        let is_base = |piece: &&Piece| piece.name.kind == Kind::Base;
        pieces.iter().filter(is_base).copied()
    };
    let newest = |is_before: &dyn Fn(&Piece) -> bool| {
        let before = bases().filter(is_before);
        before.max_by_key(|base| base.name.last)
    };
    match to {
        Moment::Time(time_ms) => newest(&|base| base.name.time_ms <= time_ms),
        // One of the very revision may have more than that: leases that were granted after it.
        Moment::Revision(revision) => newest(&|base| base.name.revision < revision)
            .or_else(|| newest(&|base| base.name.revision == revision)),
        Moment::Latest => newest(&|_| true),
    }
}

impl Chain {
    /// The directory that all of it stands in.
    pub fn timeline(&self) -> PathBuf {
        self.timeline.place.location(&self.timeline.name)
    }

    /// Revision and time of the database.
    pub fn base_moment(&self) -> (i64, u64) {
        (self.base.name.revision, self.base.name.time_ms)
    }

    /// Bytes of the database.
    pub fn base_bytes(&self) -> u64 {
        self.base.bytes
    }

    /// Copies the database to a new file, durably but for the name. `copied` is told of every block's length.
    ///
    /// # Errors
    /// It is damaged, or cannot be read or written.
    pub fn copy_base(
        &self,
        fs: &DynFs,
        to: &Path,
        copied: &mut dyn FnMut(u64),
    ) -> Result<(), ArchiveError> {
        let from = self.timeline.location(self.base.name);
        let file = fs.open(to, OpenOptions::create_new().with_mode(0o600));
        let file = file.map_err(ArchiveError::io("make", to))?;
        let end = self.base.bytes.saturating_sub(DIGEST_BYTES);
        let (mut hasher, mut at) = (Sha256::new(), 0);
        while at < end {
            let block = self
                .timeline
                .read_part(self.base, at..end.min(at + BLOCK_BYTES))?;
            hasher.update(&block);
            let written = file.write_all_at(&block, at);
            written.map_err(ArchiveError::io("write", to))?;
            at += block.len() as u64;
            copied(block.len() as u64);
        }
        file.sync_data().map_err(ArchiveError::io("write", to))?;
        let expected = self.timeline.read_part(self.base, end..self.base.bytes)?;
        if hasher.finalize()[..] != expected[..] {
            let what = "SHA-256 checksum mismatch".to_owned();
            return Err(damaged(&from, Fault { offset: end, what }));
        }
        Ok(())
    }

    /// The next entries; `None` at the end of the archive.
    ///
    /// # Errors
    /// A file is damaged or cannot be read; everything before was right.
    pub fn next_frame(&mut self) -> Result<Option<Frame>, ArchiveError> {
        loop {
            let Some((path, reader, last)) = &mut self.open else {
                let Some(piece) = self.files.pop_front() else {
                    return Ok(None);
                };
                let path = self.timeline.location(piece.name);
                let bytes = self.timeline.read(piece)?;
                let reader = Reader::new(bytes).map_err(|f| damaged(&path, f))?;
                self.open = Some((path, reader, piece.name.last));
                continue;
            };
            let offset = reader.offset();
            let Some((time_ms, mut entries)) = reader.next().map_err(|f| damaged(path, f))? else {
                if self.next <= *last {
                    let what = format!("the file is truncated before entry {}", self.next);
                    return Err(damaged(path, Fault { offset, what }));
                }
                self.open = None;
                continue;
            };
            // Files may overlap: what was written and not known to be is written again.
            entries.retain(|entry| entry.index >= self.next);
            for entry in &entries {
                if entry.index != self.next {
                    let what = format!("expected entry {}, found {}", self.next, entry.index);
                    return Err(damaged(path, Fault { offset, what }));
                }
                self.next += 1;
            }
            if !entries.is_empty() {
                return Ok(Some(Frame { time_ms, entries }));
            }
        }
    }

    /// Up to when nothing followed on the last entry, once all were read: in milliseconds since 1970.
    pub fn idle_until_ms(&self) -> u64 {
        self.idle_until_ms
    }

    /// Says whether a moment is reached where the archive ends, and what is missing otherwise.
    ///
    /// # Errors
    /// [`ArchiveError::Missing`].
    pub fn end(&self, to: Moment) -> Result<(), ArchiveError> {
        let is_reached = match to {
            Moment::Revision(_) => false,
            Moment::Time(time_ms) => time_ms <= self.idle_until_ms,
            Moment::Latest => !self.is_cut,
        };
        if is_reached {
            return Ok(());
        }
        Err(ArchiveError::Missing {
            path: self.timeline(),
            index: self.next,
        })
    }
}

fn damaged(path: &Path, fault: Fault) -> ArchiveError {
    ArchiveError::Damaged {
        path: path.to_owned(),
        offset: fault.offset,
        what: fault.what,
    }
}

#[cfg(test)]
mod tests;
