//! What the peer transport does when a leader changes: it reports dead processes and carries lease times.
use super::{Event, FAILOVERS, World, at};
use crate::check::Checked;
use crate::cluster::SLOTS;
use crate::rng::draw;

impl World<'_> {
    /// Most peers notice soon that the process of `id` is gone.
    pub(super) fn announce_down(&mut self, id: u64) {
        for peer in (1..=SLOTS).filter(|peer| *peer != id) {
            let roll = draw(
                self.plan.seed,
                FAILOVERS + id * SLOTS + peer,
                self.slots[at(id)].start,
            ) % 100;
            if roll < 70 && self.slots[at(peer)].running.is_some() {
                self.queue.after(1 + roll, Event::Down(peer, id));
            }
        }
    }

    pub(super) fn report_down(&mut self, id: u64, peer: u64) -> Checked {
        if self.slots[at(id)].paused_until <= self.queue.now()
            && self.wake(id, self.slots[at(id)].start)
            && let Some(running) = &self.slots[at(id)].running
        {
            running.member.node().report_down(peer);
            return self.settle(id);
        }
        Ok(())
    }

    pub(super) fn adopt_leases(&mut self, id: u64) {
        let member = |id| {
            self.slots
                .get(at(id))?
                .running
                .as_ref()
                .map(|running| &running.member)
        };
        if let Some(leader) = member(id)
            && let Some((predecessor, term)) = leader.predecessor()
            && let Some(predecessor) = member(predecessor)
            && predecessor.node().status().applied >= leader.node().status().applied
            && let Some(remaining) = predecessor.take_lease_handover(term)
        {
            leader.store().lessor().adopt(&remaining);
            self.stats.lease_handovers += u64::from(!remaining.is_empty());
        }
    }
}
