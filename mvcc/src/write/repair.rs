//! Continues a transaction after it has met an unreadable node of the index.

use varve_backend::{ErrorKind, KeyRange};

use super::WriteTxn;
use crate::error::Result;
use crate::index::Loaded;
use crate::rebuild::rows_between;
use crate::schema::KEY;

impl WriteTxn<'_> {
    /// Runs `change`, and again after each rebuild of the index. What it has changed before an error must have its rows.
    #[inline]
    pub(super) fn with_index<T>(
        &mut self,
        mut change: impl FnMut(&mut Self) -> Loaded<T>,
    ) -> Result<T> {
        loop {
            match change(self) {
                Ok(changed) => return Ok(changed),
                Err(_) => self.repair()?,
            }
        }
    }

    /// A transaction cannot roll back, so a failure here fails the store, which then commits nothing.
    #[cold]
    fn repair(&mut self) -> Result<()> {
        if let Some((run, _)) = &mut self.packed {
            let run = std::mem::take(run);
            self.guard().put_run(KEY, run);
        }
        let own: KeyRange = rows_between(Some(self.writer.revision), i64::MAX);
        let pending = self
            .guard()
            .scan(KEY, &own, varve_backend::Direction::Forward);
        let repaired = (pending.map_err(Into::into))
            .and_then(|pending| self.core.repair_index(&mut self.writer, &pending));
        if let Err(error) = &repaired {
            let what = format!("failed to rebuild the key index: {error}");
            let failure = ErrorKind::Content { what }.into();
            self.core.backend.report_failure(&failure);
            self.writable = Err(failure);
        } else if self.written == 0 {
            self.core.publish(&mut self.writer, 0);
        }
        repaired
    }
}
