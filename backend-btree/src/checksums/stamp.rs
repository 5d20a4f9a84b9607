//! A commit's stamp in its checksum record (`docs/formats/btree.md`).
//!
//! Like the fields of `meta_copy`, its length and its 8-byte words are stored as numbered entries for runs of no pages.
use varve_backend::Stamp;

use super::RunChecksum;
use crate::freelist::Run;

/// The number of the entry with the length. The words follow it.
const LENGTH: u32 = 4;

pub(super) fn entries(stamp: Option<&Stamp>) -> impl Iterator<Item = RunChecksum> + Clone {
    let fields = stamp.into_iter().flat_map(|stamp| {
        let words = stamp.as_bytes().chunks(8).map(|chunk| {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            u64::from_le_bytes(word)
        });
        std::iter::once(stamp.as_bytes().len() as u64).chain(words)
    });
    fields.map(|start| Run { start, len: 0 }).zip(LENGTH..)
}

/// Collects the stamp from the entries of one commit.
#[derive(Default)]
pub(super) struct StampReader {
    len: Option<u64>,
    words: Vec<u8>,
}

impl StampReader {
    /// Ignores an entry that is not the stamp's next field.
    pub(super) fn read(&mut self, (run, field): RunChecksum) {
        match field.checked_sub(LENGTH).filter(|_| run.len == 0) {
            Some(0) => self.len = Some(run.start),
            Some(word) if word as usize == self.words.len() / 8 + 1 => {
                self.words.extend(run.start.to_le_bytes());
            }
            _ => {}
        }
    }

    pub(super) fn finish(self) -> Option<Stamp> {
        Stamp::new(self.words.get(..usize::try_from(self.len?).ok()?)?)
    }
}
