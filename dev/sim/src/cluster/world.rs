//! A cluster under a plan: takes events off the queue, moves members, tells the checkers.
//!
//! # Invariants
//! 1. Nothing depends on anything but the plan: no clock, no order of a hash table, no address.
//! 2. Members reach each other by the network only, and their past by their disks only. Whatever a process
//!    held is gone when it ends, what was on its way from it included.
//!
//! Members are named by their slots here. Their member IDs follow from their flags, or come from the cluster.

mod act;
mod archive;
mod backoff;
mod corruption;
mod heal;
mod histories;
mod network;
mod peers;
mod recovery;
mod releases;
mod requests;
mod sites;
mod start;
mod users;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use varve_raftnode::{Role, StateExport, Status};
use varve_server::stepped::{Member, PeerMessage, Seeded, poll};

use self::histories::History;
use super::carry::Packet;
use super::clients::Clients;
use super::plan::{Action, ActionSet, Plan, Who};
use super::report::{Outcome, Stats};
use super::slot::{Running, Slot, Standing};
use super::watches::Session;
use super::{SLOTS, TICK};
use crate::check::{Checked, Property, Violation};
use crate::net::Net;
use crate::queue::Queue;
use crate::rng::{Rng, draw};
use crate::schedule::Counted as _;
use crate::trace::Trace;

/// No schedule needs as many events: one that does goes round in circles.
const MAX_EVENTS: u64 = 1_000_000;

/// Time between two looks of a watching client.
const WATCH_INTERVAL: u64 = 35;

/// What can happen next.
#[derive(Debug)]
enum Event {
    /// To the process of a slot and a start.
    Process(u64, u64, Turn),
    Deliver(Box<Packet>),
    /// A request to a peer URL or its response, from one slot to another.
    Peer(u64, u64, Box<PeerMessage>),
    Act(usize),
    /// A client's patience is at its end.
    GiveUp(u64),
    /// A watching client looks.
    Watch(usize),
    /// A member, or its disk, may go on.
    Resume(u64),
    /// Only moves the clock.
    Alarm,
}

#[derive(Clone, Copy, Debug)]
enum Turn {
    /// Creates the process, or continues its start.
    Start,
    Exit,
    Tick,
    Work(Role),
    /// Ends a descheduling.
    Continue,
    Commit,
    Background,
    /// It notices that the process of this member ID is gone.
    Down(u64),
}

/// A cluster.
pub(super) struct World<'a> {
    plan: &'a Plan,
    seeded: Seeded,
    queue: Queue<Event>,
    /// The queue's time, for witnesses and archivers.
    clock: Arc<AtomicU64>,
    net: Net,
    slots: Vec<Slot>,
    /// What members have to do that stand still, with the time until which each waits, in order.
    held: BTreeMap<u64, Vec<(u64, Event)>>,
    histories: Vec<History>,
    clients: Clients,
    watches: Vec<Session>,
    /// Databases on their way, by receiver, sender and the sender's start.
    transfers: BTreeMap<(u64, u64, u64), StateExport>,
    trace: Trace,
    stats: Stats,
    /// The draws of the current episode.
    rng: Rng,
    /// Whether a process that starts or exits is waiting for a peer. Other starts and exits are deferred meanwhile.
    is_blocked: bool,
    /// Since when faults are over.
    healing: Option<u64>,
    /// A write that began after the end of faults was acknowledged.
    late_acknowledged: bool,
    /// Until when a leader may be handing over to somebody who does not come.
    handing_over: u64,
    /// Learners that were added and removed again after the end of faults.
    visits: u64,
    /// The member that was wiped, until it is a voter again.
    lost: Option<u64>,
    backoff: backoff::Backoff,
    sites: sites::Sites,
    recovery: recovery::Recovery,
    archive: archive::Archiving,
}

impl<'a> World<'a> {
    pub(super) fn new(plan: &'a Plan, seeded: Seeded, lines: usize) -> Self {
        Self {
            plan,
            seeded,
            queue: Queue::default(),
            clock: Arc::default(),
            net: Net::new(plan.seed, SLOTS, plan.settings.weather),
            slots: (1..=SLOTS)
                .map(|id| Slot::new(id, &plan.settings))
                .collect(),
            held: BTreeMap::new(),
            histories: vec![History::new(plan.set)],
            clients: Clients::default(),
            watches: Vec::new(),
            transfers: BTreeMap::new(),
            trace: Trace::new(lines),
            stats: Stats::one(),
            rng: Rng::new(!plan.seed << 7),
            is_blocked: false,
            healing: None,
            late_acknowledged: false,
            handing_over: 0,
            visits: 0,
            lost: None,
            backoff: backoff::Backoff::default(),
            sites: sites::Sites::default(),
            recovery: recovery::Recovery::default(),
            archive: archive::Archiving::new(plan.seed),
        }
    }

