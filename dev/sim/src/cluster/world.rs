//! A cluster under a plan: takes events off the queue, moves members, tells the checkers.
//!
//! # Invariants
//! 1. Nothing depends on anything but the plan: no clock, no order of a hash table, no address.
//! 2. Members reach each other by the network only, and their past by their disks only. Whatever a process
//!    held is gone when it ends, what was on its way from it included.

mod act;
mod corruption;
mod failover;
mod heal;
mod network;
mod rejoin;
mod releases;
mod repair;
mod requests;
mod sites;
mod start;
mod users;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use varve_raftnode::{Role, StateExport};

use super::carry::Packet;
use super::clients::Clients;
use super::ledger::{Ledger, SharedLedger};
use super::plan::{Plan, Who};
use super::report::{Outcome, Stats};
use super::slot::{Slot, Standing};
use super::watches::Session;
use super::{SLOTS, TICK};
use crate::check::{Checked, Property, Violation};
use crate::net::Net;
use crate::queue::Queue;
use crate::rng::draw;
use crate::schedule::Counted as _;
use crate::trace::Trace;

/// No schedule needs as many events: one that does goes round in circles.
const MAX_EVENTS: u64 = 400_000;

/// Time between two looks of a watching client.
const WATCH_INTERVAL: u64 = 35;

/// What can happen next. What concerns a process names the start it belongs to.
#[derive(Debug)]
enum Event {
    Tick(u64, u64),
    Work(u64, u64, Role),
    Commit(u64, u64),
    Background(u64, u64),
    Leases(u64, u64),
    Deliver(Box<Packet>),
    Start(u64),
    /// The first member notices that the process of the second is gone.
    Down(u64, u64),
    /// The next step of the rejoin.
    Rejoin,
    Act(usize),
    /// A client's patience is at its end.
    GiveUp(u64),
    /// A watching client looks.
    Watch(usize),
    /// A member, or its disk, may go on.
    Resume(u64),
    End,
    /// After the end: a look at how far the members have come.
    Look(u64),
}

/// A cluster.
pub(super) struct World<'a> {
    plan: &'a Plan,
    seeded: varve_server::stepped::Seeded,
    queue: Queue<Event>,
    net: Net,
    slots: Vec<Slot>,
    /// What members have to do that stand still, with the time until which each waits, in order.
    held: BTreeMap<u64, Vec<(u64, Event)>>,
    ledger: SharedLedger,
    clients: Clients,
    watches: Vec<Session>,
    /// Databases on their way, by receiver, sender and the sender's start.
    transfers: BTreeMap<(u64, u64, u64), StateExport>,
    trace: Trace,
    stats: Stats,
    /// Since when faults are over.
    healing: Option<u64>,
    /// A write that began after the end of faults was acknowledged.
    late_acknowledged: bool,
    /// Until when a leader may be handing over to somebody who does not come.
    handing_over: u64,
    /// Learners that were added and removed again after the end of faults.
    visits: u64,
    /// The lost member, until its replacement is a voter.
    lost: Option<u64>,
    /// Repairs in progress, by member.
    repairs: BTreeMap<u64, repair::Repair>,
    sites: sites::Sites,
}

impl<'a> World<'a> {
    pub(super) fn new(plan: &'a Plan, seeded: varve_server::stepped::Seeded, lines: usize) -> Self {
        Self {
            plan,
            seeded,
            queue: Queue::default(),
            net: Net::new(plan.seed, SLOTS, plan.settings.weather),
            slots: (1..=SLOTS).map(Slot::new).collect(),
            held: BTreeMap::new(),
            ledger: Arc::new(Mutex::new(Ledger::default())),
            clients: Clients::default(),
            watches: Vec::new(),
            transfers: BTreeMap::new(),
            trace: Trace::new(lines),
            stats: Stats::one(),
            healing: None,
            late_acknowledged: false,
            handing_over: 0,
            visits: 0,
            lost: None,
            repairs: BTreeMap::new(),
            sites: sites::Sites::default(),
        }
    }

