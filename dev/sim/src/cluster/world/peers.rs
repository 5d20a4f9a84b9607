//! Carries requests to peer URLs: those of running members, and those of a process that starts or exits.
use varve_proto::raftpb::Snapshot;
use varve_raftnode::StateExport;
use varve_server::stepped::{Announcement, Call, Member, PeerMessage, Peers, Reply, poll};

use super::{Event, World};
use crate::check::{Checked, Violation};
use crate::cluster::{FaultBug, SLOTS, TICK};

/// How long a process that starts or exits waits for a response.
const PATIENCE: u64 = 100 * TICK;

impl World<'_> {
    pub(super) fn send_peer_message(&mut self, from: u64, message: PeerMessage) {
        self.stats.peer_requests += 1;
        let Some(to) = self.find(from, message.url()) else {
            return;
        };
        let fate = self.net.send(from, to);
        if fate.second.is_some() {
            self.net.arrive(from, to);
        }
        match fate.first {
            Some(delay) => self
                .queue
                .after(delay, Event::Peer(from, to, Box::new(message))),
            None => message.lose(),
        }
    }

    pub(super) fn deliver_peer_message(
        &mut self,
        from: u64,
        to: u64,
        message: PeerMessage,
    ) -> Checked {
        self.trace.note(&[9, from << 8 | to, self.queue.now()]);
        if !self.net.arrive(from, to) || self.is_isolated(from, to) {
            message.lose();
        } else if self.wake(to)
            && let Some(member) = self.member(to)
        {
            member.receive_peer_message(message, &self.slot(from).flags.initial_advertise_peer_url);
            self.settle(to)?;
        }
        Ok(())
    }

    /// Runs a step of the process in slot `from`. The world continues while that waits for a peer.
    pub(super) fn with_peers<T>(
        &mut self,
        from: u64,
        step: impl FnOnce(&mut dyn Peers) -> T,
    ) -> Result<T, Violation> {
        self.is_blocked = true;
        let mut reach = Reach {
            world: self,
            from,
            checked: Ok(()),
        };
        reach.wake_all();
        let result = step(&mut reach);
        let checked = reach.checked;
        self.is_blocked = false;
        checked.map(|()| result)
    }
}

struct Reach<'a, 'p> {
    world: &'a mut World<'p>,
    from: u64,
    checked: Checked,
}

impl Reach<'_, '_> {
    fn slot(&self, url: &str) -> Option<u64> {
        let Self { world, from, .. } = self;
        world.find(*from, url).filter(|to| {
            let is_down = world.net.is_cut(*from, *to)
                || world.is_isolated(*from, *to)
                || world.slot(*to).paused_until > world.now();
            !is_down && (world.plan.bug != Some(FaultBug::VoteAfterLogLoss) || world.lost.is_none())
        })
    }

    fn wake_all(&mut self) {
        for id in 1..=SLOTS {
            self.world.wake(id);
        }
    }

    fn wait(&mut self, mut call: Call) -> Result<Option<Reply>, Violation> {
        self.checked.clone()?;
        for id in 1..=SLOTS {
            if self.world.wake(id) {
                self.world.settle(id)?;
            }
        }
        self.world.run_until(PATIENCE, |_| poll(&mut call))
    }
}

impl Peers for Reach<'_, '_> {
    fn member(&self, url: &str) -> Option<&Member> {
        self.world.member(self.slot(url)?)
    }

    /// The peer's handler exports its database.
    fn export(&mut self, _: &str) -> Option<(Snapshot, StateExport)> {
        None
    }

    fn announcement(&self, url: &str) -> Option<Announcement> {
        let process = &self.world.slot(self.slot(url)?).running.as_ref()?.process;
        process.member().is_none().then(|| process.announcement())
    }

    fn complete(&mut self, call: Call) -> Option<Reply> {
        let reply = self
            .wait(call)
            .map_err(|violation| self.checked = Err(violation));
        self.wake_all();
        reply.ok()?
    }
}
