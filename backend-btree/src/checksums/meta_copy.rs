//! A copy of a commit's meta page in its checksum record (`docs/formats/btree.md`).
//!
//! Each field is stored as an entry for a run of no pages, which leaves the checksum table unchanged.
use varve_backend::bbolt::Meta;

use super::RunChecksum;
use crate::freelist::Run;

/// The previous commit's token, the root page, the freelist page and the high-water mark.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MetaCopy([u64; 4]);

impl MetaCopy {
    pub(super) fn new(previous_token: u64, meta: &Meta) -> Self {
        Self([previous_token, meta.root, meta.freelist, meta.high_water])
    }

    pub(super) fn entries(self) -> impl Iterator<Item = RunChecksum> {
        self.0
            .into_iter()
            .map(|start| Run { start, len: 0 })
            .zip(0..)
    }

    /// Ignores an entry that is not a field.
    pub(super) fn read(&mut self, (run, field): RunChecksum) {
        if let Some(field) = self.0.get_mut(field as usize).filter(|_| run.len == 0) {
            *field = run.start;
        }
    }

    /// `None` if no copy was read. A root page is never 0.
    pub(super) fn finish(self) -> Option<Self> {
        let [_, root, ..] = self.0;
        (root != 0).then_some(self)
    }

    /// The meta page, if its commit directly follows `previous`, which has the nonzero `token`.
    pub(super) fn after(self, previous: &Meta, token: u64) -> Option<Meta> {
        let [previous_token, root, freelist, high_water] = self.0;
        let txid = previous.txid.checked_add(1)?;
        (previous_token == token).then_some(Meta {
            root,
            freelist,
            high_water,
            txid,
            ..*previous
        })
    }
}
