//! The file `<database>.sums`: a log with one record of checksums per commit (`docs/formats/btree.md`).
//!
//! A record is synced before the meta page that names it by its token. The token is in the meta page's padding, which
//! bbolt overwrites with zeros. A file that another program has written to therefore has no token, and gets new checksums.
use std::path::{Path, PathBuf};

use varve_backend::{Error, Result};
use varve_vfs::{DynFs, File, OpenOptions, parent_dir};

use super::{RunChecksum, Table};
use crate::freelist::Run;

/// Length and CRC-32 of the body.
const HEADER_LEN: usize = 8;
const ENTRY_LEN: usize = 16;
/// The log is rewritten once it is this much larger than twice the table.
const SLACK_BYTES: u64 = 64 << 10;

#[derive(Debug)]
pub(crate) struct ChecksumFile {
    fs: DynFs,
    path: PathBuf,
    /// The open log and the end of its newest record; `None` if the next commit has to rewrite it.
    log: Option<(Box<dyn File>, u64)>,
    /// The token of the newest commit; 0 if it has none.
    token: u64,
}

impl ChecksumFile {
    pub(crate) fn new(fs: DynFs, path: PathBuf) -> Self {
        Self {
            fs,
            path,
            log: None,
            token: 0,
        }
    }

    /// The table of the commit with `token`, or `None` if the file does not have it intact.
    pub(crate) fn load(&mut self, token: u64, pages: u64, read_only: bool) -> Option<Table> {
        if token == 0 {
            return None;
        }
        let options = if read_only {
            OpenOptions::read_only()
        } else {
            OpenOptions::read_write()
        };
        let file = self.fs.open(&self.path, options).ok()?;
        let mut bytes = vec![0; usize::try_from(file.len().ok()?).ok()?];
        file.read_exact_at(&mut bytes, 0).ok()?;
        let (table, end) = replay(&bytes, token, pages)?;
        self.log = Some((file, end as u64));
        self.token = token;
        Some(table)
    }

    /// Durably adds a commit and returns its token. `table` and `pages` describe the previous commit.
    pub(crate) fn commit(
        &mut self,
        table: &Table,
        pages: u64,
        written: &[RunChecksum],
    ) -> Result<u64> {
        let limit = 2 * pages * ENTRY_LEN as u64 + SLACK_BYTES;
        let (file, end) = match self.log.take() {
            Some((file, end)) if end <= limit => (file, end),
            _ => self
                .rewrite(table, pages)
                .map_err(|error| Error::io("rewrite", &self.path, error))?,
        };
        let entries = encode(written.iter().copied());
        let token = next_token(self.token, &entries);
        let record = record(token, &entries);
        file.write_all_at(&record, end)
            .and_then(|()| file.sync_data())
            .map_err(|error| Error::io("write", &self.path, error))?;
        self.log = Some((file, end + record.len() as u64));
        self.token = token;
        Ok(token)
    }

    fn rewrite(&mut self, table: &Table, pages: u64) -> std::io::Result<(Box<dyn File>, u64)> {
        let entries = encode(table.entries(pages));
        if self.token == 0 {
            self.token = next_token(0, &entries);
        }
        let record = record(self.token, &entries);
        let temporary = temporary(&self.path);
        let file = self.fs.open(&temporary, OpenOptions::create_truncate())?;
        file.write_all_at(&record, 0)?;
        file.sync_data()?;
        self.fs.rename(&temporary, &self.path)?;
        self.fs.sync_dir(&parent_dir(&self.path))?;
        Ok((file, record.len() as u64))
    }
}

fn temporary(path: &Path) -> PathBuf {
    path.with_extension("sums.new")
}

/// Depends on the whole history of the table, so that the log of another copy of the database does not match.
fn next_token(previous: u64, entries: &[u8]) -> u64 {
    let words = entries
        .as_chunks::<8>()
        .0
        .iter()
        .map(|word| u64::from_le_bytes(*word));
    let mix = |hash: u64, word: u64| {
        (hash ^ word)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .rotate_left(29)
    };
    words.fold(mix(previous, 1), mix).max(1)
}

fn encode(entries: impl Iterator<Item = RunChecksum>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (run, checksum) in entries {
        bytes.extend_from_slice(&run.start.to_le_bytes());
        bytes.extend_from_slice(&u32::try_from(run.len).unwrap_or(u32::MAX).to_le_bytes());
        bytes.extend_from_slice(&checksum.to_le_bytes());
    }
    bytes
}

fn record(token: u64, entries: &[u8]) -> Vec<u8> {
    let mut record = [&[0; HEADER_LEN][..], &token.to_le_bytes(), entries].concat();
    let (header, body) = record.split_at_mut(HEADER_LEN);
    header[..4].copy_from_slice(&u32::try_from(body.len()).unwrap_or(u32::MAX).to_le_bytes());
    header[4..].copy_from_slice(&crc32fast::hash(body).to_le_bytes());
    record
}

/// Applies records up to the one with `token`. Returns the table and the offset after that record.
fn replay(bytes: &[u8], token: u64, pages: u64) -> Option<(Table, usize)> {
    let table = Table::new(pages);
    let mut rest = bytes;
    loop {
        let (len, after_len) = rest.split_first_chunk()?;
        let (crc, after_header) = after_len.split_first_chunk()?;
        let (body, next) =
            after_header.split_at_checked(usize::try_from(u32::from_le_bytes(*len)).ok()?)?;
        if crc32fast::hash(body) != u32::from_le_bytes(*crc) {
            return None;
        }
        let (record_token, entries) = body.split_first_chunk()?;
        for entry in entries.as_chunks::<ENTRY_LEN>().0 {
            let (start, tail) = entry.split_first_chunk()?;
            let (len, checksum) = tail.split_first_chunk()?;
            let run = Run {
                start: u64::from_le_bytes(*start),
                len: u32::from_le_bytes(*len).into(),
            };
            table.set((run, u32::from_le_bytes(checksum.try_into().ok()?)));
        }
        rest = next;
        if u64::from_le_bytes(*record_token) == token {
            return Some((table, bytes.len() - rest.len()));
        }
    }
}
