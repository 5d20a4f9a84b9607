//! Verifies the blocks on disk in the order of their files and offsets.
use std::io;
use std::ops::Range;
use std::sync::Arc;

use varve_backend::{Error, Result, ScrubPosition};
use varve_vfs::{OpenOptions, read_uncached};

use crate::content::part::Part;
use crate::engine::LsmEngine;
use crate::file::DataFile;
use crate::format::block::{Header, Place, verify};

impl LsmEngine {
    pub(super) fn scrub_from(
        &self,
        from: ScrubPosition,
        max_bytes: u64,
    ) -> Result<Option<ScrubPosition>> {
        let version = self.store.newest();
        let parts = || version.parts();
        let end = match from.end {
            Some(end) => end,
            None => match parts()
                .map(|part| &part.file)
                .max_by_key(|file| file.number)
            {
                // Only the newest file grows.
                Some(newest) => {
                    let ends = block_ranges(newest, parts())?
                        .into_iter()
                        .map(|range| range.end);
                    (newest.number, ends.max().unwrap_or_default())
                }
                None => return Ok(None),
            },
        };
        let files = parts()
            .map(|part| &part.file)
            .filter(|file| (from.file..=end.0).contains(&file.number));
        let Some(file) = files.min_by_key(|file| file.number) else {
            return Ok(None);
        };
        let start = if file.number == from.file {
            from.offset
        } else {
            0
        };

        let mut ranges = block_ranges(file, parts())?;
        ranges.retain(|range| range.start >= start && (file.number, range.start) < end);
        ranges.sort_unstable_by_key(|range| range.start);
        let limit = ranges
            .first()
            .map_or(0, |first| first.start.saturating_add(max_bytes.max(1)));
        let (now, later) = ranges.split_at(ranges.partition_point(|range| range.start < limit));
        // A slow read must not keep the other files on the disk.
        let file = Arc::clone(file);
        drop(version);
        self.verify_ranges(&file, now)?;
        let next = later
            .first()
            .map_or(ScrubPosition::new(file.number + 1, 0), |next| {
                ScrubPosition::new(file.number, next.start)
            });
        Ok(Some(next.until(end)))
    }

    /// Each of the sorted `ranges` is a sequence of whole blocks.
    fn verify_ranges(&self, file: &DataFile, ranges: &[Range<u64>]) -> Result<()> {
        let (Some(first), Some(end)) = (ranges.first(), ranges.iter().map(|range| range.end).max())
        else {
            return Ok(());
        };
        let handle = match self.store.fs.open(&file.path, OpenOptions::read_only()) {
            // A compaction has just replaced the file.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened.map_err(|error| Error::io("open", &file.path, error))?,
        };
        let relative = |offset: u64| usize::try_from(offset - first.start).unwrap_or(usize::MAX);
        let mut bytes = vec![0; relative(end)];
        read_uncached(&*handle, &mut bytes, first.start).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => {
                file.corrupt(first.start, "blocks", "data", "the end of the file")
            }
            _ => Error::io("read", &file.path, error),
        })?;
        for range in ranges {
            let mut offset = range.start;
            while offset < range.end {
                let (rest, place) = (
                    &bytes[relative(offset)..],
                    Place {
                        file: file.number,
                        offset,
                    },
                );
                let is_intact = |header: &Header| {
                    rest.get(..header.block_len())
                        .is_some_and(|block| verify(block, place).is_ok())
                };
                let header = Header::read(rest, place).filter(is_intact);
                offset += header
                    .ok_or_else(|| file.corrupt(offset, "block checksum", "a match", "a mismatch"))?
                    .span();
            }
        }
        Ok(())
    }
}

/// The byte ranges of `file` that `parts` refer to.
fn block_ranges<'a>(
    file: &DataFile,
    parts: impl Iterator<Item = &'a Part>,
) -> Result<Vec<Range<u64>>> {
    let mut ranges = Vec::from(file.dictionary_copies());
    ranges.retain(|copy| !copy.is_empty());
    for part in parts.filter(|part| part.file.number == file.number) {
        let cells = part.cells()?;
        let spots = cells.spots().iter().map(|spot| (spot.offset, spot.len));
        let index = part.extent().map(|extent| (extent.offset, extent.len));
        ranges.extend(
            spots
                .chain(index)
                .map(|(offset, len)| offset..offset + u64::from(len)),
        );
    }
    Ok(ranges)
}
