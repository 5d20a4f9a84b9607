//! The file `<database>.sums`: a log of the checksums that each commit wrote (`docs/formats/btree.md`).
//!
//! A record is synced before the meta page that names it by its token. The token is in the meta page's padding, which
//! bbolt overwrites with zeros. A file that another program has written to therefore has no token, and gets new checksums.
use std::io;
use std::path::{Path, PathBuf};

use varve_backend::bbolt::Meta;
use varve_backend::{Error, ErrorKind, Result, Stamp};
use varve_vfs::{DynFs, File, OpenOptions, parent_dir};

use super::meta_copy::MetaCopy;
use super::stamp::{self, StampReader};
use super::{RunChecksum, Table};
use crate::freelist::Run;
use crate::out::is_storage_full;

/// Length and CRC-32 of the body.
const HEADER_LEN: usize = 8;
const ENTRY_LEN: usize = 16;
/// Limits the memory for encoding a large commit or the whole table.
const RECORD_ENTRIES: usize = 4096;
/// The log is rewritten once it is this much larger than twice the table.
const SLACK_BYTES: u64 = 64 << 10;

type Log = (Box<dyn File>, u64);

/// What the log stores of a commit.
#[derive(Clone, Copy)]
pub(crate) struct Commit<'a> {
    pub(crate) written: &'a [RunChecksum],
    pub(crate) meta: &'a Meta,
    pub(crate) stamp: Option<Stamp>,
}

#[derive(Debug)]
pub(crate) struct ChecksumFile {
    fs: DynFs,
    path: PathBuf,
    /// The open log and the end of its newest record; `None` if the next commit has to rewrite it.
    log: Option<Log>,
    /// The token of the newest commit; 0 if it has none.
    token: u64,
    copies_meta: bool,
    /// The newest copy, which a rewrite keeps.
    meta_copy: Option<MetaCopy>,
    /// The stamp of the newest stored commit, which a rewrite keeps too.
    stamp: Option<Stamp>,
    /// The log lacks commits that were made on a full disk.
    is_obsolete: bool,
    /// [`Self::commit_if_space`] does not try to write.
    is_suspended: bool,
}

impl ChecksumFile {
    pub(crate) fn new(fs: DynFs, path: PathBuf) -> Self {
        Self {
            fs,
            path,
            log: None,
            token: 0,
            copies_meta: false,
            meta_copy: None,
            stamp: None,
            is_obsolete: false,
            is_suspended: false,
        }
    }

    /// The table of the commit with the nonzero `token`. Fails if the file does not have it intact.
    pub(crate) fn load(&mut self, token: u64, pages: u64, read_only: bool) -> Result<Table> {
        // If this fails, a rewritten log must still match the meta page, in case its next commit is interrupted.
        self.token = token;
        let options = if read_only {
            OpenOptions::read_only()
        } else {
            OpenOptions::read_write()
        };
        let file = self
            .fs
            .open(&self.path, options)
            .map_err(|error| Error::io("open", &self.path, error))?;
        let bytes = read_all(&*file).map_err(|error| Error::io("read", &self.path, error))?;
        let table = Table::new(pages);
        let (mut rest, mut stamp) = (&bytes[..], StampReader::default());
        loop {
            let each = |entry| {
                table.set(entry);
                stamp.read(entry);
            };
            let (record_token, next) =
                read_record(rest, each).map_err(|found| ErrorKind::Corrupt {
                    path: self.path.clone(),
                    offset: (bytes.len() - rest.len()) as u64,
                    what: "checksum log",
                    expected: "records up to the database's last commit".to_owned(),
                    found: found.to_owned(),
                })?;
            rest = next;
            if record_token == token {
                break;
            }
            if record_token != 0 {
                // A commit without a stamp is from a release that did not keep it up to date.
                stamp = StampReader::default();
            }
        }
        self.stamp = stamp.finish();
        self.log = Some((file, (bytes.len() - rest.len()) as u64));
        Ok(table)
    }

    /// The stamp of the commit that was loaded or stored last.
    pub(crate) fn stamp(&self) -> Option<Stamp> {
        self.stamp
    }

    /// Writes a new log for a copy of a commit, and returns the token for the copy's meta pages.
    pub(crate) fn create(mut self, table: &Table, pages: u64, stamp: Stamp) -> Result<u64> {
        self.stamp = Some(stamp);
        self.rewrite(table, pages, None)?;
        Ok(self.token)
    }

