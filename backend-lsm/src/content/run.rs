//! Parts in a row: sorted, and without keys in common.
//!
//! A bucket has one run that its growing keys are appended to, and others that came out of memory. Commits and
//! rewrites change copies; snapshots read what they have.
//!
//! # Invariants
//! 1. Parts stand in the order of their keys, and every key of one is less than every key of the next.
//! 2. The tail is the part in the open log; it stands behind all others.
use std::sync::Arc;

use varve_backend::Result;

use crate::content::dead::Dead;
use crate::content::part::{Access, Added, Block, Hit, Part};
use crate::format::cells::head;

/// A part as one version of the store sees it.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    /// The beginning of its first key.
    head: u64,
    pub(crate) part: Arc<Part>,
    pub(crate) dead: Dead,
}

impl Slot {
    pub(crate) fn new(part: Arc<Part>, dead: Dead) -> Self {
        Self {
            head: head(&part.first, 0),
            part,
            dead,
        }
    }

    /// Bytes of the keys and values that are alive.
    pub(crate) fn live_bytes(&self) -> u64 {
        self.part.raw_bytes.saturating_sub(self.dead.bytes)
    }

    pub(crate) fn live_entries(&self) -> u32 {
        self.part.entries.saturating_sub(self.dead.count)
    }

    /// Bytes of the file that hold what is alive.
    pub(crate) fn live_stored_bytes(&self) -> u64 {
        let all = u128::from(self.part.raw_bytes.max(1));
        let live = u128::from(self.part.stored_bytes) * u128::from(self.live_bytes()) / all;
        u64::try_from(live).unwrap_or(self.part.stored_bytes)
    }

    /// Whether every key is less than this one.
    pub(crate) fn is_before(&self, key: &[u8]) -> bool {
        self.part.last[..] < *key
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Run {
    closed: Arc<Vec<Slot>>,
    tail: Option<Slot>,
}

impl Run {
    pub(crate) fn of(slots: Vec<Slot>) -> Self {
        Self {
            closed: Arc::new(slots),
            tail: None,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.closed.len() + usize::from(self.tail.is_some())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn slot(&self, at: usize) -> Option<&Slot> {
        let closed = self.closed.get(at);
        closed.or_else(|| self.tail.as_ref().filter(|_| at == self.closed.len()))
    }

    pub(crate) fn slots(&self) -> impl DoubleEndedIterator<Item = &Slot> {
        self.closed.iter().chain(&self.tail)
    }

    /// Makes the part in the open log longer; `new` makes one if there is none.
    pub(crate) fn tail_mut(
        &mut self,
        new: impl FnOnce() -> Part,
        blocks: &[Added<'_>],
    ) -> &mut Part {
        let tail = self.tail.get_or_insert_with(|| {
            let mut part = new();
            part.begin_with(blocks);
            Slot::new(Arc::new(part), Dead::default())
        });
        let part = Arc::make_mut(&mut tail.part);
        for block in blocks {
            part.push(block);
        }
        part
    }

    /// The open log becomes a closed one.
    pub(crate) fn close(&mut self) {
        if let Some(tail) = self.tail.take() {
            Arc::make_mut(&mut self.closed).push(tail);
        }
    }

    /// Takes over the parts that `other` has in some files, and keeps their deletion marks.
    pub(crate) fn share_parts(&mut self, other: &Self, files: &[u64]) {
        let in_files = |slot: &&Slot| files.contains(&slot.part.file.number);
        for theirs in other.slots().filter(in_files) {
            let is_same = |ours: &&mut Slot| ours.part.file.number == theirs.part.file.number;
            if let Some(ours) = self.closed_mut().iter_mut().find(is_same) {
                ours.part = Arc::clone(&theirs.part);
            }
        }
    }

    /// Closed parts, to be replaced.
    pub(crate) fn closed_mut(&mut self) -> &mut Vec<Slot> {
        Arc::make_mut(&mut self.closed)
    }

    /// The place of the part in which a key is, if any: the last one that does not begin behind it.
    pub(crate) fn place(&self, key: &[u8]) -> Option<usize> {
        if let Some(tail) = &self.tail
            && tail.part.first[..] <= *key
        {
            return Some(self.closed.len());
        }
        let wanted = head(key, 0);
        let behind = self.closed.partition_point(|slot| {
            slot.head < wanted || (slot.head == wanted && slot.part.first[..] <= *key)
        });
        behind.checked_sub(1)
    }

    /// The living pair under a key, and the place of its part.
    pub(crate) fn find(&self, key: &[u8], access: Access) -> Result<Option<(usize, Hit<'_>)>> {
        let Some(place) = self.place(key) else {
            return Ok(None);
        };
        let Some(slot) = self.slot(place) else {
            return Ok(None);
        };
        let hit = slot.part.find(key, access)?;
        Ok(hit
            .filter(|hit| !slot.dead.has(hit.ordinal))
            .map(|hit| (place, hit)))
    }

    /// Marks the pair under a key dead. Returns whether there was one.
    ///
    /// `last` must have been used only with this run, whose parts must not have changed since.
    pub(crate) fn kill(
        &mut self,
        key: &[u8],
        access: Access,
        last: &mut LastBlock,
    ) -> Result<bool> {
        let (place, ordinal, bytes) = if let Some(found) = last.find(key) {
            found
        } else if let Some((place, hit)) = self.find(key, access)?
            && let Some(slot) = self.slot(place)
        {
            *last = LastBlock {
                block: hit.keep_block(&slot.part.file),
                place,
                next: 0,
                searches: last.searches + 1,
            };
            (place, hit.ordinal, hit.raw_bytes)
        } else {
            return Ok(false);
        };
        let slot = if place == self.closed.len() {
            self.tail.as_mut()
        } else {
            Arc::make_mut(&mut self.closed).get_mut(place)
        };
        Ok(slot.is_some_and(|slot| slot.dead.mark(ordinal, bytes)))
    }
}

/// The block of a run in which a key was last found. Neighboring keys then need no search and no second checksum.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastBlock {
    block: Option<Block<'static>>,
    /// The position of its part in the run.
    place: usize,
    /// The position in the block after the last key.
    next: usize,
    /// How many keys were found only by a search of the run.
    pub(crate) searches: u64,
}

impl LastBlock {
    /// The part, ordinal and size of a pair, if this block has it.
    fn find(&mut self, key: &[u8]) -> Option<(usize, u32, u64)> {
        let block = self.block.as_ref()?;
        let pairs = block.pairs()?;
        let at = pairs.search(key, self.next)?.ok()?;
        self.next = at + 1;
        Some((
            self.place,
            block.number(at),
            block.raw_bytes(&pairs.get(at)?)?,
        ))
    }
}