    /// Carries out the plan.
    pub(super) fn run(mut self) -> Outcome {
        let violation = self.run_to_the_end().err();
        self.stats.time = self.now();
        let applied = self.ledger(1).last();
        let revision = self.ledger(1).history.last();
        (self.stats.applied, self.stats.revisions) = (applied, revision.cast_unsigned());
        if let Some(violation) = &violation {
            self.log(format_args!("-- {violation}"));
        }
        Outcome {
            violation,
            hash: self.trace.hash(),
            stats: self.stats,
            lines: self.trace.into_lines(),
        }
    }

    fn run_to_the_end(&mut self) -> Checked {
        for id in self.founders() {
            self.slot_mut(id).standing = Standing::Taken;
            self.start_after(id, 0);
        }
        // Episodes run the world themselves, so they cannot be events.
        let (plan, mut episodes) = (self.plan, Vec::new());
        for (number, timed) in plan.actions.iter().enumerate() {
            match timed.action {
                _ if timed.time >= plan.end => {}
                Action::Recovery { .. } | Action::Archive { .. } => {
                    episodes.push((timed.time, number));
                }
                _ => self.queue.at(timed.time, Event::Act(number)),
            }
        }
        for (time, number) in episodes {
            self.run_for(time.saturating_sub(self.now()))?;
            self.act(number)?;
        }
        self.run_for(plan.end.saturating_sub(self.now()))?;
        match plan.set {
            ActionSet::Faults => self.heal()?,
            ActionSet::Recovery => self.finish_recovery()?,
            ActionSet::Archive => self.heal_archive()?,
        }
        self.check_histories()
    }

    fn run_for(&mut self, time: u64) -> Checked {
        self.run_until(time, |_| None::<()>).map(drop)
    }

    /// Handles events until `result` has a value, or for `patience`.
    fn run_until<T>(
        &mut self,
        patience: u64,
        mut result: impl FnMut(&mut Self) -> Option<T>,
    ) -> Result<Option<T>, Violation> {
        let deadline = self.now() + patience;
        self.queue.at(deadline, Event::Alarm);
        loop {
            let value = result(self);
            if value.is_some() || self.now() >= deadline {
                return Ok(value);
            }
            self.stats.events += 1;
            match self
                .queue
                .next_event()
                .filter(|_| self.stats.events <= MAX_EVENTS)
            {
                Some(event) => self.happen(event)?,
                None => return Err(Violation::new(Property::Recovery, "event limit exceeded")),
            }
        }
    }

    fn happen(&mut self, event: Event) -> Checked {
        self.clock.store(self.now(), Ordering::Relaxed);
        // Who stands still does what happened meanwhile later, in the same order; so does a disk.
        if let Some(id) = event.member() {
            let slot = self.slot(id);
            let mut until = slot.paused_until;
            if event.writes() {
                until = until.max(slot.disk_stalls_until);
            }
            if until > self.now() {
                self.hold(id, until, event);
                return Ok(());
            }
        }
        match event {
            Event::Process(id, start, turn) if self.slot(id).start == start => {
                self.take_turn(id, turn)?;
            }
            Event::Deliver(packet) => self.deliver(*packet)?,
            Event::Peer(from, to, message) => self.deliver_peer_message(from, to, *message)?,
            Event::Act(number) => self.act(number)?,
            Event::GiveUp(number) => self.give_up(number)?,
            Event::Watch(number) => self.look_at_watch(number)?,
            Event::Resume(id) => self.resume(id),
            Event::Process(..) | Event::Alarm => {}
        }
        Ok(())
    }

    fn take_turn(&mut self, id: u64, turn: Turn) -> Checked {
        match turn {
            Turn::Start | Turn::Exit if self.is_blocked => {
                self.schedule(id, TICK / 2, turn);
                return Ok(());
            }
            Turn::Start => return self.start(id),
            Turn::Exit => return self.exit(id),
            _ => self.wake(id),
        };
        let (settings, slot) = (&self.plan.settings, &mut self.slots[at(id)]);
        let Some(running) = slot.running.as_deref_mut() else {
            return Ok(());
        };
        let Some(member) = running.process.member_mut() else {
            return Ok(());
        };
        match turn {
            Turn::Tick => {
                self.check_store(id)?;
                self.report_connections(id);
                self.note_forgery(id);
                self.step_archiver(id)?;
                self.schedule(id, TICK, turn);
            }
            Turn::Work(role) => {
                running.called[position(role)] = false;
                match running.deschedule.filter(|_| role == Role::Raft) {
                    Some(time) if member.step_until_sent() => {
                        running.deschedule = None;
                        self.stats.descheduled += 1;
                        self.schedule(id, time, Turn::Continue);
                    }
                    Some(_) => {}
                    None => member.step(role),
                }
            }
            Turn::Continue => member.resume(),
            Turn::Commit => {
                self.commit(id);
                self.schedule(id, settings.commit_interval + self.lateness(id), turn);
            }
            Turn::Background => {
                if let Err(error) = member.background()
                    && !slot.may_be_unreadable()
                {
                    return Err(failure(id, error));
                }
                self.schedule(id, settings.background_interval, turn);
            }
            Turn::Down(peer) => member.host().report_down(peer),
            Turn::Start | Turn::Exit => {}
        }
        self.settle(id)
    }

