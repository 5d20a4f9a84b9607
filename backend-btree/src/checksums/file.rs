//! The file `<database>.sums`: a log of the checksums that each commit wrote (`docs/formats/btree.md`).
//!
//! A record is synced before the meta page that names it by its token. The token is in the meta page's padding, which
//! bbolt overwrites with zeros. A file that another program has written to therefore has no token, and gets new checksums.
use std::io;
use std::path::{Path, PathBuf};

use varve_backend::bbolt::Meta;
use varve_backend::{Error, ErrorKind, Result, Stamp};
use varve_vfs::{DynFs, OpenOptions, parent_dir};

use super::checkpoint::{Checkpoint, MIN_TAIL_BYTES};
use super::meta_copy::MetaCopy;
use super::record::{END, ENTRY_LEN, LogFile, REMEDY, Reader, Writer};
use super::replay::replay;
use super::space::{StoredSpace, Summary, freed_entries};
use super::{CHUNK_PAGES, RunChecksum, Table, position, stamp};
use crate::files::Sidecar;
use crate::freelist::Run;
use crate::live::LivePages;
use crate::out::is_storage_full;

/// The log is rewritten once it is this much larger than twice the table.
const SLACK_BYTES: u64 = 64 << 10;
/// The step by which a derived log grows.
const GROWTH_BYTES: usize = 16 << 10;
/// Walking a smaller tree takes less time than the commit that would avoid it.
const MIN_CHECKPOINT_PAGES: u64 = 256;
/// The most commits between two attempts to rewrite a suspended log. Each attempt encodes the whole table.
const MAX_RETRY_COMMITS: u64 = 64;

/// A log and the end of its newest record.
type Log = (LogFile, u64);

/// What a meta page stores about the log, in its padding.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogRef {
    /// 0 if the commit has no checksums.
    pub(crate) token: u64,
    /// The offset of a checkpoint before the commit, or 0. It is only a hint, because a rewrite moves checkpoints.
    pub(crate) checkpoint: u64,
}

impl LogRef {
    pub(crate) const LEN: usize = 16;

    pub(crate) fn encode(self) -> Vec<u8> {
        [self.token, self.checkpoint].map(u64::to_le_bytes).concat()
    }

    pub(crate) fn decode(bytes: &[u8; Self::LEN]) -> Self {
        let word = |at: usize| u64::from_le_bytes(bytes.as_chunks().0[at]);
        Self {
            token: word(0),
            checkpoint: word(1),
        }
    }
}

/// The newest commit, which a checkpoint or a rewrite stores.
#[derive(Clone, Copy)]
pub(crate) struct Previous<'a> {
    pub(crate) table: &'a Table,
    pub(crate) live: &'a LivePages,
    pub(crate) summary: Summary,
}

impl<'a> Previous<'a> {
    fn parts(self) -> (&'a Table, &'a LivePages, u64) {
        (self.table, self.live, self.summary.high_water)
    }
}

/// What the log stores of a commit.
#[derive(Clone, Copy)]
pub(crate) struct Commit<'a> {
    pub(crate) written: &'a [RunChecksum],
    pub(crate) freed: &'a [Run],
    pub(crate) meta: &'a Meta,
    pub(crate) stamp: Option<Stamp>,
    pub(crate) summary: Summary,
}

/// What a failed write has done to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Current,
    /// It lacks commits, and [`ChecksumFile::commit_or_suspend`] only occasionally tries to write.
    Suspended,
    /// It lacks commits.
    Obsolete,
}

#[derive(Debug)]
pub(crate) struct ChecksumFile {
    fs: DynFs,
    path: PathBuf,
    temporary: PathBuf,
    /// `None` if the next commit has to rewrite it.
    log: Option<Log>,
    /// The token of the newest commit; 0 if it has none.
    token: u64,
    /// See [`Checksums::Required`](crate::Checksums::Required).
    is_required: bool,
    /// The newest copy, which a rewrite keeps.
    meta_copy: Option<MetaCopy>,
    /// The stamp of the newest stored commit, which a rewrite keeps too.
    stamp: Option<Stamp>,
    /// `None` if the next commit has to write a complete one.
    checkpoint: Option<Checkpoint>,
    wants_checkpoint: bool,
    /// That of the newest stored commit.
    summary: Option<Summary>,
    space: Option<StoredSpace>,
    status: Status,
    /// The number of commits that the log lacks, and the last reason.
    unstored_commits: u64,
    write_error: Option<Error>,
}

