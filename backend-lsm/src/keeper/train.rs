//! Chooses how to compress a rewrite from a sample of its records, and trains the dictionary.
use varve_backend::Result;

use super::pick::Picked;
use crate::content::part::Block;
use crate::content::run::{Run, Slot};
use crate::format::packed::Packer;
use crate::format::pairs::OVERHEAD;
use crate::format::values::ValuePacker;
use crate::store::Store;

/// Smaller records compress well only together with their neighbors.
const MIN_RECORD_BYTES: u64 = 128;
const MAX_DICTIONARY_BYTES: u64 = 16 << 10;
/// zstd trains no smaller dictionary.
const MIN_DICTIONARY_BYTES: usize = 256;
const SAMPLE_CELLS: u64 = 64;
/// The most that is sampled from one cell, and from one value.
const CELL_SAMPLE_BYTES: usize = 8 << 10;
const VALUE_SAMPLE_BYTES: usize = 4 << 10;
/// zstd trains on substrings of this length. Before 1.6, which a build can still link from the system, it crashes if the
/// first three quarters of the values have none.
const MIN_VALUE_BYTES: usize = 8;

/// How a sorted file stores its records.
#[derive(Debug, Default)]
pub(super) enum Codec {
    #[default]
    Plain,
    Blocks(Packer),
    Values(ValuePacker),
}

/// Remembers the latest dictionary, because training takes longer than a small rewrite.
#[derive(Debug, Default)]
pub(super) struct Trainer {
    latest: Option<Trained>,
}

#[derive(Debug)]
struct Trained {
    dictionary: Vec<u8>,
    /// The size limit that it was trained with.
    capacity: usize,
    /// The size of its own sample after compression.
    percent: usize,
}

/// The beginnings of some live values.
#[derive(Debug, Default)]
struct Sample {
    bytes: Vec<u8>,
    lens: Vec<usize>,
    /// The keys, offsets and tiny values of these records, which stay uncompressed.
    fixed_bytes: usize,
}

/// Whether the records are large enough to be compressed one by one.
pub(super) fn has_large_records(slots: &[&Slot]) -> bool {
    let entries: u64 = slots.iter().map(|s| u64::from(s.live_entries())).sum();
    let bytes: u64 = slots.iter().map(|slot| slot.live_bytes()).sum();
    entries > 0 && bytes / entries >= MIN_RECORD_BYTES
}

pub(super) fn live_slots(old: &Picked) -> Vec<&Slot> {
    let slots = old.iter().flat_map(|(_, runs)| runs).flat_map(Run::slots);
    slots.filter(|slot| slot.live_entries() > 0).collect()
}

/// Whether a sample of the stored blocks shrinks to `max_percent`.
pub(super) fn shrinks_in_blocks(
    old: &Picked,
    packer: &mut Packer,
    max_percent: usize,
) -> Result<bool> {
    let (mut before, mut after) = (0, 0);
    sample_cells(&live_slots(old), |_, blocks| {
        for block in blocks {
            before += block.body.len();
            after += packer
                .pack(&block.body)
                .map_or(block.body.len(), |packed| packed.len());
        }
        Ok(())
    })?;
    Ok(after * 100 < before * max_percent)
}