    /// Reads the file as the next opening would.
    pub(crate) fn verify(&self, pages: u64) -> Result<()> {
        if self.is_stored() {
            Self::new(self.fs.clone(), self.path.clone()).load(self.token, pages, true)?;
        }
        Ok(())
    }

    /// Whether the file has the checksums of the newest commit.
    pub(crate) fn is_stored(&self) -> bool {
        self.log.is_some()
    }

    /// Adds a copy of the meta page to each further commit.
    ///
    /// The records of an interrupted commit are removed, because its pages are about to be reused.
    pub(crate) fn start_copying_meta(&mut self) -> Result<()> {
        self.copies_meta = true;
        let truncate = |(file, end): &(Box<dyn File>, u64)| {
            if file.len()? > *end {
                file.set_len(*end)?;
                file.sync_all()?;
            }
            Ok(())
        };
        let truncated = self.log.as_ref().map_or(Ok(()), truncate);
        truncated.map_err(|error| Error::io("truncate", &self.path, error))
    }

    /// The meta page and token of the commit after `previous`, if the log has all its records and a copy.
    pub(crate) fn commit_after(&self, previous: &Meta, token: u64) -> Result<Option<(Meta, u64)>> {
        let bytes = match self.fs.read(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| Error::io("read", &self.path, error))?,
        };
        let (mut rest, mut copy) = (&bytes[..], MetaCopy::default());
        while let Ok((record_token, next)) = read_record(rest, |entry| copy.read(entry)) {
            if record_token != 0
                && let Some(meta) = copy.after(previous, token)
            {
                return Ok(Some((meta, record_token)));
            }
            rest = next;
        }
        Ok(None)
    }

    /// Durably adds a commit and returns its token. `table` and `pages` describe the previous commit.
    pub(crate) fn commit(&mut self, table: &Table, pages: u64, commit: Commit<'_>) -> Result<u64> {
        let limit = 2 * pages * ENTRY_LEN as u64 + SLACK_BYTES;
        let (file, end) = match self.log.take() {
            Some((file, end)) if end <= limit => (file, end),
            old => self.rewrite(table, pages, old)?,
        };
        let stamped = stamp::entries(commit.stamp.as_ref());
        let entries = commit.written.iter().copied().chain(stamped);
        let token = next_token(self.token, entries.clone());
        let copy = self
            .copies_meta
            .then(|| MetaCopy::new(self.token, commit.meta));
        let copied = copy.into_iter().flat_map(MetaCopy::entries);
        let appended = append(&*file, end, token, entries.chain(copied));
        match appended.map_err(|error| Error::io("write", &self.path, error)) {
            Ok(end) => self.log = Some((file, end)),
            Err(error) => {
                // A retry then needs no space for a rewrite.
                if error.is_shortage() && file.set_len(end).is_ok() {
                    self.log = Some((file, end));
                }
                return Err(error);
            }
        }
        (self.token, self.meta_copy, self.stamp) = (token, copy, commit.stamp);
        (self.is_obsolete, self.is_suspended) = (false, false);
        Ok(token)
    }

    /// Like [`Self::commit`], but returns the token 0 from the first time that the disk is full until [`Self::resume`].
    /// The table in memory stays valid, and the next stored commit writes all of it.
    pub(crate) fn commit_if_space(
        &mut self,
        table: &Table,
        pages: u64,
        commit: Commit<'_>,
    ) -> Result<u64> {
        if self.is_suspended {
            return Ok(0);
        }
        match self.commit(table, pages, commit) {
            Err(error) if is_storage_full(&error) => {
                drop(self.fs.remove_file(&temporary(&self.path)));
                (self.log, self.token, self.meta_copy) = (None, 0, None);
                (self.is_obsolete, self.is_suspended) = (true, true);
                Ok(0)
            }
            result => result,
        }
    }

    /// Returns whether commits were made without stored checksums.
    pub(crate) fn resume(&mut self) -> bool {
        std::mem::take(&mut self.is_suspended)
    }

    fn meta_entries(&self) -> impl Iterator<Item = RunChecksum> {
        self.meta_copy.into_iter().flat_map(MetaCopy::entries)
    }

    /// A standalone file continues with the `old` log if a shortage prevents writing a new one.
    fn rewrite(&mut self, table: &Table, pages: u64, old: Option<Log>) -> Result<Log> {
        if self.is_obsolete {
            // The newest meta page does not refer to it, and the new log may need its space.
            drop(self.fs.remove_file(&self.path));
        }
        let stamp = self.stamp;
        let entries = || table.entries(pages).chain(stamp::entries(stamp.as_ref()));
        if self.token == 0 {
            self.token = next_token(0, entries());
        }
        let temporary = temporary(&self.path);
        let failed = |error| Error::io("rewrite", &self.path, error);
        let opened = self.fs.open(&temporary, OpenOptions::create_truncate());
        let written = opened.and_then(|file| {
            let end = append(&*file, 0, self.token, entries().chain(self.meta_entries()))?;
            Ok((file, end))
        });
        let new = match written.map_err(failed) {
            Err(error) if error.is_shortage() && self.copies_meta => {
                drop(self.fs.remove_file(&temporary));
                return old.ok_or(error);
            }
            written => written?,
        };
        self.fs.rename(&temporary, &self.path).map_err(failed)?;
        self.fs.sync_dir(&parent_dir(&self.path)).map_err(failed)?;
        Ok(new)
    }
}

