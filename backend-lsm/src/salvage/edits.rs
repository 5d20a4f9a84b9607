//! Chooses the manifest edit from which a corrupt store is read.
//!
//! Any complete edit gives the exact contents as long as its files and all later logs still exist,
//! because files are immutable. So corruption in the newest edit often loses nothing.
use varve_backend::Error;

use super::blocks::{Extent, ScannedFile};
use crate::format::block::Kind;
use crate::manifest::{Loaded, State};

/// What could be read of a manifest.
#[derive(Debug, Default)]
pub(super) struct Edits {
    pub(super) loaded: Loaded,
    /// False if no `state` block is intact.
    pub(super) has_state: bool,
    /// Whether `loaded` may lack deletions or memtable records.
    pub(super) is_lossy: bool,
    pub(super) errors: Vec<Error>,
}

impl Edits {
    /// `has_files` returns whether all files that a state refers to exist.
    pub(super) fn read(manifest: &ScannedFile, has_files: impl Fn(&State) -> bool) -> Self {
        let mut all = Self::apply(manifest, u32::MAX);
        if all.edits.errors.is_empty() {
            return all.edits;
        }
        let mut intact = Self::apply(manifest, all.intact_edits).edits;
        if intact.has_state && has_files(&intact.loaded.state) {
            intact.errors = all.edits.errors;
            return intact;
        }
        all.edits.is_lossy = true;
        all.edits
    }

    /// Applies the intact blocks of the edits up to `last_edit`.
    fn apply(manifest: &ScannedFile, last_edit: u32) -> Applied {
        let mut edits = Self::default();
        let (mut intact_edits, mut is_complete, mut memory_edit) = (0, false, 0);
        for extent in &manifest.extents {
            let block = match extent {
                Extent::Block(block) if block.header.commit > last_edit => break,
                Extent::Block(block) if block.header.kind == Kind::Head => continue,
                Extent::Block(block) => block,
                Extent::Invalid(range) => {
                    edits.errors.push(manifest.invalid(range));
                    continue;
                }
            };
            let header = block.header;
            let applied = manifest.read(block).and_then(|record| {
                // Each edit holds the entire memtable.
                if std::mem::replace(&mut memory_edit, header.commit) != header.commit {
                    edits.loaded.memory.clear();
                }
                let taken = edits.loaded.take(&record);
                taken.ok_or_else(|| manifest.malformed(block))
            });
            match applied {
                Ok(()) => edits.has_state |= header.kind == Kind::State,
                Err(error) => edits.errors.push(error),
            }
            is_complete = header.is_last;
            if is_complete && edits.errors.is_empty() {
                intact_edits = header.commit;
            }
        }
        if edits.errors.is_empty() && !(is_complete && edits.has_state) {
            let file = &manifest.data;
            let error = file.corrupt(
                file.len(),
                "manifest",
                "a complete edit",
                "the end of the data",
            );
            edits.errors.push(error);
        }
        Applied {
            edits,
            intact_edits,
        }
    }
}

struct Applied {
    edits: Edits,
    /// The number of complete edits before the first error.
    intact_edits: u32,
}
