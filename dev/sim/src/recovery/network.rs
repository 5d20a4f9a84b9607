//! The machines, and a network that delivers within a tick or not at all. Like the peer transport, it routes by URL.
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use varve_proto::raftpb::Snapshot;
use varve_raftnode::{Role, StateExport};
use varve_server::stepped::{Announcement, Call, Member, Peers, Reply, poll};

use super::machine::Machine;
use crate::cluster::TICK;
use crate::cluster::carry::Packet;

/// The timeout of a request.
const PATIENCE_TICKS: u32 = 12;
/// Two members can keep each other busy, as when a snapshot is rejected and sent again.
const ROUNDS_PER_TICK: u32 = 40;

pub(super) struct Network {
    pub(super) machines: Vec<Machine>,
    /// The clock of the server's long waits. It runs faster than Raft's, which keeps a run short.
    pub(super) clock: Duration,
}

impl Network {
    fn find(&self, url: &str) -> Option<usize> {
        let has_url = |machine: &Machine| machine.flags.initial_advertise_peer_url == url;
        self.machines.iter().position(has_url)
    }

    fn can_reach(&self, from: usize, to: usize) -> bool {
        from != to && !self.machines[from].is_isolated && !self.machines[to].is_isolated
    }

    /// The machine that `from` takes for the member `id`, if a member with that ID and cluster ID runs there.
    fn route(&self, from: usize, id: u64) -> Option<usize> {
        let running = self.machines[from].process.as_ref()?;
        let sender = running.process.member()?;
        let listed = sender
            .peer_urls(id)
            .and_then(|urls| self.find(urls.first()?));
        let to = listed.or_else(|| running.remotes.get(&id).copied())?;
        let receiver = self.machines[to].member()?;
        (self.can_reach(from, to) && receiver.ids() == (sender.ids().0, id)).then_some(to)
    }

    /// Advances the running members by one Raft tick.
    pub(super) fn tick(&mut self) {
        for running in self.machines.iter_mut().filter_map(|m| m.process.as_mut()) {
            running.process.join();
            if let Some(member) = running.process.member_mut() {
                member.advance(TICK);
                member.commit();
            }
        }
        self.exchange();
    }

    /// Runs the members until they are idle.
    pub(super) fn exchange(&mut self) {
        for _ in 0..ROUNDS_PER_TICK {
            if (0..self.machines.len()).filter(|at| self.run(*at)).count() == 0 {
                return;
            }
        }
    }

    /// Returns whether the member had work.
    fn run(&mut self, at: usize) -> bool {
        let machine = &mut self.machines[at];
        let Some(running) = &mut machine.process else {
            return false;
        };
        let Some(member) = running.process.member_mut() else {
            return false;
        };
        let mut had_work = false;
        for role in Role::ALL {
            if member.has_work(role) && !machine.disk.is_crashed() {
                member.step(role);
                had_work = true;
            }
        }
        let packets = std::mem::take(&mut *running.outbox.lock());
        had_work |= !packets.is_empty();
        for packet in packets {
            self.deliver(at, packet);
        }
        had_work
    }

    fn deliver(&mut self, from: usize, Packet { message, state, .. }: Packet) {
        let to = self.route(from, message.to);
        let Some(sender) = &self.machines[from].process else {
            return;
        };
        let mut receiver = to.and_then(|to| self.machines[to].member());
        if receiver.is_some_and(|member| member.has_removed(message.from)) {
            sender.process.notice_removal();
            receiver = None;
        }
        if let (Some(state), Some(member)) = (state, sender.process.member()) {
            let index = message.snapshot.as_ref().map_or(0, |s| s.metadata.index);
            receiver = receiver.filter(|receiver| receiver.receive_database(index, state));
            member
                .node()
                .report_snapshot(message.to, receiver.is_some());
        }
        if let (Some(receiver), Some(to)) = (receiver, to) {
            let sender_id = message.from;
            let _lost_if_full = receiver.node().receive(message);
            if let Some(running) = &mut self.machines[to].process {
                running.remotes.insert(sender_id, from);
            }
        }
    }

    /// Runs the members until `result` has a value, or the request times out.
    pub(super) fn wait<T>(&mut self, mut result: impl FnMut() -> Option<T>) -> Option<T> {
        for _ in 0..PATIENCE_TICKS {
            for _ in 0..3 {
                if let Some(value) = result() {
                    return Some(value);
                }
                self.exchange();
            }
            self.tick();
        }
        None
    }

    pub(super) fn export(&mut self, at: usize) -> Option<(Snapshot, StateExport)> {
        let exported = Arc::new(Mutex::new(None));
        let slot = Arc::clone(&exported);
        let done = Box::new(move |export: Result<_, _>| *slot.lock() = Some(export.ok()));
        self.machines[at].member()?.node().export(done).ok()?;
        self.wait(|| exported.lock().take())?
    }

    /// The peers of the process on machine `from`.
    pub(super) fn peers_of(&mut self, from: usize) -> Reach<'_> {
        Reach {
            network: self,
            from,
        }
    }
}

pub(super) struct Reach<'a> {
    network: &'a mut Network,
    from: usize,
}

impl Reach<'_> {
    fn at(&self, url: &str) -> Option<usize> {
        let is_reachable = |to: &usize| self.network.can_reach(self.from, *to);
        self.network.find(url).filter(is_reachable)
    }
}

impl Peers for Reach<'_> {
    fn member(&self, url: &str) -> Option<&Member> {
        self.network.machines[self.at(url)?].member()
    }

    fn export(&mut self, url: &str) -> Option<(Snapshot, StateExport)> {
        self.network.export(self.at(url)?)
    }

    fn announcement(&self, url: &str) -> Option<Announcement> {
        let process = &self.network.machines[self.at(url)?]
            .process
            .as_ref()?
            .process;
        process.member().is_none().then(|| process.announcement())
    }

    fn complete(&mut self, mut call: Call) -> Option<Reply> {
        self.network.wait(|| poll(&mut call))
    }

    fn is_connected(&self, url: &str, id: u64) -> bool {
        let route = |host| self.network.route(host, id);
        self.at(url).and_then(route).is_some()
    }

    fn listed_for(&self, url: &str, id: u64) -> Duration {
        let since = || {
            self.network.machines[self.at(url)?]
                .process
                .as_ref()?
                .listed
                .get(&id)
        };
        since().map_or(Duration::ZERO, |since| {
            self.network.clock.saturating_sub(*since)
        })
    }
}
