//! Reads the live pairs of a sealed part without its index.
//!
//! The deletion bitmap is indexed by record number. Numbers are counted forward from the part's start
//! and backward from its end, so they remain known on both sides of a corrupt header.
use bytes::Bytes;
use varve_backend::Error;

use super::blocks::{Extent, ScannedFile};
use crate::content::dead::Dead;
use crate::format::block::Kind;
use crate::manifest::PartState;

/// Calls `visit` with the live pairs of a part, and with an error wherever live pairs may be missing.
pub(super) fn read<E>(
    file: &ScannedFile,
    is_log: bool,
    bucket: u32,
    part: &PartState,
    dead: &Dead,
    visit: &mut impl FnMut(Result<(Bytes, Bytes), Error>) -> Result<(), E>,
) -> Result<(), E> {
    // A log interleaves its buckets. In a sorted file, a part directly precedes its index.
    let end = part.extent.offset;
    let start = if is_log {
        0
    } else {
        end.saturating_sub(part.stored_bytes)
    };
    let first = file.extents.partition_point(|e| e.range().end <= start);
    let extents = file.extents[first..].iter();
    let mut extents: Vec<Extent> = extents
        .take_while(|extent| extent.range().start < end)
        .filter(|extent| match extent {
            Extent::Block(b) => b.header.kind == Kind::Pairs && b.header.bucket == bucket,
            Extent::Invalid(_) => true,
        })
        .cloned()
        .collect();
    let count = |extent: &Extent| match extent {
        Extent::Block(block) => u64::from(block.header.count),
        Extent::Invalid(_) => 0,
    };
    let is_invalid = |extent: &Extent| matches!(extent, Extent::Invalid(_));
    let found: u64 = extents.iter().map(count).sum();
    let scanned_end = file.extents.last().map_or(0, |last| last.range().end);
    if found == u64::from(part.entries) {
        // The invalid ranges held nothing of this part.
        extents.retain(|extent| !is_invalid(extent));
    } else if scanned_end < end || !extents.iter().any(is_invalid) {
        extents.push(Extent::Invalid(scanned_end.min(end)..end));
    }
    let last_invalid = extents.iter().rposition(is_invalid);
    let mut ordinal = Some(0_u64);
    for (index, extent) in extents.iter().enumerate() {
        let block = match extent {
            Extent::Block(block) => block,
            Extent::Invalid(range) => {
                visit(Err(file.invalid(range)))?;
                let rest = || extents[index..].iter().map(count).sum();
                let is_last = Some(index) == last_invalid;
                ordinal = is_last.then(|| u64::from(part.entries).saturating_sub(rest()));
                continue;
            }
        };
        // Between two corrupt headers, deleted records cannot be told from live ones.
        let is_dead = |index: u64| {
            let number = ordinal.and_then(|first| u32::try_from(first + index).ok());
            number.is_some_and(|number| dead.has(number))
        };
        if !(0..count(extent)).all(is_dead) {
            match file.pairs(block) {
                Ok(pairs) => {
                    for (_, pair) in (0..).zip(pairs).filter(|(index, _)| !is_dead(*index)) {
                        visit(Ok(pair))?;
                    }
                }
                Err(gap) => visit(Err(gap))?,
            }
        }
        ordinal = ordinal.map(|first| first + count(extent));
    }
    Ok(())
}