impl ChecksumFile {
    pub(crate) fn new(fs: DynFs, database: &Path, is_required: bool) -> Self {
        Self {
            fs,
            path: Sidecar::Checksums.of(database),
            temporary: Sidecar::NewChecksums.of(database),
            log: None,
            token: 0,
            is_required,
            meta_copy: None,
            stamp: None,
            checkpoint: None,
            wants_checkpoint: false,
            summary: None,
            space: None,
            status: Status::Current,
            unstored_commits: 0,
            write_error: None,
        }
    }

    pub(crate) fn new_table(&self) -> Table {
        Table::new(self.is_required)
    }

    fn open(&self, path: &Path, options: OpenOptions) -> Result<LogFile> {
        let file = self.fs.open(path, options);
        Ok(LogFile {
            file: file.map_err(|error| Error::io("open", path, error))?.into(),
            path: self.path.as_path().into(),
        })
    }

    /// The table of the commit with a nonzero token. Fails if the file does not have it intact, but the chunks of a
    /// standalone file's checkpoint are verified only when they are read.
    pub(crate) fn load(&mut self, commit: LogRef, pages: u64, read_only: bool) -> Result<Table> {
        // If this fails, a rewritten log must still match the meta page, in case its next commit is interrupted.
        self.token = commit.token;
        let options = if read_only {
            OpenOptions::read_only()
        } else {
            OpenOptions::read_write()
        };
        let log = self.open(&self.path, options)?;
        let from = |offset| replay(&log, offset, (commit.token, pages), self.is_required);
        let checkpoint = Some(commit.checkpoint).filter(|at| *at > 0 && self.is_required);
        let replayed = match checkpoint.map(from) {
            Some(Ok(replayed)) => replayed,
            _ => from(0)?,
        };
        (self.stamp, self.checkpoint) = (replayed.stamp, replayed.checkpoint);
        (self.log, self.space) = (Some((log, replayed.end)), replayed.space);
        self.meta_copy = replayed.meta_copy;
        Ok(replayed.table)
    }

    /// The live pages of the loaded commit, if the log has them and `meta` is that commit's.
    pub(crate) fn take_space(&mut self, meta: &Meta) -> Option<StoredSpace> {
        let space = self.space.take().filter(|space| space.describes(meta));
        self.summary = space.as_ref().map(|space| space.summary);
        if space.is_none() {
            self.distrust_checkpoint();
        }
        space
    }

    /// Makes the next commit write a complete checkpoint, because the live pages did not come from the last one.
    pub(crate) fn distrust_checkpoint(&mut self) {
        self.checkpoint = None;
    }

    /// The stamp of the commit that was loaded or stored last.
    pub(crate) fn stamp(&self) -> Option<Stamp> {
        self.stamp
    }

    /// Writes a new log for a copy of a commit, and returns the token for the copy's meta pages.
    pub(crate) fn create(mut self, table: &Table, pages: u64, stamp: Stamp) -> Result<u64> {
        self.stamp = Some(stamp);
        self.rewrite((table, pages), None, None)?;
        Ok(self.token)
    }

    /// Reads all of the file, up to the newest commit.
    pub(crate) fn verify(&self, pages: u64) -> Result<()> {
        if self.is_stored() {
            let log = self.open(&self.path, OpenOptions::read_only())?;
            match replay(&log, 0, (self.token, pages), false) {
                // The next opening may skip that record, and would then not name the remedy.
                Err(error) if error.is_corruption() => {
                    let what = format!("{error}; {REMEDY}");
                    return Err(ErrorKind::Content { what }.into());
                }
                replayed => drop(replayed?),
            }
        }
        Ok(())
    }

    /// Whether the file has the checksums of the newest commit.
    pub(crate) fn is_stored(&self) -> bool {
        self.log.is_some()
    }

    /// Removes the records of an interrupted commit, because its pages are about to be reused.
    pub(crate) fn drop_interrupted_commit(&self) -> Result<()> {
        let truncate = |(LogFile { file, .. }, end): &Log| {
            if file.len()? > *end {
                file.set_len(*end)?;
                file.sync_all()?;
            }
            Ok(())
        };
        let truncated = self.log.as_ref().map_or(Ok(()), truncate);
        truncated.map_err(|error| Error::io("truncate", &self.path, error))
    }

