//! The files of one timeline: the life of one data directory. A member that is restored from a backup begins a new one,
//! for its entries have the numbers of others.
use std::io::{self, Cursor, Read};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use super::error::ArchiveError;
use super::name::{Kind, Name};
use super::place::Place;

/// A timeline of an archive.
#[derive(Clone, Debug)]
pub(super) struct Timeline {
    pub(super) place: Arc<dyn Place>,
    pub(super) name: String,
}

/// A file, and how long it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Piece {
    pub(super) name: Name,
    pub(super) bytes: u64,
}

/// Files of entries that follow on a database without a gap.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) files: Vec<Piece>,
    /// The first entry that none of them has.
    pub(super) next: u64,
    /// Whether other files have entries from behind a gap.
    pub(super) is_cut: bool,
}

impl Run {
    /// Picks them from the files of a timeline, in the order of [`Timeline::list`].
    pub(super) fn behind(pieces: &[Piece], base: Name) -> Self {
        let mut run = Self {
            files: Vec::new(),
            next: base.last + 1,
            is_cut: false,
        };
        for piece in pieces.iter().filter(|piece| piece.name.kind == Kind::Log) {
            if piece.name.first > run.next {
                run.is_cut = true;
                break;
            }
            if piece.name.last >= run.next {
                run.files.push(*piece);
                run.next = piece.name.last + 1;
            }
        }
        run
    }
}

/// A database, and its SHA-256 behind it, as `snapshot save` writes them. Ends with an error once `stop` is set.
struct Sealed<'a> {
    image: &'a mut dyn Read,
    stop: &'a AtomicBool,
    hasher: Sha256,
    digest: Option<Cursor<Vec<u8>>>,
}

impl Read for Sealed<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        if self.stop.load(Ordering::Relaxed) {
            return Err(io::Error::other("upload canceled"));
        }
        if let Some(digest) = &mut self.digest {
            return digest.read(buf);
        }
        let read = self.image.read(buf)?;
        self.hasher.update(&buf[..read]);
        if read > 0 || buf.is_empty() {
            return Ok(read);
        }
        let digest = self.hasher.finalize_reset().to_vec();
        self.digest.insert(Cursor::new(digest)).read(buf)
    }
}

impl Timeline {
    fn path(&self, name: Name) -> String {
        format!("{}/{name}", self.name)
    }

    /// A file as people write it.
    pub(super) fn location(&self, name: Name) -> PathBuf {
        self.place.location(&self.path(name))
    }

    /// Its files, databases first, each kind in order of the first entry. Others' files are passed over.
    pub(super) fn list(&self) -> Result<Vec<Piece>, ArchiveError> {
        let files = self.place.files(&self.name)?;
        let piece = |(name, bytes): &(String, u64)| {
            let name = Name::parse(name)?;
            Some(Piece {
                name,
                bytes: *bytes,
            })
        };
        let mut pieces: Vec<Piece> = files.iter().filter_map(piece).collect();
        pieces.sort_unstable_by_key(|Piece { name, .. }| (name.kind, name.first, name.last));
        Ok(pieces)
    }

    /// Writes a file.
    pub(super) fn put(&self, name: Name, bytes: &[u8]) -> Result<(), ArchiveError> {
        let mut content = bytes;
        self.place.write(&self.path(name), &mut content).map(drop)
    }

    /// Writes a database. Returns its length; `None` when `stop` was set first.
    pub(super) fn put_database(
        &self,
        name: Name,
        image: &mut dyn Read,
        stop: &AtomicBool,
    ) -> Result<Option<u64>, ArchiveError> {
        let mut content = Sealed {
            image,
            stop,
            hasher: Sha256::new(),
            digest: None,
        };
        match self.place.write(&self.path(name), &mut content) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(_) if stop.load(Ordering::Relaxed) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads a whole file.
    pub(super) fn read(&self, piece: Piece) -> Result<Bytes, ArchiveError> {
        self.read_part(piece, 0..piece.bytes)
    }

    /// Reads a part of a file.
    pub(super) fn read_part(&self, piece: Piece, part: Range<u64>) -> Result<Bytes, ArchiveError> {
        self.place.read(&self.path(piece.name), part)
    }

    pub(super) fn remove(&self, name: Name) -> Result<(), ArchiveError> {
        self.place.remove(&self.path(name))
    }

    /// Removes what no moment from `oldest_ms` on needs, and then the oldest files until no more than `most_bytes` are
    /// left; the newest database and what follows it always stay. Returns how many went.
    pub(super) fn prune(&self, oldest_ms: u64, most_bytes: u64) -> Result<usize, ArchiveError> {
        let pieces = self.list()?;
        let bases = || {
            let names = pieces.iter().map(|piece| piece.name);
            names.filter(|name| name.kind == Kind::Base)
        };
        let before = bases().filter(|base| base.time_ms <= oldest_ms);
        let mut keep = before.max_by_key(|base| base.last);
        let is_older =
            |name: Name, keep: Name| name.last <= keep.last && name.time_ms <= keep.time_ms;
        for newer in bases() {
            let kept = pieces
                .iter()
                .filter(|p| keep.is_none_or(|keep| p.name == keep || !is_older(p.name, keep)));
            if kept.map(|piece| piece.bytes).sum::<u64>() <= most_bytes {
                break;
            }
            if keep.is_none_or(|keep| newer.last > keep.last) {
                keep = Some(newer);
            }
        }
        let Some(keep) = keep else {
            return Ok(0);
        };
        let mut removed = 0;
        for Piece { name, .. } in pieces.iter().filter(|piece| piece.name != keep) {
            if is_older(*name, keep) {
                self.remove(*name)?;
                removed += 1;
            }
        }
        Ok(removed)
    }
}
