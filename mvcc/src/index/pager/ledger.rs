//! What occupies the index file: the newest flushed tree, retired pages, and the records of checkpoints.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, Weak};

use super::holds::{Hold, Holds, OPEN};
use super::output::Output;
use super::space::{Holes, Space};
use super::{Loaded, Pager, Pin};
use crate::index::page::{Extent, Page, UNIT};

/// A smaller file is not worth shrinking.
const MIN_SPARSE_BYTES: u64 = 1 << 20;
/// Only a flush frees the pages that evictions replace. One is requested once they are this fraction of the used space.
const SPILL_DIVISOR: u64 = 8;
/// The most that is erased while the ledger is locked.
const ERASE_BYTES: u64 = 256 << 10;

/// A flushed tree, as a checkpoint records it.
#[derive(Clone, Debug)]
pub(crate) struct SavedTree {
    pub generation: u64,
    pub root: Arc<Page>,
    pub side: Option<Arc<Page>>,
    /// The record of the space that its pages occupy, and where that ends.
    pub space: Extent,
    pub end_bytes: u64,
}

#[derive(Debug)]
pub(crate) struct Ledger {
    space: Space,
    /// The record from which `space` has yet to be read. Opening does not need it.
    unread_space: Option<(Extent, u64)>,
    generation: u64,
    /// The roots of the newest flush.
    roots: Vec<Arc<Page>>,
    /// The pages that evictions have written since then.
    spilled: Vec<Extent>,
    /// Their bytes, since a flush was last requested.
    spilled_bytes: u64,
    /// What the newest flush wrote.
    flushed_bytes: u64,
    retired: Vec<Retired>,
    /// The generation of each pin.
    pins: Vec<Weak<u64>>,
    /// The extents that are not nodes.
    records: Vec<Extent>,
    holds: Holds,
}

/// A page that existed in the generations `birth..death`.
#[derive(Debug)]
struct Retired {
    extent: Extent,
    birth: u64,
    death: u64,
}

impl Ledger {
    pub(super) fn new(is_paged: bool) -> Self {
        Self {
            space: Space::new(if is_paged {
                Holes::Eighth
            } else {
                Holes::Third
            }),
            unread_space: None,
            generation: 0,
            roots: Vec::new(),
            spilled: Vec::new(),
            spilled_bytes: 0,
            flushed_bytes: 0,
            retired: Vec::new(),
            pins: Vec::new(),
            records: Vec::new(),
            holds: Holds::default(),
        }
    }

    /// Continues from a checkpoint, which consists of `tree` and `records`.
    pub(crate) fn resume(&mut self, tree: &SavedTree, records: Vec<Extent>) {
        self.unread_space = Some((tree.space, tree.end_bytes));
        self.generation = tree.generation;
        self.roots = [&tree.root]
            .into_iter()
            .chain(&tree.side)
            .cloned()
            .collect();
        self.records = records;
    }

    fn read_space(&mut self, pager: &Pager) -> Loaded<()> {
        let Some((extent, end_bytes)) = self.unread_space else {
            return Ok(());
        };
        let ends = self.records.iter().map(|record| record.units().end * UNIT);
        pager.verified(pager.reaches(ends.fold(end_bytes, u64::max)).then_some(()))?;
        let space = Space::new(self.space.holes).decode(&pager.read(extent)?, end_bytes);
        self.space = pager.verified(space)?;
        for record in &self.records {
            self.space.occupy(record.units());
        }
        self.space.rewind();
        self.unread_space = None;
        self.hold_earlier_checkpoints(pager);
        Ok(())
    }