fn read_all(file: &dyn File) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

fn temporary(path: &Path) -> PathBuf {
    path.with_extension("sums.new")
}

/// Depends on the whole history of the table, so that the log of another copy of the database does not match.
fn next_token(previous: u64, entries: impl Iterator<Item = RunChecksum>) -> u64 {
    let words =
        entries.flat_map(|(run, checksum)| [run.start, run.len | (u64::from(checksum) << 32)]);
    let mix = |hash: u64, word: u64| {
        (hash ^ word)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .rotate_left(29)
    };
    words.fold(mix(previous, 1), mix).max(1)
}

/// Writes and syncs `entries` at `offset`, and returns the new end. Only the last record has the `token`.
fn append(
    file: &dyn File,
    mut offset: u64,
    token: u64,
    entries: impl Iterator<Item = RunChecksum>,
) -> io::Result<u64> {
    let mut entries = entries.peekable();
    let mut record = Vec::new();
    loop {
        record.clear();
        record.resize(HEADER_LEN + size_of_val(&token), 0);
        for (run, checksum) in entries.by_ref().take(RECORD_ENTRIES) {
            record.extend_from_slice(&run.start.to_le_bytes());
            record.extend_from_slice(&u32::try_from(run.len).unwrap_or(u32::MAX).to_le_bytes());
            record.extend_from_slice(&checksum.to_le_bytes());
        }
        let is_last = entries.peek().is_none();
        let (header, body) = record.split_at_mut(HEADER_LEN);
        if is_last {
            body[..8].copy_from_slice(&token.to_le_bytes());
        }
        header[..4].copy_from_slice(&u32::try_from(body.len()).unwrap_or(u32::MAX).to_le_bytes());
        header[4..].copy_from_slice(&crc32fast::hash(body).to_le_bytes());
        file.write_all_at(&record, offset)?;
        offset += record.len() as u64;
        if is_last {
            return file.sync_data().map(|()| offset);
        }
    }
}

/// Passes the entries of the first record to `each`. Returns its token and the remaining bytes, or what was found instead
/// of a record.
fn read_record(
    bytes: &[u8],
    mut each: impl FnMut(RunChecksum),
) -> std::result::Result<(u64, &[u8]), &'static str> {
    const TRUNCATED: &str = "a truncated record";
    let (len, rest) = bytes.split_first_chunk().ok_or("the end of the file")?;
    let (crc, rest) = rest.split_first_chunk().ok_or(TRUNCATED)?;
    let len = usize::try_from(u32::from_le_bytes(*len)).unwrap_or(usize::MAX);
    let (body, rest) = rest.split_at_checked(len).ok_or(TRUNCATED)?;
    if crc32fast::hash(body) != u32::from_le_bytes(*crc) {
        return Err("a record with a wrong CRC");
    }
    let (token, entries) = body.split_first_chunk().ok_or(TRUNCATED)?;
    for &[start @ .., l0, l1, l2, l3, c0, c1, c2, c3] in entries.as_chunks::<ENTRY_LEN>().0 {
        let run = Run {
            start: u64::from_le_bytes(start),
            len: u32::from_le_bytes([l0, l1, l2, l3]).into(),
        };
        each((run, u32::from_le_bytes([c0, c1, c2, c3])));
    }
    Ok((u64::from_le_bytes(*token), rest))
}