/// Calls `visit` with the blocks of cells at even distances.
fn sample_cells(
    slots: &[&Slot],
    mut visit: impl FnMut(&Slot, &[Block<'_>]) -> Result<()>,
) -> Result<()> {
    let total: u64 = slots.iter().map(|slot| slot.live_bytes()).sum();
    let mut blocks = Vec::new();
    for slot in slots {
        let cells = slot.part.cell_count()?;
        let share = slot
            .live_bytes()
            .div_ceil(total.div_ceil(SAMPLE_CELLS).max(1));
        let step = cells.div_ceil(usize::try_from(share).unwrap_or(1).max(1));
        for cell in (0..cells).step_by(step.max(1)) {
            slot.part.blocks(cell, &mut blocks)?;
            visit(slot, &blocks)?;
        }
    }
    Ok(())
}

impl Trainer {
    /// The codec for rewriting `old`. A dictionary is used only if it shrinks the records to `max_percent`.
    pub(super) fn choose(
        &mut self,
        store: &Store,
        old: &Picked,
        max_percent: usize,
    ) -> Result<Codec> {
        let level = store.options.compression;
        let slots = live_slots(old);
        let bytes: u64 = slots.iter().map(|slot| slot.live_bytes()).sum();
        // Each file stores it twice.
        let capacity = (bytes / 64).min(store.file_target() / 16);
        let capacity = usize::try_from(capacity.min(MAX_DICTIONARY_BYTES)).unwrap_or(0);
        if !store.writes_dictionaries
            || capacity < MIN_DICTIONARY_BYTES
            || !has_large_records(&slots)
        {
            return Ok(Packer::new(level).map_or(Codec::Plain, Codec::Blocks));
        }
        let sample = Sample::of(&slots)?;
        // Single values shrink no more than all of them together, which is much cheaper to try.
        let together = zstd::bulk::compress(&sample.bytes, 1).map_or(0, |frame| frame.len());
        if sample.percent(together) > max_percent {
            return Ok(Codec::Plain);
        }
        let packer = self.reuse(&sample, capacity, level);
        Ok(
            match packer.or_else(|| self.train(&sample, capacity, level)) {
                Some((packer, percent)) if percent <= max_percent => Codec::Values(packer),
                _ => Packer::new(level).map_or(Codec::Plain, Codec::Blocks),
            },
        )
    }

    /// The latest dictionary, if its size fits and it does nearly as well as on its own sample.
    fn reuse(&self, sample: &Sample, capacity: usize, level: i32) -> Option<(ValuePacker, usize)> {
        let latest = self.latest.as_ref();
        let latest =
            latest.filter(|latest| (capacity / 2..=capacity).contains(&latest.capacity))?;
        let mut packer = ValuePacker::new(&latest.dictionary, level)?;
        let percent = sample.percent_with(&mut packer);
        (percent <= latest.percent + latest.percent / 8 + 1).then_some((packer, percent))
    }

    fn train(
        &mut self,
        sample: &Sample,
        capacity: usize,
        level: i32,
    ) -> Option<(ValuePacker, usize)> {
        // A larger one would do well on the sample only because it contains it.
        let size = capacity.min(sample.bytes.len() / 8);
        let dictionary = zstd::dict::from_continuous(&sample.bytes, &sample.lens, size).ok()?;
        let mut packer = ValuePacker::new(&dictionary, level)?;
        let percent = sample.percent_with(&mut packer);
        self.latest = Some(Trained {
            dictionary,
            capacity,
            percent,
        });
        Some((packer, percent))
    }
}

impl Sample {
    fn of(slots: &[&Slot]) -> Result<Self> {
        let (mut sample, mut buffer) = (Self::default(), Vec::new());
        sample_cells(slots, |slot, blocks| {
            let (part, end) = (&slot.part, sample.bytes.len() + CELL_SAMPLE_BYTES);
            for block in blocks {
                let pairs = block.pairs().ok_or_else(|| part.malformed(block))?;
                for at in (0..pairs.len()).filter(|at| !slot.dead.has(block.number(*at))) {
                    let pair = pairs.get(at).ok_or_else(|| part.malformed(block))?;
                    if sample.bytes.len() < end {
                        sample.push(pair.key, part.value(block, &pair, &mut buffer)?);
                    }
                }
            }
            Ok(())
        })?;
        Ok(sample)
    }

    fn push(&mut self, key: &[u8], value: &[u8]) {
        let value = &value[..value.len().min(VALUE_SAMPLE_BYTES)];
        if value.len() < MIN_VALUE_BYTES {
            self.fixed_bytes += value.len();
        } else {
            self.bytes.extend_from_slice(value);
            self.lens.push(value.len());
        }
        self.fixed_bytes += key.len() + OVERHEAD;
    }

    /// The size of the records if their values take `value_bytes`, relative to their plain size.
    fn percent(&self, value_bytes: usize) -> usize {
        (self.fixed_bytes + value_bytes) * 100 / (self.fixed_bytes + self.bytes.len()).max(1)
    }

    fn percent_with(&self, packer: &mut ValuePacker) -> usize {
        let mut rest = &self.bytes[..];
        let values = self.lens.iter().filter_map(|len| rest.split_off(..*len));
        self.percent(values.map(|value| packer.pack(value).len()).sum())
    }
}
