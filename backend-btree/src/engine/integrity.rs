//! Opening a file with checksums, and scrubbing it.
use std::sync::Arc;

use varve_backend::bbolt::{Meta, PageHeader};
use varve_backend::{Error, Result, ScrubPosition};
use varve_vfs::read_uncached;

use super::space::{self, Space};
use super::{BtreeEngine, Writer, sidecar};
use crate::checksums::file::{ChecksumFile, LogRef};
use crate::checksums::prefix;
use crate::options::{BtreeOptions, Checksums};
use crate::page::{Pages, corrupt};

impl BtreeEngine {
    /// Why opening could not use `<path>.sums`, although the database was
    /// last written with checksums. Pages that were corrupt by then cannot be detected.
    pub fn checksum_file_error(&self) -> Option<&Error> {
        self.checksum_file_error.as_ref()
    }

    /// Tries to store the checksums if the newest commit could not, without waiting for another commit.
    pub(super) fn resume_checksums(&self, writer: &mut Writer) -> Result<()> {
        // A replaced file must not touch the checksums of its successor.
        if writer.failure.is_none()
            && writer.checksums.as_mut().is_some_and(ChecksumFile::resume)
            && sidecar::has_its_name(self).unwrap_or(false)
        {
            self.commit_meta(writer)?;
        }
        Ok(())
    }

    pub(super) fn scrub_from(
        &self,
        from: ScrubPosition,
        max_bytes: u64,
    ) -> Result<Option<ScrubPosition>> {
        if from.offset == 0 && self.checksums == Checksums::Derived {
            self.resume_checksums(&mut self.writer.lock())?;
        }
        // A slow read must not keep pages from being reused. A mismatch may then be a reused page, and counts only if a
        // second read under a snapshot confirms it.
        match self.scrub_step(from, max_bytes, false) {
            Err(error) if error.is_corruption() => self.scrub_step(from, max_bytes, true),
            result => result,
        }
    }

    fn scrub_step(
        &self,
        from: ScrubPosition,
        max_bytes: u64,
        keeps_snapshot: bool,
    ) -> Result<Option<ScrubPosition>> {
        let first = (from.offset / self.page_size).max(2);
        // The lock makes the freelist match the snapshot.
        let mut writer = self.writer.lock();
        let snapshot = self.btree_snapshot();
        let state = Arc::clone(&snapshot.state);
        let (pages, _snapshot) = (&state.pages, keeps_snapshot.then_some(snapshot));
        let limit = from
            .end
            .map_or(u64::MAX, |(_, end)| end / self.page_size)
            .min(pages.high_water);
        let Some(table) = pages
            .checksums
            .as_ref()
            .filter(|_| first < limit && !self.options.read_only)
        else {
            return Ok(None);
        };
        // A standalone file has no other copy to be compared with once its checksums are lost.
        if from.offset == 0
            && self.checksums == Checksums::Required
            && let Some(checksums) = &writer.checksums
        {
            checksums.verify(pages.high_water)?;
        }
        let end = first
            .saturating_add((max_bytes / self.page_size).max(1))
            .min(limit);
        self.read_space(&mut writer)?;
        table.read(first..end)?;
        let pending: Vec<_> = writer
            .free
            .pending_runs()
            .filter(|run| run.start < end && run.end() > first)
            .collect();
        let is_free = |page| {
            writer.free.run_at(page).is_some()
                || pending
                    .iter()
                    .any(|run| (run.start..run.end()).contains(&page))
        };
        let runs: Vec<u64> = (first..end)
            .filter(|page| table.starts_run(*page) && !is_free(*page))
            .collect();
        drop(writer);

        if let (Some(&start), Some(&last)) = (runs.first(), runs.last()) {
            let chunk = self.read_pages(start, last + 1 - start)?;
            for &page in &runs {
                let bytes = &chunk[usize::try_from(page - start).unwrap_or(0) * pages.page_size..];
                let overflow =
                    PageHeader::decode(bytes).map_or(0, |header| u64::from(header.overflow));
                // A corrupt header must not cause a huge read.
                let len = 1
                    + (page + 1..=page + overflow)
                        .take_while(|next| *next < pages.high_water && !table.starts_run(*next))
                        .count();
                match bytes.get(..len * pages.page_size) {
                    Some(run) => pages.verify(page, run)?,
                    None => pages.verify(page, &self.read_pages(page, len as u64)?)?,
                }
            }
        }
        Ok(Some(
            ScrubPosition::new(0, end * self.page_size).until((0, limit * self.page_size)),
        ))
    }

    fn read_pages(&self, first: u64, count: u64) -> Result<Vec<u8>> {
        let offset = first * self.page_size;
        let mut bytes = vec![0; usize::try_from(count * self.page_size).unwrap_or(usize::MAX)];
        read_uncached(&*self.file, &mut bytes, offset).map_err(|error| match error.kind() {
            std::io::ErrorKind::UnexpectedEof => {
                corrupt(&self.path, offset, "pages", "data", "the end of the file")
            }
            _ => Error::io("read", &*self.path, error),
        })?;
        Ok(bytes)
    }
}

/// Gives `pages` their stored checksums, or computes new ones. Returns why stored checksums were unusable, and the free
/// space if it had to walk the tree, which saves a second pass over the file.
pub(super) fn attach_checksums(
    checksums: &mut ChecksumFile,
    commit: LogRef,
    meta: &Meta,
    pages: &mut Pages,
    options: &BtreeOptions,
) -> Result<(Option<Error>, Option<Space>)> {
    let (table, error) = match commit.token {
        0 => (None, None),
        _ => match checksums.load(commit, meta.high_water, options.read_only) {
            Ok(table) => (Some(table), None),
            Err(error) => (None, Some(error)),
        },
    };
    if table.is_some() || options.read_only {
        pages.checksums = table;
        return Ok((error, None));
    }
    let (table, mut entries) = (checksums.new_table(), Vec::new());
    let space = space::walk_with(pages, meta, options.freelist_type, |run, node| {
        prefix::push_run(run.start, node.page(), pages.page_size, &mut entries);
        entries
            .drain(..)
            .for_each(|entry| table.set(entry, pages.high_water));
    })?;
    pages.checksums = Some(table);
    Ok((error, Some(space)))
}