    /// Carries out the plan.
    pub(super) fn run(mut self) -> Outcome {
        let violation = self.run_to_the_end().err();
        self.stats.time = self.queue.now();
        self.stats.applied = self.ledger.lock().last();
        self.stats.revisions = self.ledger.lock().history.last().cast_unsigned();
        if let Some(violation) = &violation {
            let now = self.queue.now();
            self.trace.line(now, format_args!("-- {violation}"));
        }
        Outcome {
            violation,
            hash: self.trace.hash(),
            stats: self.stats,
            lines: self.trace.into_lines(),
        }
    }

    fn run_to_the_end(&mut self) -> Checked {
        for id in 1..=self.plan.settings.members {
            self.slots[at(id)].standing = Standing::Taken;
            self.start(id)?;
        }
        for (number, timed) in self.plan.actions.iter().enumerate() {
            if timed.time < self.plan.end {
                self.queue.at(timed.time, Event::Act(number));
            }
        }
        self.queue.at(self.plan.end, Event::End);
        while let Some(event) = self.queue.next_event() {
            self.stats.events += 1;
            if self.stats.events > MAX_EVENTS {
                return Err(Violation::new(Property::Recovery, "event limit exceeded"));
            }
            if self.happen(event)? {
                return Ok(());
            }
        }
        Ok(())
    }

