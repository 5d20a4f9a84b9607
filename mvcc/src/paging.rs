//! Keeps the writer's index usable: within its budget, and rebuilt from the rows if its file is unreadable.
//!
//! Only a `Db` pages. Readers that meet an unreadable node use an index of their own (`ReadView::with_index`).

use bytes::Bytes;

use crate::core::{Core, Writer};
use crate::error::{Error, Result};
use crate::rebuild::{decode_row, rebuild};
use crate::revision::RowKey;

impl Core {
    /// Rebuilds or trims the index if it needs that. Call it between transactions.
    #[inline]
    pub(crate) fn tend_index(&self, writer: &mut Writer) {
        // The backend keeps a lasting failure. After any other one, the next call tries again.
        if writer.index.is_broken() && self.repair_index(writer, &[]).is_ok() {
            self.publish(writer, 0);
        }
        if writer.index.needs_trim() {
            self.publish_ahead(writer);
            writer.index.trim();
            self.publish(writer, 0);
        }
        if writer.index.pager().take_flush_request() {
            self.checkpoints.request();
        }
    }

    /// Replaces the index by one from the backend's rows, and from `pending`, those of the open transaction.
    ///
    /// Repeating this ends with an index in memory, which cannot fail.
    #[cold]
    pub(crate) fn repair_index(
        &self,
        writer: &mut Writer,
        pending: &[(Bytes, Bytes)],
    ) -> Result<()> {
        if let Some(failure) = self.backend.failure() {
            return Err(failure.into());
        }
        let decode =
            |(key, value): &'_ (Bytes, Bytes)| RowKey::decode(key).map(|row| (row, value.clone()));
        let pending: Vec<_> = pending.iter().map(decode).collect::<Result<_>>()?;
        let rows = pending.iter().map(|(row, value)| decode_row(*row, value));
        let rows: Vec<_> = rows.collect::<Result<_>>()?;
        let (view, mut pager) = (self.backend.view(), writer.index.pager().successor());
        loop {
            let rebuilt = rebuild(&view, &pager, writer.revision, None);
            let mut index = Error::heard(&view, rebuilt)?.index;
            if index.restore(&rows).is_ok() {
                writer.index = index;
                self.checkpoints.request();
                return Ok(());
            }
            pager = pager.successor();
        }
    }
}