    /// The meta page and token of the commit after `previous`. Returns `None` only if there is no log, or if it is intact from
    /// `previous` to its end and has no copy.
    pub(crate) fn commit_after(&self, previous: &Meta, at: LogRef) -> Result<Option<(Meta, u64)>> {
        let exists = self.fs.exists(&self.path);
        if !exists.map_err(|error: io::Error| Error::io("stat", &self.path, error))? {
            return Ok(None);
        }
        let log = self.open(&self.path, OpenOptions::read_only())?;
        // `load` succeeds despite corruption before the checkpoint, so that must not end this search either.
        let checkpoint = Some(at.checkpoint).filter(|offset| *offset > 0);
        for offset in checkpoint.into_iter().chain([0]) {
            let (mut reader, mut copy) = (Reader::at(&log, offset)?, MetaCopy::default());
            let mut has_previous = false;
            loop {
                let record = match reader.next()? {
                    Ok(record) => record,
                    Err(END) if has_previous => return Ok(None),
                    Err(_) => break,
                };
                has_previous |= record.token == at.token;
                record.entries().for_each(|entry| copy.read(entry));
                if record.token != 0
                    && let Some(meta) = copy.after(previous, at.token)
                {
                    return Ok(Some((meta, record.token)));
                }
            }
        }
        let what = format!(
            "{}: this file and one of the database's meta pages are corrupt, so the newest commit may be lost; to open \
             the last readable commit without verifying it, delete that file",
            self.path.display()
        );
        Err(ErrorKind::Content { what }.into())
    }

    /// Call this before closing. Returns whether one more commit would spare the next opening much work, or store what
    /// `summary` has learned from repacking and merging.
    pub(crate) fn prepare_last_commit(&mut self, summary: Summary) -> bool {
        let Some((_, end)) = self.log.as_ref().filter(|_| self.is_required) else {
            return false;
        };
        self.wants_checkpoint = match &self.checkpoint {
            Some(checkpoint) => end - checkpoint.end > MIN_TAIL_BYTES,
            None => summary.high_water >= MIN_CHECKPOINT_PAGES,
        };
        let learned = |of: Summary| (of.needs_merging, of.slack.removable(of.live_pages));
        let is_stale = |stored| learned(stored) != learned(summary);
        self.wants_checkpoint || self.summary.is_some_and(is_stale)
    }

    /// Durably adds a commit.
    fn commit(&mut self, previous: Previous<'_>, commit: Commit<'_>) -> Result<LogRef> {
        let pages = previous.summary.high_water;
        let limit = 2 * pages * ENTRY_LEN as u64 + SLACK_BYTES;
        let (log, end) = match self.log.take() {
            Some((log, end)) if end <= limit => (log, end),
            old => {
                previous.table.read_all(pages)?;
                self.rewrite((previous.table, pages), Some(previous), old)?
            }
        };
        let is_due = |old: &Checkpoint| {
            (self.wants_checkpoint && old.end + MIN_TAIL_BYTES < end) || old.is_outdated(end, pages)
        };
        // A derived log is always read from its start, so it needs only one checkpoint, for the live pages.
        let mut with_checkpoint =
            (self.checkpoint.as_ref()).is_none_or(|old| self.is_required && is_due(old));
        loop {
            let checkpoint = with_checkpoint.then_some(previous);
            let error = match self.append(Writer::at(&log, end), checkpoint, commit) {
                Ok(end) => {
                    self.extend(&log, end);
                    self.log = Some((log, end));
                    return Ok(LogRef {
                        token: self.token,
                        checkpoint: self.checkpoint.as_ref().map_or(0, |newest| newest.offset),
                    });
                }
                Err(error) => error,
            };
            if !error.is_shortage() || log.file.set_len(end).is_err() {
                return Err(error);
            }
            // The commit alone may fit.
            if !std::mem::take(&mut with_checkpoint) {
                // A retry then needs no space for a rewrite.
                self.log = Some((log, end));
                return Err(error);
            }
        }
    }

    /// Writes zeros ahead of a derived log, because a sync that changes the length also commits the file system's journal.
    /// A required log must end with its last record, which proves that no commit is lost.
    fn extend(&self, LogFile { file, .. }: &LogFile, end: u64) {
        if !self.is_required && end > GROWTH_BYTES as u64 && file.len().is_ok_and(|len| len <= end)
        {
            // The next commit reports a lasting error.
            drop(file.write_all_at(&[0; GROWTH_BYTES], end));
        }
    }

    /// Returns the new end of the log. Changes nothing in memory unless it succeeds.
    fn append(
        &mut self,
        mut writer: Writer<'_>,
        checkpoint: Option<Previous<'_>>,
        commit: Commit<'_>,
    ) -> Result<u64> {
        let old = self.checkpoint.as_ref();
        let write = |previous: Previous<'_>| Checkpoint::write(&mut writer, old, previous.parts());
        let checkpoint = checkpoint.map(write).transpose()?;

        let stamped = stamp::entries(commit.stamp.as_ref());
        let entries = commit.written.iter().copied().chain(stamped);
        let entries = entries.chain(freed_entries(commit.freed));
        let entries = entries.chain(commit.summary.entries());
        let token = next_token(self.token, entries.clone());
        let copy = self
            .is_required
            .then(|| MetaCopy::new(self.token, commit.meta));
        let copied = copy.into_iter().flat_map(MetaCopy::entries);
        let end = writer.commit(token, entries.chain(copied))?;

        (self.token, self.meta_copy, self.stamp) = (token, copy, commit.stamp);
        (self.summary, self.status, self.wants_checkpoint) =
            (Some(commit.summary), Status::Current, false);
        (self.unstored_commits, self.write_error) = (0, None);
        self.checkpoint = checkpoint.or(self.checkpoint.take());
        if let Some(checkpoint) = &mut self.checkpoint {
            for entry in commit.written {
                checkpoint.add(*entry);
            }
        }
        Ok(end)
    }