    /// An earlier writer's readers may use any part of the file that its last checkpoint does not.
    fn hold_earlier_checkpoints(&mut self, pager: &Pager) {
        let Some((file, newest)) = pager.shared_file() else {
            return;
        };
        if !file.is_pinned(0..newest) {
            return;
        }
        let (mut records, step) = (Vec::new(), ERASE_BYTES / UNIT);
        loop {
            let from = records.last().map_or(0, |last: &Extent| last.units().end);
            let mut hole = self.space.next_hole(from, step);
            if hole.is_empty() {
                if !pager.reaches(hole.start * UNIT + 1) {
                    break;
                }
                hole.end += step;
            }
            records.push(Extent {
                start: hole.start,
                len: u32::try_from((hole.end - hole.start) * UNIT).expect("a step is short"),
                checksum: 0,
            });
            self.space.occupy(hole);
        }
        self.records.extend(&records);
        self.holds.add(Hold {
            commits: 0..newest,
            _generation: None,
            records,
        });
    }

    /// Keeps a checkpoint for the readers of the commits from `since` on, or else of those after the newest one.
    pub(crate) fn hold(&mut self, pin: &Pin, records: &[Extent], since: Option<u64>) {
        if let Some((_, newest)) = pin.pager.shared_file() {
            self.holds.add(Hold {
                commits: since.unwrap_or(newest + 1)..OPEN,
                _generation: Some(Arc::clone(&pin.generation)),
                records: records.to_vec(),
            });
        }
    }

    /// Records that the engine's newest commit has the token of the checkpoint that was held last, or of none.
    pub(crate) fn token_committed(&mut self, pager: &Pager, has_checkpoint: bool) {
        if let Some((_, newest)) = pager.shared_file() {
            self.holds.close(has_checkpoint.into(), newest);
        }
    }

    fn release_records(&mut self, is_released: impl Fn(&Extent) -> bool) {
        for record in self.records.extract_if(.., |record| is_released(record)) {
            self.space.release(record.units());
        }
    }

    /// Pins the newest generation.
    pub(crate) fn pin(&mut self, pager: &Arc<Pager>) -> Arc<Pin> {
        let pin = Arc::new(Pin {
            pager: Arc::clone(pager),
            generation: Arc::new(self.generation),
            epoch: pager.epoch.load(Relaxed),
            cache: OnceLock::new(),
        });
        self.pins.retain(|pin| pin.strong_count() > 0);
        self.pins.push(Arc::downgrade(&pin.generation));
        pin
    }

    pub(in crate::index) fn roots(&self) -> &[Arc<Page>] {
        &self.roots
    }

    pub(in crate::index) fn generation(&self) -> u64 {
        self.generation
    }

    pub(in crate::index) fn add_spilled(&mut self, pager: &Pager, extents: Vec<Extent>) {
        self.spilled_bytes += extents.iter().map(|e| u64::from(e.len)).sum::<u64>();
        self.spilled.extend(extents);
        // These flushes at most double the bytes that are written.
        let limit = (self.used_bytes() / SPILL_DIVISOR).max(self.flushed_bytes);
        if self.spilled_bytes > limit.max(MIN_SPARSE_BYTES) {
            self.spilled_bytes = 0;
            pager.wants_flush.store(true, Relaxed);
        }
    }

    /// The memory of the list of spilled pages, which the next flush empties.
    pub(in crate::index) fn spill_list_bytes(&self) -> usize {
        size_of_val(&*self.spilled)
    }

    pub(in crate::index) fn output<'a>(&'a mut self, pager: &'a Pager) -> io::Result<Output<'a>> {
        let file = pager.writable(self)?;
        self.read_space(pager)?;
        Ok(Output::new(file, &mut self.space, pager.courtesy()))
    }

    /// Completes a flush. `replaced` has the extent and the birth of each flushed page that the new trees lack.
    /// `kept` is sorted, and has the spilled pages that they reach.
    pub(in crate::index) fn advance(
        &mut self,
        roots: Vec<Arc<Page>>,
        mut replaced: Vec<(Extent, u64)>,
        kept: &[Extent],
        written_bytes: u64,
    ) {
        self.generation += 1;
        self.roots = roots;
        (self.spilled_bytes, self.flushed_bytes) = (0, written_bytes);
        let death = self.generation;
        let spilled = std::mem::take(&mut self.spilled).into_iter();
        let lost = spilled.filter(|extent| kept.binary_search(extent).is_err());
        replaced.extend(lost.map(|extent| (extent, death)));
        let retired = replaced.into_iter().map(|(extent, birth)| Retired {
            extent,
            birth,
            death,
        });
        self.retired.extend(retired);
    }

