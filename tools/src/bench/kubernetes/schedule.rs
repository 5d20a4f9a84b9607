//! An open-loop schedule in which every item is due once per period, at a random phase.

use std::time::Duration;

use crate::bench::keys::Random;

/// One occurrence of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Slot {
    pub(super) item: usize,
    /// The number of earlier slots.
    pub(super) sequence: usize,
    pub(super) due: Duration,
}

/// A cursor over the items in phase order, so that no item needs a timer.
#[derive(Debug)]
pub(super) struct Schedule {
    period: Duration,
    phases: Vec<(Duration, usize)>,
    period_start: Duration,
    sequence: usize,
}

impl Schedule {
    pub(super) fn new(items: usize, period: Duration, random: &mut Random) -> Self {
        let nanos = u64::try_from(period.as_nanos()).unwrap_or(u64::MAX);
        let phase = |item| (Duration::from_nanos(random.below(nanos)), item);
        let mut phases: Vec<_> = (0..items).map(phase).collect();
        phases.sort_unstable();
        Self {
            period,
            phases,
            period_start: Duration::ZERO,
            sequence: 0,
        }
    }

    /// The next slot, or `None` if there are no items.
    pub(super) fn peek(&self) -> Option<Slot> {
        let (phase, item) = self.phases[self.sequence.checked_rem(self.phases.len())?];
        Some(Slot {
            item,
            sequence: self.sequence,
            due: self.period_start + phase,
        })
    }

    /// Removes the next slot if it was due before `now`. A late caller gets every slot that it missed.
    pub(super) fn pop(&mut self, now: Duration) -> Option<Slot> {
        let slot = self.peek().filter(|slot| slot.due < now)?;
        self.sequence += 1;
        if self.sequence.is_multiple_of(self.phases.len()) {
            self.period_start += self.period;
        }
        Some(slot)
    }
}

#[cfg(test)]
mod tests;
