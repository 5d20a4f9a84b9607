//! The plan's actions.

use bytes::Bytes;
use varve_raftnode::membership::Member as Peer;
use varve_server::stepped::Request;
use varve_vfs::{CrashRule, Fault, SimFs};

use super::{Event, Turn, WATCH_INTERVAL, World, at};
use crate::check::Checked;
use crate::cluster::clients::Asked;
use crate::cluster::plan::Action;
use crate::cluster::slot::{Armed, Standing, url};
use crate::cluster::watches::Session;
use crate::cluster::{FaultBug, SLOTS, TICK, Who};
use crate::history::Span;

/// A cluster keeps at least so many voters: with two, each is needed by the other even to leave.
const LEAST_VOTERS: usize = 3;

/// An entry of a member list.
#[derive(Debug)]
pub(super) struct Listed {
    pub(super) id: u64,
    /// The machine at its address, if there is one.
    pub(super) slot: Option<u64>,
    pub(super) url: String,
    pub(super) is_learner: bool,
}

pub(super) fn add_learner(address: u64) -> Request {
    Request::AddLearner(Peer {
        peer_urls: vec![url(address)],
        is_learner: true,
        ..Peer::default()
    })
}

impl World<'_> {
    pub(super) fn act(&mut self, number: usize) -> Checked {
        let plan = self.plan;
        let action = &plan.actions[number].action;
        let now = self.queue.now();
        self.trace.note(&[6, now, number as u64]);
        self.trace.line(now, format_args!("-- {action}"));
        match *action {
            Action::Client { at, ref op } => match self.clients.ask(op, now) {
                Some((asked, request)) => self.call(self.resolve(at), asked, request),
                None => Ok(()),
            },
            Action::Watch {
                at,
                key,
                all,
                previous,
                from_start,
            } => {
                let span = if all {
                    Span::Prefix(Bytes::new())
                } else {
                    Span::Key(Bytes::from(format!("k{key}")))
                };
                let number = self.watches.len();
                let from = i64::from(from_start) * 2;
                let session = Session::new(number, span, previous, from, self.resolve(at));
                self.watches.push(session);
                self.queue.after(WATCH_INTERVAL, Event::Watch(number));
                Ok(())
            }
            Action::MoveWatch { watch, to } => {
                let count = self.watches.len() as u64;
                if let Some(watch) = watch.checked_rem(count)
                    && let Ok(watch) = usize::try_from(watch)
                {
                    self.watches[watch].leave();
                    self.watches[watch].slot = to;
                }
                Ok(())
            }
            Action::MoveLeader { at, to } => {
                let numbers = &self.plan.settings.numbers;
                let election = numbers.tick_ms * numbers.election_ticks;
                self.handing_over = self.queue.now() + election;
                self.sites.chosen.push(to);
                self.administer_member(self.resolve(at), to, Request::MoveLeader)
            }
            Action::Join { at } => self.join(self.resolve(at)),
            Action::Promote { at } => {
                let leader = self.resolve(at);
                let mut members = self.members_of(leader).into_iter();
                match members.find(|member| member.is_learner && member.slot.is_some()) {
                    Some(learner) => self.call(leader, Asked::Other, Request::Promote(learner.id)),
                    None => Ok(()),
                }
            }
            Action::Visit { at, next } => self.visit(self.resolve(at), next),
            Action::Leave { at, who } => self.leave(self.resolve(at), who),
            Action::Kill { at, down } => {
                self.kill(self.resolve(at), down);
                Ok(())
            }
            Action::Stop { at, down } => self.shut_down(self.resolve(at), Some(down)),
            Action::FillDisk { at, spare } => {
                self.fill_disk(self.resolve(at), spare);
                Ok(())
            }
            Action::RejectSnapshots { at } => {
                self.backoff.rejecting.insert(self.resolve(at));
                Ok(())
            }
            Action::Crash {
                at,
                ops,
                rule,
                down,
            } => {
                let id = self.resolve(at);
                if ops == 0 {
                    self.crash(id, rule, down);
                } else if self.slot(id).running.is_some() {
                    self.arm(id, ops, Fault::Crash, rule, down);
                }
                Ok(())
            }
            Action::FailDisk {
                at,
                ops,
                fault,
                down,
            } => {
                let id = self.resolve(at);
                if self.slot(id).running.is_some() {
                    self.arm(id, ops, fault, CrashRule::Subset, down);
                }
                Ok(())
            }
            Action::SpoilPage { at, page } => {
                self.spoil_page(self.resolve(at), page);
                Ok(())
            }
            Action::Wipe { at } => {
                self.lose_member(self.resolve(at));
                Ok(())
            }
            Action::FalseAlarm { at } => {
                if let Some(leader) = self.leader().and_then(|leader| self.member(leader)) {
                    self.schedule(self.resolve(at), 0, Turn::Down(leader.ids().1));
                }
                Ok(())
            }
            Action::Partition { side } => {
                self.net.partition(side);
                Ok(())
            }
            Action::Isolate { at, deaf, mute } => {
                let id = self.resolve(at);
                for other in (1..=SLOTS).filter(|other| *other != id) {
                    if deaf {
                        self.net.cut(other, id);
                    }
                    if mute {
                        self.net.cut(id, other);
                    }
                }
                Ok(())
            }
            Action::Cut { from, to } => {
                self.net.cut(from, to);
                Ok(())
            }
            Action::Mend => {
                self.net.mend();
                Ok(())
            }
            Action::Pause { at: who, time } => {
                let id = self.resolve(who);
                if self.member(id).is_some() {
                    self.slots[at(id)].paused_until = now + time;
                }
                Ok(())
            }
            Action::SlowDisk { at: who, times } => {
                let id = self.resolve(who);
                self.slots[at(id)].slowness = times;
                Ok(())
            }
            Action::StallDisk { at: who, time } => {
                let id = self.resolve(who);
                self.slots[at(id)].disk_stalls_until = now + time;
                Ok(())
            }
            Action::Deschedule { at, time } => {
                self.deschedule(self.resolve(at), time);
                Ok(())
            }
            Action::Recovery { episode, seed } => self.run_episode(episode, seed),
            Action::Archive { event, seed } => self.run_archive_event(event, seed),
            Action::Downgrade { at } => {
                self.call(self.resolve(at), Asked::Other, Request::Downgrade)
            }
            Action::Exchange { at, down } => self.exchange(self.resolve(at), down),
            Action::Account { at, by, change } => {
                self.change_accounts(self.resolve(at), by, change)
            }
        }
    }

    /// The members that the one in slot `id` lists.
    pub(super) fn members_of(&self, id: u64) -> Vec<Listed> {
        let Some(member) = self.member(id) else {
            return Vec::new();
        };
        let listed = |peer: &Peer| Listed {
            id: peer.id,
            slot: self.find(id, &peer.peer_urls[0]),
            url: peer.peer_urls[0].clone(),
            is_learner: peer.is_learner,
        };
        member.cluster().members().map(listed).collect()
    }

    /// The ID that the leader of its history lists at the address of a slot.
    pub(super) fn listed_id(&self, id: u64) -> Option<u64> {
        let mut members = self.members_of(self.reign(id)?.1).into_iter();
        members
            .find(|member| member.slot == Some(id))
            .map(|member| member.id)
    }

    /// Sends `host` a request about the member that it lists in slot `id`.
    fn administer_member(&mut self, host: u64, id: u64, request: fn(u64) -> Request) -> Checked {
        match self
            .members_of(host)
            .iter()
            .find(|member| member.slot == Some(id))
        {
            Some(member) => self.call(host, Asked::Other, request(member.id)),
            None => Ok(()),
        }
    }

    /// The next empty slot's member is to learn.
    fn join(&mut self, leader: u64) -> Checked {
        match self
            .slots
            .iter()
            .find(|slot| slot.standing == Standing::Empty)
        {
            Some(slot) => self.call(leader, Asked::Join(slot.id), add_learner(slot.id)),
            None => Ok(()),
        }
    }

    /// A learner that nobody starts comes, and goes at once.
    pub(super) fn visit(&mut self, at: u64, next: u64) -> Checked {
        let address = SLOTS + 1 + self.clients.number() % 200;
        self.call(at, Asked::Visit(address, next), add_learner(address))
    }

    fn leave(&mut self, leader: u64, who: Who) -> Checked {
        let (id, members) = (self.resolve(who), self.members_of(leader));
        let voters = members.iter().filter(|member| !member.is_learner);
        if voters.clone().count() <= LEAST_VOTERS
            && voters.into_iter().any(|voter| voter.slot == Some(id))
        {
            return Ok(());
        }
        self.administer_member(leader, id, Request::Remove)
    }

    pub(super) fn deschedule(&mut self, id: u64, time: u64) {
        if let Some(running) = self.running_mut(id) {
            running.deschedule = Some(time);
        }
    }

    /// Ends the process, and empties the machine's disk.
    pub(super) fn wipe(&mut self, id: u64) {
        self.stop(id);
        let slot = self.slot_mut(id);
        (slot.fs, slot.armed, slot.full) = (SimFs::new(), None, false);
        (slot.is_touched, slot.has_latent_damage) = (true, false);
        self.log(format_args!("{id} is wiped"));
    }

    /// A member loses its data directory, and has to rejoin by itself.
    fn lose_member(&mut self, id: u64) {
        // Before it is published, its peers cannot know that it has run.
        let is_known = |peer: u64| {
            self.member(peer).is_some_and(|peer| {
                peer.cluster()
                    .members()
                    .all(|member| member.is_learner || !member.client_urls.is_empty())
            })
        };
        if self.slot(id).serving().is_some() && self.founders().all(is_known) {
            self.wipe(id);
            self.slot_mut(id).flags.auto_rejoin = self.plan.bug != Some(FaultBug::VoteAfterLogLoss);
            self.lost = Some(id);
            self.start_after(id, TICK);
        }
    }

    /// The disk of a member has so many bytes left.
    fn fill_disk(&mut self, id: u64, spare: u64) {
        let slot = &mut self.slots[at(id)];
        if slot.running.is_some() && !slot.full {
            slot.full = true;
            let used = slot.fs.used_bytes();
            slot.fs.limit_space(Some(used + spare));
        }
    }

    /// Commits a member's batch. A crash that is armed for this commit alone hits only a long one, which rewrites files.
    pub(super) fn commit(&mut self, id: u64) {
        let slot = self.slot(id);
        let is_at_risk = self.plan.settings.interrupts_rewrites
            && self.healing.is_none()
            && slot.engine == varve_server::EngineKind::Lsm
            && slot.armed.is_none();
        if is_at_risk {
            let (ops, rule) = (self.rng.between(4, 80), self.rng.pick(&CrashRule::ALL));
            self.arm(id, ops, Fault::Crash, rule, TICK);
        }
        if let Some(member) = self.member(id) {
            member.commit();
            let is_deferred = member.store().backend().deferred_by().is_some();
            self.stats.deferred_commits += u64::from(is_deferred);
        }
        let slot = self.slot_mut(id);
        if is_at_risk && !slot.fs.is_crashed() {
            slot.armed = None;
            slot.fs.heal();
        }
    }

    /// The disk of a member will fail.
    pub(super) fn arm(&mut self, id: u64, ops: u64, fault: Fault, rule: CrashRule, down: u64) {
        let slot = &mut self.slots[at(id)];
        if slot.armed.is_none() {
            let op = slot.fs.op_count() + ops - 1;
            slot.armed = Some(Armed { op, rule, down });
            slot.fs.fail_at(op, fault);
        }
    }
}
