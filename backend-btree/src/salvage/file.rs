//! Finds the page size and the meta pages of a file that may be corrupt, and reads raw bytes from it.
use std::ops::Range;
use std::path::{Path, PathBuf};

use varve_backend::bbolt::{BRANCH, HEADER_LEN, LEAF, META_LEN, Meta, PageHeader};
use varve_backend::{Error, Result, Stamp};
use varve_vfs::{DynFs, File, OpenOptions};

use crate::checksums::Table;
use crate::checksums::file::{ChecksumFile, LogRef};
use crate::page::corrupt;

const PAGE_SIZES: [u64; 8] = [512, 1024, 2048, 4096, 8192, 16384, 32768, 65536];
/// Pages sampled for each page size when no meta page is valid.
const PROBED_PAGES: u64 = 4096;
/// A corrupt overflow count can span the whole file, so nodes are hashed in pieces.
const HASHED_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub(super) struct PageFile {
    file: Box<dyn File>,
    path: PathBuf,
    len: u64,
    pub(super) page_size: u64,
    /// Newest first.
    pub(super) metas: Vec<Meta>,
    pub(super) errors: Vec<Error>,
    /// With the stamp that is stored beside them.
    pub(super) checksums: Option<Result<(Table, Option<Stamp>)>>,
}

impl PageFile {
    pub(super) fn open(fs: &DynFs, path: &Path) -> Result<Self> {
        let file = fs.open(path, OpenOptions::read_only());
        let file = file.map_err(|e| Error::io("open", path, e))?;
        let mut this = Self {
            len: file.len().map_err(|e| Error::io("stat", path, e))?,
            file,
            path: path.to_owned(),
            page_size: 0,
            metas: Vec::new(),
            errors: Vec::new(),
            checksums: None,
        };
        let page_size = this.recorded_page_size().or_else(|| this.probe_page_size());
        this.page_size = page_size
            .ok_or_else(|| this.corrupt(0, "file", "a bbolt database", "no valid page"))?;
        for offset in [0, this.page_size] {
            match this.meta(offset) {
                Ok(meta) => this.metas.push(meta),
                Err(error) => this.errors.push(error),
            }
        }
        this.metas.sort_by_key(|meta| std::cmp::Reverse(meta.txid));
        let needed = this.metas.first().map(|meta| this.offset(meta.high_water));
        if let Some(needed) = needed.filter(|needed| *needed > this.len) {
            this.errors.push(this.truncated(this.len, needed));
        }
        Ok(this)
    }

    /// Loads the checksums of the newest commit, if it was written with checksums.
    pub(super) fn load_checksums(&self, fs: &DynFs) -> Option<Result<(Table, Option<Stamp>)>> {
        let meta = self.metas.first()?;
        let token = self.read(self.offset(meta.slot()) + META_LEN as u64, 8);
        let token = u64::from_le_bytes(token.ok()?.try_into().ok()?);
        let mut log = ChecksumFile::new(fs.clone(), &self.path, false);
        let commit = LogRef {
            token,
            checkpoint: 0,
        };
        (token != 0).then(|| Ok((log.load(commit, self.ids().end, true)?, log.stamp())))
    }

    /// Whether a commit wrote a node at `id`, and stored its checksum.
    pub(super) fn has_checksum(&self, id: u64) -> bool {
        matches!(&self.checksums, Some(Ok((table, _))) if table.starts_run(id))
    }

    /// Compares the node at `id` with its checksum, if there are checksums.
    pub(super) fn verify(&self, id: u64, overflow: u32) -> Result<()> {
        let Some(Ok((table, _))) = &self.checksums else {
            return Ok(());
        };
        let (mut hasher, mut at) = (crc32fast::Hasher::new(), self.offset(id));
        let end = self.offset(id + u64::from(overflow) + 1).min(self.len);
        while at < end {
            hasher.update(&self.read(at, HASHED_BYTES.min(end - at))?);
            at += HASHED_BYTES;
        }
        let (expected, found) = (table.get(id)?, hasher.finalize().max(1));
        if expected == found {
            return Ok(());
        }
        let [expected, found] = [expected, found].map(|sum| format!("{sum:#010x}"));
        Err(self.corrupt(self.offset(id), "page checksum", expected, &found))
    }

    fn meta(&self, offset: u64) -> Result<Meta> {
        Meta::decode(&self.read(offset, META_LEN as u64)?).map_err(|fault| {
            let expected = format!("{} {}", fault.what, fault.expected);
            self.corrupt(offset, "meta page", expected, &fault.found)
        })
    }

    fn recorded_page_size(&self) -> Option<u64> {
        let records = |offset, size| {
            self.meta(offset)
                .is_ok_and(|m| u64::from(m.page_size) == size)
        };
        let first = PAGE_SIZES.into_iter().find(|size| records(0, *size));
        first.or_else(|| PAGE_SIZES.into_iter().find(|size| records(*size, *size)))
    }

    /// The page size at which the most pages store their own ID.
    fn probe_page_size(&self) -> Option<u64> {
        let matches = |size: u64| {
            let pages = self.len / size;
            let step = usize::try_from(pages / PROBED_PAGES + 1).unwrap_or(usize::MAX);
            let is_node = |id: &u64| {
                let bytes = self.read(id * size, HEADER_LEN as u64).unwrap_or_default();
                PageHeader::decode(&bytes)
                    .is_some_and(|header| header.id == *id && matches!(header.flags, LEAF | BRANCH))
            };
            (2..pages).step_by(step).filter(is_node).count()
        };
        let best = PAGE_SIZES
            .into_iter()
            .map(|size| (matches(size), size))
            .max();
        best.filter(|(count, _)| *count > 0).map(|(_, size)| size)
    }

    /// The IDs of all pages after the meta pages, including a truncated last page.
    pub(super) fn ids(&self) -> Range<u64> {
        2..self.len.div_ceil(self.page_size)
    }

    pub(super) fn offset(&self, id: u64) -> u64 {
        id.saturating_mul(self.page_size)
    }

    /// Reads up to `len` bytes; fewer at the end of the file.
    pub(super) fn read(&self, offset: u64, len: u64) -> Result<Vec<u8>> {
        if offset >= self.len {
            return Err(self.truncated(offset, offset.saturating_add(len)));
        }
        let len = usize::try_from(len.min(self.len - offset)).map_err(std::io::Error::other);
        let read = len.and_then(|len| {
            let mut bytes = vec![0; len];
            self.file.read_exact_at(&mut bytes, offset).map(|()| bytes)
        });
        read.map_err(|e| self.corrupt(offset, "page", "readable data", &e.to_string()))
    }

    fn truncated(&self, offset: u64, needed: u64) -> Error {
        let expected = format!("at least {needed} bytes");
        self.corrupt(
            offset,
            "file length",
            expected,
            &format!("{} bytes", self.len),
        )
    }

    pub(super) fn corrupt(
        &self,
        offset: u64,
        what: &'static str,
        expected: impl Into<String>,
        found: &str,
    ) -> Error {
        corrupt(&self.path, offset, what, expected, found)
    }
}
