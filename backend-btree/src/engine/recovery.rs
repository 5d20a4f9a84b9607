//! Recovers the newest commit when its meta page is corrupt.
//!
//! A corrupt meta page cannot be distinguished from a torn one. Completing the commit is right in both cases, because its
//! pages were durable before the checksum record with the copy of its meta page was written.
use std::path::Path;

use varve_backend::bbolt::{META_LEN, Meta};
use varve_backend::{Error, Result};
use varve_vfs::File;

use super::{BtreeEngine, Writer};
use crate::checksums::file::{ChecksumFile, LogRef};
use crate::metas::check_meta;
use crate::open::Opened;
use crate::options::Checksums;

/// The reference to the checksum log that follows `meta` in its page.
pub(super) fn log_ref(file: &dyn File, meta: &Meta, path: &Path) -> Result<LogRef> {
    let (mut bytes, page) = ([0; LogRef::LEN], meta.slot() * u64::from(meta.page_size));
    let read = file.read_exact_at(&mut bytes, page + META_LEN as u64);
    read.map_err(|error| Error::io("read", path, error))?;
    Ok(LogRef::decode(&bytes))
}

fn read_meta(file: &dyn File, path: &Path, offset: u64) -> Result<Option<Meta>> {
    let mut page = [0; META_LEN];
    let read = file.read_exact_at(&mut page, offset);
    read.map_err(|error| Error::io("read", path, error))?;
    Ok(Meta::decode(&page).ok())
}

/// The meta page that the commit after `meta` overwrites, if it is valid.
pub(super) fn other_meta(file: &dyn File, path: &Path, meta: &Meta) -> Result<Option<Meta>> {
    read_meta(file, path, (1 - meta.slot()) * u64::from(meta.page_size))
}

/// Advances `opened` by one commit if the other meta page is invalid and has a copy. Returns the resulting commit's reference.
/// Writes nothing, because the copy may be from a newer version of the file.
pub(super) fn recover_meta(
    opened: &mut Opened,
    path: &Path,
    checksums: &ChecksumFile,
) -> Result<LogRef> {
    let stored = log_ref(&*opened.file, &opened.meta, path)?;
    if stored.token == 0 || other_meta(&*opened.file, path, &opened.meta)?.is_some() {
        return Ok(stored);
    }
    let Some((meta, token)) = checksums.commit_after(&opened.meta, stored)? else {
        return Ok(stored);
    };
    check_meta(&meta, path, opened.file_len)?;
    opened.meta = meta;
    Ok(LogRef { token, ..stored })
}

/// Replaces an invalid meta page with one for the opened commit. Otherwise, the next commit would overwrite the only valid page,
/// or a crash that tears its record would look like a lost commit.
pub(super) fn repair_meta(file: &dyn File, path: &Path, meta: &Meta, log: LogRef) -> Result<()> {
    for txid in [meta.txid, meta.txid.saturating_sub(1)] {
        let meta = Meta { txid, ..*meta };
        let offset = meta.slot() * u64::from(meta.page_size);
        if log.token != 0 && read_meta(file, path, offset)?.is_none() {
            let page = [&meta.encode(meta.slot())[..], &log.encode()].concat();
            let written = file.write_all_at(&page, offset);
            let synced = written.and_then(|()| file.sync_data());
            synced.map_err(|error| Error::io("repair the meta page of", path, error))?;
        }
    }
    Ok(())
}

impl BtreeEngine {
    /// Makes the opened commit durable, unless that is done. Call this before changing the file, because the last durable
    /// commit may be the previous one.
    pub(super) fn sync_opened(&self, writer: &mut Writer) -> Result<()> {
        if !writer.needs_sync {
            return Ok(());
        }
        let sync = || {
            // A page whose sync has failed must be written again.
            for offset in [0, self.page_size] {
                let mut page = [0; META_LEN + LogRef::LEN];
                self.file.read_exact_at(&mut page, offset)?;
                self.file.write_all_at(&page, offset)?;
            }
            self.file.sync_data()?;
            // The checksum file may have been renamed. The other modes recompute an outdated one.
            if self.checksums == Checksums::Required {
                self.fs.sync_dir(&varve_vfs::parent_dir(&self.path))?;
            }
            Ok(())
        };
        let synced = sync().map_err(|error| Error::io("sync", &self.path, error));
        match &synced {
            Ok(()) => writer.needs_sync = false,
            Err(error) if error.is_shortage() => {}
            Err(error) => writer.failure = Some(error.clone()),
        }
        synced
    }
}