    fn schedule(&mut self, id: u64, delay: u64, turn: Turn) {
        self.queue
            .after(delay, Event::Process(id, self.slot(id).start, turn));
    }

    fn hold(&mut self, id: u64, until: u64, event: Event) {
        let held = self.held.entry(id).or_default();
        let is_awaited = held.last().is_some_and(|(time, _)| *time == until);
        held.push((until, event));
        if !is_awaited {
            self.queue.at(until, Event::Resume(id));
        }
    }

    /// What a member had to leave happens now, unless it still has to wait.
    fn resume(&mut self, id: u64) {
        for (_, event) in self.held.remove(&id).unwrap_or_default() {
            self.queue.after(0, event);
        }
    }

    /// Moves a member's clock to now. Returns false if there is none, or if it is paused.
    fn wake(&mut self, id: u64) -> bool {
        let (now, slot) = (self.queue.now(), &mut self.slots[at(id)]);
        let Some(running) = slot
            .running
            .as_deref_mut()
            .filter(|_| slot.paused_until <= now)
        else {
            return false;
        };
        let Some(member) = running.process.member_mut() else {
            return false;
        };
        member.advance(now - std::mem::replace(&mut running.clock, now));
        true
    }

    /// After anything a member did: runs its tasks, answers clients, takes what it sends, calls its roles to work, and
    /// looks whether all is as it must be.
    fn settle(&mut self, id: u64) -> Checked {
        self.check_witness(id)?;
        self.answer_clients(id)?;
        let Some(running) = self.running_mut(id) else {
            return Ok(());
        };
        let has_stopped = running
            .stopping
            .take_if(|call| poll(call).is_some())
            .is_some();
        let Some(member) = running.process.member_mut() else {
            return Ok(());
        };
        member.go_on_looking();
        let requests = member.take_peer_messages();
        let mut idle = Role::ALL.map(|role| member.has_work(role));
        for (idle, called) in idle.iter_mut().zip(&mut running.called) {
            *idle = *idle && !std::mem::replace(called, true);
        }
        running.process.join();
        let messages = std::mem::take(&mut *running.outbox.lock());
        for (message, state) in messages {
            self.send(id, message, state);
        }
        for request in requests {
            self.send_peer_message(id, request);
        }
        for (role, _) in Role::ALL.into_iter().zip(idle).filter(|(_, idle)| *idle) {
            let delay = self.delay(id, role);
            self.schedule(id, delay, Turn::Work(role));
        }
        if has_stopped {
            self.schedule(id, 0, Turn::Exit);
        }
        self.check_member(id)
    }

    fn check_witness(&self, id: u64) -> Checked {
        let slot = self.slot(id);
        match slot
            .running
            .as_ref()
            .and_then(|running| running.objection.lock().take())
        {
            Some(violation)
                if violation.property == Property::NoFailure && slot.may_be_unreadable() =>
            {
                Ok(())
            }
            // Of a disk without power nothing can be read.
            Some(violation) if !slot.fs.is_crashed() => Err(violation),
            _ => Ok(()),
        }
    }

    /// How long a role lets its work wait.
    fn delay(&mut self, id: u64, role: Role) -> u64 {
        let settings = &self.plan.settings;
        let slot = &mut self.slots[at(id)];
        slot.delays += 1;
        let (low, high) = match role {
            Role::Raft => return 0,
            Role::Wal => settings.disk_delay,
            Role::Apply => settings.apply_delay,
            Role::Snapshot => settings.snapshot_delay,
        };
        let roll = draw(self.plan.seed, DELAYS + id, slot.delays);
        let delay = low + roll % (high - low + 1);
        match role {
            Role::Wal => delay * slot.slowness,
            Role::Snapshot => delay + self.lateness(id),
            _ => delay,
        }
    }

    /// By how much longer than otherwise a slow disk lets a file wait.
    fn lateness(&self, id: u64) -> u64 {
        self.plan.settings.disk_delay.1 * (self.slot(id).slowness - 1)
    }