    /// Whether a pin may protect pages that were retired up to `generation`.
    pub(crate) fn has_pin_before(&self, generation: u64) -> bool {
        let mut pins = self.pins.iter().filter_map(Weak::upgrade);
        pins.any(|pinned| *pinned < generation)
    }

    /// Releases the retired pages that no pin protects, and shortens the file if they were at its end.
    pub(crate) fn collect(&mut self, pager: &Pager) {
        if let Some(file) = pager.file.get() {
            let unused = self.holds.prune(&**file);
            self.release_records(|record| unused.binary_search(record).is_ok());
        }
        let pins = self.pins.iter().filter_map(Weak::upgrade);
        let pinned: Vec<u64> = pins.map(|generation| *generation).collect();
        let end_bytes = self.space.end_bytes();
        self.retired.retain(|page| {
            // Pins are in the order of their generations. Their trees can have spilled pages of the next one.
            let first = pinned.partition_point(|generation| generation + 1 < page.birth);
            let is_pinned = pinned.get(first).is_some_and(|first| *first < page.death);
            if !is_pinned {
                self.space.release(page.extent.units());
            }
            is_pinned
        });
        self.retired.shrink_to(2 * self.retired.len());
        self.space.rewind();
        if self.space.end_bytes() < end_bytes
            && let Ok(file) = pager.writable(self)
        {
            // A longer file only wastes space.
            drop(file.set_len(self.space.end_bytes()));
        }
    }

    /// Writes zeros to the next free space from unit `from` on, and returns where to continue. Call it after a flush.
    pub(crate) fn erase_hole(&self, pager: &Pager, from: u64) -> io::Result<Option<u64>> {
        debug_assert!(self.unread_space.is_none());
        let file = pager.writable(self)?;
        let hole = self.space.next_hole(from, ERASE_BYTES / UNIT);
        if hole.is_empty() {
            return file.set_len(self.space.end_bytes()).map(|()| None);
        }
        let zeros: Vec<_> = (hole.start * UNIT..hole.end * UNIT).map(|_| 0).collect();
        file.write_all_at(&zeros, hole.start * UNIT)?;
        Ok(Some(hole.end))
    }

    /// Writes bytes that are not a node. They stay until [`keep_records`](Self::keep_records) omits them.
    pub(crate) fn write_record(&mut self, pager: &Pager, bytes: &[u8]) -> io::Result<Extent> {
        let mut output = self.output(pager)?;
        let extent = output.add(bytes, 1)?;
        output.finish()?;
        self.records.push(extent);
        Ok(extent)
    }

    /// Releases all other records, unless another process reads them.
    pub(crate) fn keep_records(&mut self, pager: &Pager, mut kept: Vec<Extent>) {
        kept.extend(self.holds.records());
        kept.sort_unstable();
        self.release_records(|record| kept.binary_search(record).is_err());
        self.collect(pager);
    }

    /// Records the space of the newest flushed tree.
    pub(crate) fn save_tree(&mut self, pager: &Pager) -> io::Result<SavedTree> {
        self.read_space(pager)?;
        let mut space = self.space.clone();
        let retired = self.retired.iter().map(|page| &page.extent);
        for extent in retired.chain(&self.records) {
            space.release(extent.units());
        }
        space.rewind();
        Ok(SavedTree {
            generation: self.generation,
            root: self.roots.first().cloned().ok_or(io::ErrorKind::NotFound)?,
            side: self.roots.get(1).cloned(),
            space: self.write_record(pager, &space.encode())?,
            end_bytes: space.end_bytes(),
        })
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        self.space.used_bytes()
    }

    /// The bytes in use, if they are a small part of the file.
    pub(crate) fn sparse_bytes(&self) -> Option<u64> {
        let (used, end) = (self.used_bytes(), self.space.end_bytes());
        (end >= MIN_SPARSE_BYTES && used < end / 4).then_some(used)
    }
}
