//! A member loses its data directory and returns in the last slot, as with `--auto-rejoin`.
use varve_server::stepped::Request;
use varve_vfs::SimFs;

use super::{Event, World, at, start};
use crate::check::Checked;
use crate::cluster::clients::Asked;
use crate::cluster::slot::Standing;
use crate::cluster::{FaultBug, SLOTS, TICK};

pub(super) const REPLACEMENT: u64 = SLOTS;
const RETRY: u64 = 3 * TICK;

impl World<'_> {
    pub(super) fn is_reserved(&self, id: u64) -> bool {
        id == REPLACEMENT && self.plan.has_wipe()
    }

    pub(super) fn wipe(&mut self, id: u64) {
        // Before its first write, a member has nothing to lose.
        if !self.slots[at(id)]
            .running
            .as_ref()
            .is_some_and(|running| running.member.is_published())
        {
            return;
        }
        self.switch_off(id);
        let slot = &mut self.slots[at(id)];
        (slot.fs, slot.armed, slot.full) = (SimFs::new(), None, false);
        if self.plan.bug == Some(FaultBug::VoteAfterLogLoss) {
            slot.standing = Standing::Taken;
            self.queue.after(TICK, Event::Start(id));
        } else {
            self.lost = Some(id);
            self.queue.after(TICK, Event::Rejoin);
        }
    }

    pub(super) fn rejoin(&mut self) -> Checked {
        let Some(lost) = self.lost else {
            return Ok(());
        };
        self.queue.after(RETRY, Event::Rejoin);
        let Some(leader) = self.leader() else {
            return Ok(());
        };
        let learner = self
            .members_of(leader)
            .find(|(_, is_learner)| *is_learner)
            .map(|(id, _)| id);
        if self
            .members_of(leader)
            .any(|member| member == (REPLACEMENT, false))
        {
            self.lost = None;
            self.stats.rejoins += 1;
            return Ok(());
        }
        if self.slots[at(REPLACEMENT)].standing != Standing::Empty {
            return self.call(leader, Asked::Other, Request::Promote(REPLACEMENT));
        }
        // An operator has to free the only learner slot.
        if let Some(other) = learner.filter(|id| *id != REPLACEMENT && self.healing.is_some()) {
            let request = if other > SLOTS {
                Request::Remove(other)
            } else {
                Request::Promote(other)
            };
            return self.call(leader, Asked::Other, request);
        }
        let now = self.queue.now();
        let host = now / RETRY % self.plan.settings.members + 1;
        if self.slots[at(host)].paused_until > now || !self.wake(host, self.slots[at(host)].start) {
            return Ok(());
        }
        self.begin_call(host, Asked::Rejoin, |member, _| {
            member.replace_member(start::peer(lost).peer_urls, lost, REPLACEMENT)
        });
        self.settle(host)
    }
}