    /// Like [`Self::commit`], but returns the token 0 if the log cannot be written, so that no meta page refers to stale
    /// checksums. The table in memory stays valid, and the next stored commit writes all of it.
    ///
    /// A standalone file's log also protects its meta page, so only a reclaim on a full disk goes without it.
    pub(crate) fn commit_or_suspend(
        &mut self,
        previous: Previous<'_>,
        commit: Commit<'_>,
        is_reclaim: bool,
    ) -> Result<LogRef> {
        let is_retry_due = self.is_required
            || self.unstored_commits.is_power_of_two()
            || self.unstored_commits.is_multiple_of(MAX_RETRY_COMMITS);
        // A reclaim calls `resume` once it has freed space.
        if self.status != Status::Suspended || (is_retry_due && !is_reclaim) {
            match self.commit(previous, commit) {
                Err(error) if !self.is_required || (is_reclaim && is_storage_full(&error)) => {
                    drop(self.fs.remove_file(&self.temporary));
                    self.write_error = Some(error);
                }
                result => return result,
            }
        }
        // Every unstored commit invalidates the log, even one that a failed commit has rewritten since the suspension.
        (self.log, self.token, self.meta_copy) = (None, 0, None);
        (self.checkpoint, self.status) = (None, Status::Suspended);
        self.unstored_commits += 1;
        Ok(LogRef::default())
    }

    /// Why the log lacks the newest commit.
    pub(crate) fn write_error(&self) -> Option<Error> {
        self.write_error.clone()
    }

    /// Returns whether commits were made without stored checksums.
    pub(crate) fn resume(&mut self) -> bool {
        let was_suspended = self.status == Status::Suspended;
        if was_suspended {
            self.status = Status::Obsolete;
        }
        was_suspended
    }

    /// Writes a new log with one commit. With `space`, that has a checkpoint. The `old` log continues if a shortage
    /// prevents writing the new one.
    fn rewrite(
        &mut self,
        (table, pages): (&Table, u64),
        space: Option<Previous<'_>>,
        old: Option<Log>,
    ) -> Result<Log> {
        if self.status != Status::Current {
            // The newest meta page does not refer to it, and the new log may need its space.
            drop(self.fs.remove_file(&self.path));
        }
        let chunks = 0..position(pages.next_multiple_of(CHUNK_PAGES)).0;
        let stamp = self.stamp;
        if self.token == 0 {
            let add = |token, index| {
                table
                    .entries(index, pages)
                    .map(|all| next_token(token, all))
            };
            let token = chunks.clone().try_fold(0, add)?;
            self.token = next_token(token, stamp::entries(stamp.as_ref()));
        }
        let opened = self.open(&self.temporary, OpenOptions::create_truncate());
        let written = opened.and_then(|log| {
            let mut writer = Writer::at(&log, 0);
            for index in chunks {
                writer.record(table.entries(index, pages)?)?;
            }
            let write = |of: Previous<'_>| Checkpoint::write(&mut writer, None, of.parts());
            let checkpoint = space.map(write).transpose()?;
            let summary = space.into_iter().flat_map(|of| of.summary.entries());
            let copy = self.meta_copy.into_iter().flat_map(MetaCopy::entries);
            let entries = stamp::entries(stamp.as_ref()).chain(summary).chain(copy);
            let end = writer.commit(self.token, entries)?;
            Ok(((log, end), checkpoint))
        });
        let (new, checkpoint) = match written {
            Err(error) if error.is_shortage() => {
                drop(self.fs.remove_file(&self.temporary));
                return old.ok_or(error);
            }
            written => written?,
        };
        // Windows cannot replace an open file.
        drop(old);
        let failed = |error| Error::io("rewrite", &self.path, error);
        self.fs
            .rename(&self.temporary, &self.path)
            .map_err(failed)?;
        self.fs.sync_dir(&parent_dir(&self.path)).map_err(failed)?;
        self.checkpoint = checkpoint;
        Ok(new)
    }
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
