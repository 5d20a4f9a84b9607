//! Putting a commit on disk.
use varve_backend::Result;
use varve_backend::bbolt::{META_LEN, Meta};

use super::BtreeEngine;
use crate::checksums::RunChecksum;
use crate::checksums::file::ChecksumFile;
use crate::out::Target;
use crate::page::Pages;
use crate::readers::State;

impl BtreeEngine {
    /// Where pages are written to.
    pub(super) fn target(&self) -> Target<'_> {
        Target {
            file: &self.file,
            path: &self.path,
            file_len: &self.file_len,
            page_size: self.page_size,
            grow_bytes: self.options.grow_bytes,
            sync_ahead_bytes: self.options.sync_ahead_bytes,
        }
    }

    /// Writes the meta that names pages which are durable. On error the state of the file is unknown.
    /// The checksums of the `written` runs become durable first.
    pub(super) fn finish(
        &self,
        state: &State,
        meta: &Meta,
        checksums: Option<&mut ChecksumFile>,
        written: &[RunChecksum],
    ) -> Result<Pages> {
        let target = self.target();
        let slot = meta.slot();
        let mut page = vec![0; state.pages.page_size];
        let image = meta.encode(slot);
        page[..image.len()].copy_from_slice(&image);
        if let Some((file, table)) = checksums.zip(state.pages.checksums.as_ref()) {
            let token = file.commit(table, state.meta.high_water, written, meta)?;
            page[META_LEN..META_LEN + 8].copy_from_slice(&token.to_le_bytes());
        }
        target.write("write the meta page of", &page, slot * self.page_size)?;
        target.sync("sync the meta page of")?;
        let mut pages = self.pages_for(&state.pages, meta.high_water)?;
        if let Some(table) = &mut pages.checksums {
            *table = table.with_room_for(meta.high_water);
            for entry in written {
                table.set(*entry);
            }
        }
        Ok(pages)
    }
}