    /// A member does not outlive its store: whoever found out, the next tick finds it gone.
    fn check_store(&mut self, id: u64) -> Checked {
        let now = self.now();
        let has_failed = self.member(id).is_some_and(|member| {
            member.store().failure().is_some() && member.has_work(Role::Raft)
        });
        let running = self.running_mut(id).filter(|_| has_failed);
        match running.map(|running| *running.store_failed.get_or_insert(now)) {
            Some(since) if since < now => {
                Err(failure(id, "keeps running although its store has failed"))
            }
            _ => Ok(()),
        }
    }

    /// Terms and indexes do not go back, and a process that has ended exits.
    fn check_member(&mut self, id: u64) -> Checked {
        let now = self.now();
        let Some(running) = self.slots[at(id)].running.as_deref_mut() else {
            return Ok(());
        };
        let Some(member) = running.process.member() else {
            return Ok(());
        };
        let new = member.node().status();
        let old = running.status.replace(new).unwrap_or(Status {
            is_leader: false,
            ..new
        });
        if new.leader != 0 {
            running.led = Some(now);
        }
        self.trace.note(&[
            id << 8 | u64::from(new.is_leader),
            now,
            new.term,
            new.commit,
            new.applied,
            member.store().revision().cast_unsigned(),
        ]);
        if new.term < old.term || new.commit < old.commit || new.applied < old.applied {
            let what = format!("member {id} regressed from {old:?} to {new:?}");
            return Err(Violation::new(Property::Progress, what));
        }
        let (is_alive, has_ended) = (member.is_alive(), running.process.has_ended());
        if new.is_leader && !old.is_leader {
            self.stats.elections += 1;
            self.log(format_args!("{id} leads in term {}", new.term));
        }
        if self.slot(id).fs.is_crashed() {
            self.fail_disk(id);
        } else if has_ended {
            self.schedule(id, 0, Turn::Exit);
        } else if !is_alive {
            return Err(failure(id, "stopped without reporting an error"));
        }
        Ok(())
    }

    fn now(&self) -> u64 {
        self.queue.now()
    }

    fn log(&mut self, line: std::fmt::Arguments<'_>) {
        self.trace.line(self.queue.now(), line);
    }

    /// The slots of the first configuration.
    fn founders(&self) -> std::ops::RangeInclusive<u64> {
        1..=self.plan.settings.members
    }

    fn slot(&self, id: u64) -> &Slot {
        &self.slots[at(id)]
    }

    fn slot_mut(&mut self, id: u64) -> &mut Slot {
        &mut self.slots[at(id)]
    }

    fn running_mut(&mut self, id: u64) -> Option<&mut Running> {
        self.slot_mut(id).running.as_deref_mut()
    }

    fn member(&self, id: u64) -> Option<&Member> {
        self.slot(id).member()
    }

    /// The leader of the first slot's history.
    fn leader(&self) -> Option<u64> {
        self.reign(1).map(|(_, id)| id)
    }

    /// The latest term with a running leader in the history of slot `of`, and that leader.
    fn reign(&self, of: u64) -> Option<(u64, u64)> {
        let leads = |slot: &Slot| {
            let status = slot.member()?.node().status();
            (status.is_leader && slot.history == self.slot(of).history)
                .then_some((status.term, slot.id))
        };
        self.slots.iter().filter_map(leads).max()
    }

    fn resolve(&self, who: Who) -> u64 {
        match who {
            Who::Slot(id) => id,
            Who::Leader(id) => self.leader().unwrap_or(id),
        }
    }
}

/// What draws are for, apart from the numbers of links.
const DELAYS: u64 = 1 << 32;
const IMAGES: u64 = 2 << 32;
const PHASES: u64 = 3 << 32;
const FAILOVERS: u64 = 4 << 32;
const REPAIRS: u64 = 5 << 32;

impl Event {
    /// The member that has to be awake for it.
    fn member(&self) -> Option<u64> {
        match self {
            Event::Process(id, ..) | Event::Peer(_, id, _) => Some(*id),
            Event::Deliver(packet) => Some(packet.to),
            _ => None,
        }
    }

    /// Whether it is a disk's work.
    fn writes(&self) -> bool {
        matches!(
            self,
            Event::Process(_, _, Turn::Work(Role::Wal | Role::Snapshot) | Turn::Commit)
        )
    }
}

/// Position of a slot in the list.
fn at(id: u64) -> usize {
    usize::try_from(id - 1).expect("slots are numbered from 1")
}

/// Position of a role in [`Role::ALL`].
fn position(role: Role) -> usize {
    Role::ALL
        .iter()
        .position(|r| *r == role)
        .expect("all roles are in it")
}

fn failure(id: u64, what: impl std::fmt::Display) -> Violation {
    Violation::new(Property::NoFailure, format!("member {id}: {what}"))
}
