//! Requests the cells of a batch of keys together, so that their disk reads overlap.
use std::cell::Cell;
use std::ops::Range;

use super::Content;
use crate::file::DataFile;

/// Smaller batches gain too little.
const MIN_KEYS: usize = 4;
/// One in this many keys is checked until one is cold.
const PROBE_EVERY: usize = 16;
/// After a cold key, this many keys are all checked, because the data may be cached only in part.
const WARY_KEYS: usize = 256;

thread_local! {
    /// What is left of [`WARY_KEYS`].
    static WARY: Cell<usize> = const { Cell::new(0) };
}

impl Content {
    /// Starts loading the cells that probably hold the ascending `keys`, of which there are about `count`. Makes no
    /// system call if they are cached.
    pub(crate) fn prefetch<'k>(&self, count: usize, keys: impl Iterator<Item = &'k [u8]>) {
        if count < MIN_KEYS || !varve_backend::cached::may_block() {
            return;
        }
        let (mut is_cold, wary) = (false, WARY.get());
        let mut pending: Option<(&DataFile, Range<u64>)> = None;
        for (at, key) in keys.enumerate() {
            if !is_cold && at >= wary && at % PROBE_EVERY != 0 {
                continue;
            }
            for (file, cell) in self.likely_cells(key) {
                is_cold = is_cold || file.waits_for_disk(cell.start.midpoint(cell.end));
                match &mut pending {
                    _ if !is_cold => {}
                    Some((same, range))
                        if same.number == file.number
                            && (range.start..=range.end).contains(&cell.start) =>
                    {
                        range.end = range.end.max(cell.end);
                    }
                    _ => request(pending.replace((file, cell))),
                }
            }
        }
        request(pending);
        WARY.set(if is_cold {
            WARY_KEYS
        } else {
            wary.saturating_sub(count)
        });
    }

    fn likely_cells(&self, key: &[u8]) -> impl Iterator<Item = (&DataFile, Range<u64>)> {
        self.runs().filter_map(move |run| {
            let part = &run.slot(run.place(key)?)?.part;
            let spot = part.likely_cell(key)?;
            let end = spot.offset.checked_add(spot.len.into())?;
            Some((&*part.file, spot.offset..end))
        })
    }
}

fn request(pending: Option<(&DataFile, Range<u64>)>) {
    if let Some((file, range)) = pending {
        file.will_need(range);
        file.count_scattered_read();
    }
}
