//! Putting new parts in the place of old ones, whatever has died meanwhile.
//!
//! A rewrite reads a version; commits go on. What they mark dead in the old parts is marked in the new ones before
//! these are shown.
//!
//! # Invariants
//! 1. Marks are only of durable commits, and the log has them until the state that a restart begins with has them too. So
//!    new parts may have more marks than that state: applying the commits again finds these keys gone.
use varve_backend::{ErrorKind, Result};

use crate::content::Content;
use crate::content::part::{Access, Part};
use crate::content::run::{LastBlock, Run, Slot};
use crate::version::Buckets;

/// Parts of one bucket and what stands for them.
#[derive(Debug)]
pub(crate) struct Replacement {
    pub(crate) bucket: u32,
    /// As the new parts were made from them.
    pub(crate) old: Vec<Slot>,
    pub(crate) new: Vec<Slot>,
    /// A seeded mistake: what died meanwhile is alive again.
    pub(crate) revives: bool,
}

fn same(a: &Part, b: &Part) -> bool {
    a.file.number == b.file.number && a.extent() == b.extent()
}

impl Replacement {
    fn takes(&self, slot: &Slot) -> bool {
        self.old.iter().any(|old| same(&old.part, &slot.part))
    }

    /// The new parts with the marks that the old ones got since. Returns how many these were.
    fn marked(&self, content: &Content) -> Result<(Run, usize)> {
        let mut new = Run::of(self.new.clone());
        let (mut count, mut last) = (0, LastBlock::default());
        let slots = content.runs().flat_map(Run::slots);
        for slot in slots.filter(|_| !self.revives) {
            let Some(old) = self.old.iter().find(|old| same(&old.part, &slot.part)) else {
                continue;
            };
            let mut old_block = None;
            for ordinal in slot.dead.newer(&old.dead) {
                if let Some(key) = old.part.key_of(ordinal, &mut old_block)? {
                    new.kill(key, Access::Block, &mut last)?;
                    count += 1;
                }
            }
        }
        Ok((new, count))
    }

    /// Takes over the marks of a version, so that fewer are left to be done while others wait. Returns how many.
    pub(crate) fn catch_up(&mut self, buckets: &Buckets) -> Result<usize> {
        let Some(content) = buckets.with_id(self.bucket) else {
            return Ok(0);
        };
        let (new, count) = self.marked(content)?;
        self.new = new.slots().cloned().collect();
        for slot in content.runs().flat_map(Run::slots) {
            let old = self.old.iter_mut().find(|old| same(&old.part, &slot.part));
            if let Some(old) = old
                && slot.dead.count > old.dead.count
            {
                old.dead = slot.dead.clone();
            }
        }
        Ok(count)
    }

    /// Puts the new parts where the first of the old ones is. A deleted bucket needs none.
    ///
    /// Fails if that would revive a record, or lose one from the newest version. An older version may lose records
    /// that are deleted in the log (invariant 1).
    pub(crate) fn apply(&self, buckets: &mut Buckets, is_newest: bool) -> Result<()> {
        let Some(content) = buckets.with_id_mut(self.bucket) else {
            return Ok(());
        };
        let (new, _) = self.marked(content)?;
        let live = |slot: &Slot| u64::from(slot.live_entries());
        let old = content
            .runs()
            .flat_map(Run::slots)
            .filter(|slot| self.takes(slot));
        let (before, after): (u64, u64) = (old.map(live).sum(), new.slots().map(live).sum());
        if (after > before && !self.revives) || (after < before && is_newest) {
            let what = format!("a rewrite turned {before} live records into {after}");
            return Err(ErrorKind::Content { what }.into());
        }
        let mut new = Some(new);
        for run in content.runs_mut() {
            let Some(at) = run.slots().position(|slot| self.takes(slot)) else {
                continue;
            };
            let closed = run.closed_mut();
            closed.retain(|slot| !self.takes(slot));
            if let Some(new) = new.take() {
                closed.splice(at..at, new.slots().cloned());
            }
        }
        content.others.retain(|run| !run.is_empty());
        Ok(())
    }
}

/// Puts what was in memory, and is in a file now, into a run of its own. `written` is the bucket as it was written.
pub(crate) fn move_out(content: &mut Content, written: &Content, new: Vec<Slot>) -> Result<()> {
    if !content.memory.forget(&written.memory) {
        return Ok(());
    }
    let (mut run, mut last) = (Run::of(new), LastBlock::default());
    for (key, _) in content.memory.changes() {
        run.kill(key, Access::Row, &mut last)?;
    }
    if !run.is_empty() {
        content.others.push(run);
    }
    Ok(())
}

/// A bucket that consists of these parts, to be read as one.
pub(crate) fn as_content(bucket: u32, runs: impl Iterator<Item = Run>) -> Content {
    Content {
        others: runs.collect(),
        ..Content::new(bucket)
    }
}
