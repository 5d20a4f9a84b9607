//! Carries Raft messages. Like the peer transport, it routes by URL and drops messages from another cluster.

use varve_proto::raftpb::{Message, MessageType};
use varve_raftnode::StateExport;
use varve_raftnode::transport::ReceiveError;
use varve_server::stepped::Member;

use super::{Event, World};
use crate::check::Checked;
use crate::cluster::FaultBug;
use crate::cluster::carry::Packet;

/// How much longer a database is under way than a message.
const TRANSFER_TIME: u64 = 20;

impl World<'_> {
    /// The slot with this peer URL on the network of `from`.
    pub(super) fn find(&self, from: u64, url: &str) -> Option<u64> {
        let network = self.slot(from).network;
        let mut slots = self.slots.iter();
        slots
            .find(|slot| slot.flags.initial_advertise_peer_url == url && slot.network == network)
            .map(|slot| slot.id)
    }

    pub(super) fn is_isolated(&self, from: u64, to: u64) -> bool {
        self.slot(from).is_isolated || self.slot(to).is_isolated
    }

    /// The slot that `from` takes for the member `id`.
    fn route(&self, from: u64, id: u64) -> Option<u64> {
        let running = self.slot(from).running.as_ref()?;
        match running.process.member()?.peer_urls(id) {
            Some(urls) => self.find(from, urls.first()?),
            None => running.remotes.get(&id).copied(),
        }
    }

    pub(super) fn report_connections(&self, from: u64) {
        let Some(member) = self.member(from) else {
            return;
        };
        let is_connected = |id, to| {
            let ids = self.member(to).map(Member::ids);
            ids == Some((member.ids().0, id))
                && !self.net.is_cut(from, to)
                && !self.is_isolated(from, to)
        };
        member.set_connected(|id| self.route(from, id).is_some_and(|to| is_connected(id, to)));
    }

    pub(super) fn send(&mut self, from: u64, mut message: Message, state: Option<StateExport>) {
        if let Some(bug) = self.plan.bug {
            if bug == FaultBug::LearnerReadWithoutIndex && self.answers_read_locally(from, &message)
            {
                return;
            }
            bug.alter(&mut message);
        }
        let slot = self.slot(from);
        let cluster = slot
            .running
            .as_ref()
            .and_then(|running| running.process.member())
            .map_or(0, |member| member.ids().0);
        let to = self.route(from, message.to).filter(|to| *to != from);
        let packet = Packet {
            from,
            to: to.unwrap_or(from),
            cluster,
            history: slot.history,
            start: slot.start,
            message,
        };
        let Some(to) = to else {
            return self.lost(&packet);
        };
        let fate = self.net.send(from, to);
        match fate.second {
            // No transport repeats a forwarded proposal or a database.
            Some(delay) if state.is_none() && packet.message.r#type() != MessageType::MsgProp => {
                self.queue
                    .after(delay, Event::Deliver(Box::new(packet.clone())));
            }
            // The network had counted on it.
            Some(_) => drop(self.net.arrive(from, to)),
            None => {}
        }
        let Some(mut delay) = fate.first else {
            return self.lost(&packet);
        };
        if let Some(state) = state {
            delay += TRANSFER_TIME;
            self.stats.snapshots_sent += 1;
            self.transfers.insert((to, from, packet.start), state);
        }
        self.queue.after(delay, Event::Deliver(Box::new(packet)));
    }

    pub(super) fn deliver(&mut self, packet: Packet) -> Checked {
        let (from, to, message) = (packet.from, packet.to, &packet.message);
        // A restore takes no time here, but in reality no message outlives one.
        let is_whole = self.net.arrive(from, to)
            && !self.is_isolated(from, to)
            && self.slot(from).history == packet.history;
        self.wake(to);
        let kind = u64::from(message.r#type.cast_unsigned());
        self.trace.note(&[
            from << 8 | to,
            self.queue.now(),
            kind,
            message.term,
            message.index,
            u64::from(is_whole),
        ]);
        let state = message.snapshot.as_ref().map(|snapshot| {
            (
                snapshot.metadata.index,
                self.transfers.remove(&(to, from, packet.start)),
            )
        });
        if let Some(running) = self.slot(to).running.as_ref()
            && is_whole
            && running.process.member().is_none()
        {
            let sender = &self.slot(from).flags.initial_advertise_peer_url;
            running
                .process
                .receive_early(packet.cluster, sender, message);
        }
        let Some(member) = self
            .member(to)
            .filter(|member| is_whole && member.ids() == (packet.cluster, message.to))
        else {
            self.lost(&packet);
            return Ok(());
        };
        let is_snapshot = state.is_some();
        let is_rejected = is_snapshot && self.rejects_snapshots(to);
        let has_database = state.is_none_or(|(index, state)| {
            !is_rejected && state.is_some_and(|state| member.receive_database(index, state))
        });
        let (sender, receiver) = (message.from, message.to);
        let term = message.term;
        // A full mailbox loses messages, as networks do.
        let received = has_database.then(|| member.host().receive(packet.message));
        if is_rejected {
            self.check_backoff(from, term, receiver)?;
        }
        self.stats.delivered += 1;
        if let Some(running) = self.running_mut(to) {
            running.remotes.insert(sender, from);
        }
        if is_snapshot {
            self.slot_mut(to).received = self.now();
            self.stats.snapshots_received += u64::from(has_database);
            self.log(format_args!(
                "snapshot from {from} to {to}, complete: {has_database}"
            ));
        }
        if let Some(member) = self
            .member(from)
            .filter(|_| self.slot(from).start == packet.start)
        {
            if is_snapshot {
                let is_ignored = self.plan.bug == Some(FaultBug::RejectionIgnored);
                member
                    .host()
                    .report_snapshot(receiver, has_database || is_ignored);
            }
            if matches!(received, Some(Err(ReceiveError::Removed))) {
                member.host().removed_by(receiver);
            }
        }
        self.settle(to)
    }

    /// A packet is gone, and its sender is told, as far as it would notice: streams break, pipes do not.
    fn lost(&mut self, packet: &Packet) {
        let is_snapshot = packet.message.r#type() == MessageType::MsgSnap;
        if is_snapshot {
            self.transfers
                .remove(&(packet.to, packet.from, packet.start));
        }
        match self
            .member(packet.from)
            .filter(|_| self.slot(packet.from).start == packet.start)
        {
            Some(member) if is_snapshot => member.host().report_snapshot(packet.message.to, false),
            Some(member) if packet.message.index & 1 == 1 => {
                member.host().report_unreachable(packet.message.to);
            }
            _ => {}
        }
    }
}