    /// True: the schedule is over, and all is well.
    fn happen(&mut self, event: Event) -> Result<bool, Violation> {
        // Who stands still does what happened meanwhile later, in the same order; so does a disk.
        if let Some(id) = event.member() {
            let slot = &self.slots[at(id)];
            let mut until = slot.paused_until;
            if event.writes() {
                until = until.max(slot.disk_stalls_until);
            }
            if until > self.queue.now() {
                self.hold(id, until, event);
                return Ok(false);
            }
        }
        match event {
            Event::Tick(id, start) => {
                if self.wake(id, start) {
                    self.check_store(id)?;
                    self.queue.after(TICK, Event::Tick(id, start));
                    self.settle(id)?;
                }
            }
            Event::Work(id, start, role) => {
                if self.wake(id, start)
                    && let Some(running) = &mut self.slots[at(id)].running
                {
                    running.called[position(role)] = false;
                    running.member.step(role);
                    self.settle(id)?;
                }
            }
            Event::Commit(id, start) => {
                if self.wake(id, start)
                    && let Some(running) = &self.slots[at(id)].running
                {
                    running.member.commit();
                    let interval = self.plan.settings.commit_interval + self.lateness(id);
                    self.queue.after(interval, Event::Commit(id, start));
                    self.settle(id)?;
                }
            }
            Event::Background(id, start) => self.background(id, start)?,
            Event::Leases(id, start) => {
                if self.wake(id, start)
                    && let Some(running) = &mut self.slots[at(id)].running
                {
                    running.member.keep_leases();
                    running.member.publish();
                    self.adopt_leases(id);
                    self.queue.after(LEASE_INTERVAL, Event::Leases(id, start));
                    self.settle(id)?;
                }
            }
            Event::Deliver(packet) => self.deliver(*packet)?,
            Event::Start(id) => self.start(id)?,
            Event::Down(id, peer) => self.report_down(id, peer)?,
            Event::Rejoin => self.rejoin()?,
            Event::Act(number) => self.act(number)?,
            Event::GiveUp(number) => self.give_up(number)?,
            Event::Watch(number) => self.look_at_watch(number)?,
            Event::Resume(id) => self.resume(id),
            Event::End => self.heal()?,
            Event::Look(round) => return self.look(round),
        }
        Ok(false)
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

    fn background(&mut self, id: u64, start: u64) -> Checked {
        if !self.wake(id, start) {
            return Ok(());
        }
        let Some(running) = &self.slots[at(id)].running else {
            return Ok(());
        };
        let outcome = running.member.background();
        let interval = self.plan.settings.background_interval;
        self.queue.after(interval, Event::Background(id, start));
        if let Err(error) = outcome
            && !self.slots[at(id)].has_failed()
            && !self.slots[at(id)].spoiled
        {
            return Err(failure(id, error));
        }
        self.settle(id)
    }

    /// Whether this process still runs; its clock is moved to now.
    fn wake(&mut self, id: u64, start: u64) -> bool {
        let now = self.queue.now();
        let slot = &mut self.slots[at(id)];
        let current = slot.start == start;
        match &mut slot.running {
            Some(running) if current => {
                running.advance_to(now);
                true
            }
            _ => false,
        }
    }

    /// After anything a member did: takes what it sends, calls its roles to work, answers clients, and
    /// looks whether all is as it must be.
    fn settle(&mut self, id: u64) -> Checked {
        let violation = self.ledger.lock().take_violation();
        if let Some(violation) = violation
            // Of a disk without power nothing can be read, and of a bad page neither.
            && !self.slots[at(id)].fs.is_crashed()
            && !self.slots[at(id)].excuses(&violation)
        {
            return Err(violation);
        }
        self.go_on(id);
        self.answer_clients(id)?;
        self.go_on(id);
        self.check_member(id)
    }

    fn go_on(&mut self, id: u64) {
        let Some(running) = &mut self.slots[at(id)].running else {
            return;
        };
        running.member.go_on_looking();
        let packets = std::mem::take(&mut *running.outbox.lock());
        let roles = running.idle_roles();
        for packet in packets {
            self.send(packet);
        }
        let start = self.slots[at(id)].start;
        for role in roles {
            let delay = self.delay(id, role);
            self.queue.after(delay, Event::Work(id, start, role));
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
        self.plan.settings.disk_delay.1 * (self.slots[at(id)].slowness - 1)
    }

    /// A member does not outlive its store: whoever found out, the next tick finds it gone.
    fn check_store(&mut self, id: u64) -> Checked {
        let now = self.queue.now();
        let slot = &mut self.slots[at(id)];
        let Some(running) = &slot.running else {
            return Ok(());
        };
        if running.member.store().failure().is_none() {
            return Ok(());
        }
        match slot.store_failed {
            Some(since) if since < now => {
                Err(failure(id, "keeps running although its store has failed"))
            }
            _ => {
                slot.store_failed = Some(now);
                Ok(())
            }
        }
    }

    /// Terms and indexes do not go back, and nobody ends without a reason.
    fn check_member(&mut self, id: u64) -> Checked {
        let now = self.queue.now();
        let slot = &mut self.slots[at(id)];
        let Some(running) = &mut slot.running else {
            return Ok(());
        };
        let (old, new) = (running.status, running.member.node().status());
        running.status = new;
        if new.leader != 0 {
            running.led = Some(now);
        }
        let revision = running.member.store().revision();
        self.trace.note(&[
            id << 8 | u64::from(new.is_leader),
            now,
            new.term,
            new.commit,
            new.applied,
            revision.cast_unsigned(),
        ]);
        if new.term < old.term || new.commit < old.commit || new.applied < old.applied {
            let what = format!("member {id} regressed from {old:?} to {new:?}");
            return Err(Violation::new(Property::Progress, what));
        }
        if new.is_leader && !old.is_leader {
            self.stats.elections += 1;
            let term = new.term;
            self.trace
                .line(now, format_args!("{id} leads in term {term}"));
        }
        if running.member.is_alive() && !slot.fs.is_crashed() {
            return Ok(());
        }
        self.ended(id)
    }

    /// Who leads in the latest term, among those that run.
    fn leader(&self) -> Option<u64> {
        self.reign().map(|(_, id)| id)
    }

    /// The leader behind its term.
    fn reign(&self) -> Option<(u64, u64)> {
        let leads = |slot: &Slot| {
            let status = slot.running.as_ref()?.member.node().status();
            status.is_leader.then_some((status.term, slot.id))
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

/// A server looks for leases that ran out so often.
const LEASE_INTERVAL: u64 = 500;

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
            Event::Tick(id, _)
            | Event::Work(id, _, _)
            | Event::Commit(id, _)
            | Event::Background(id, _)
            | Event::Down(id, _)
            | Event::Leases(id, _) => Some(*id),
            Event::Deliver(packet) => Some(packet.message.to),
            Event::Start(_)
            | Event::Rejoin
            | Event::Act(_)
            | Event::GiveUp(_)
            | Event::Watch(_)
            | Event::Resume(_)
            | Event::End
            | Event::Look(_) => None,
        }
    }

    /// Whether it is a disk's work.
    fn writes(&self) -> bool {
        matches!(
            self,
            Event::Work(_, _, Role::Wal | Role::Snapshot) | Event::Commit(_, _)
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
