//! After the faults: all machines are back, the network is whole, and the cluster has to agree.

use varve_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use varve_raftnode::Role;
use varve_raftnode::membership::to_json;
use varve_server::stepped::Request;
use varve_vfs::CrashRule;

use super::act::Listed;
use super::{Turn, World, failure};
use crate::check::{Checked, Property, Violation};
use crate::cluster::clients::Asked;
use crate::cluster::ledger::Observed;
use crate::cluster::plan::{Action, Op};
use crate::cluster::slot::Standing;
use crate::cluster::{SLOTS, TICK};
use crate::net::Weather;

/// Looks, a tick apart, until the cluster must have agreed and its leases have run out.
const MAX_LOOKS: u64 = 400;

/// Learners that come and go one right after the other, after the faults.
const VISITS: u64 = 4;

impl World<'_> {
    pub(super) fn end_faults(&mut self) {
        self.trace.note(&[8, self.queue.now()]);
        self.log(format_args!("-- faults end"));
        self.net.mend();
        for id in 1..=SLOTS {
            if self.slot(id).has_failed() {
                // It would find out with its next write.
                self.lose_power(id, CrashRule::Subset);
                self.start_after(id, TICK);
            }
            let slot = self.slot_mut(id);
            slot.fs.heal();
            slot.fs.limit_space(None);
            (slot.full, slot.armed, slot.is_isolated) = (false, None, false);
            (slot.paused_until, slot.slowness, slot.disk_stalls_until) = (0, 1, 0);
            if let Some(running) = &mut slot.running {
                running.deschedule = None;
            }
            self.resume(id);
            // What a slow disk has begun takes no longer than on any other from now on.
            self.schedule(id, 0, Turn::Continue);
            for role in Role::ALL {
                let delay = self.delay(id, role);
                self.schedule(id, delay, Turn::Work(role));
            }
        }
    }

    pub(super) fn heal(&mut self) -> Checked {
        self.healing = Some(self.now());
        self.net.set_weather(Weather::calm(TICK / 20));
        self.end_faults();
        for id in 1..=SLOTS {
            if self.slot(id).misread.is_some() {
                self.kill(id, TICK);
            }
            self.start_after(id, 0);
        }
        let members = self.await_agreement()?;
        match self.rng.below(10) {
            0..3 => self.check_handover(&members)?,
            3 => self.check_renewal()?,
            _ => {}
        }
        let members = self.await_agreement()?;
        self.check_members(&members)?;
        self.finish_watches(&members)
    }

    /// Returns the slots of the members.
    fn await_agreement(&mut self) -> Result<Vec<u64>, Violation> {
        for round in 0.. {
            self.run_for(TICK)?;
            let is_settling = !self.is_leadership_settled();
            if is_settling {
                self.check_placement()?;
            } else if round >= MAX_LOOKS {
                break;
            }
            let Some(leader) = self.leader() else {
                continue;
            };
            let members = self.members_of(leader);
            self.administer_leftovers(leader, &members, round)?;
            let slots: Option<Vec<u64>> = members.iter().map(|member| member.slot).collect();
            if let Some(slots) =
                slots.filter(|slots| !is_settling && self.has_agreed(leader, slots))
            {
                return Ok(slots);
            }
        }
        Err(self.no_agreement())
    }

    /// Does what the operator and the clients still have to do.
    fn administer_leftovers(&mut self, leader: u64, members: &[Listed], round: u64) -> Checked {
        let listed = |id| members.iter().find(|member| member.slot == Some(id));
        for id in 1..=SLOTS {
            match (self.slot(id).standing, listed(id)) {
                // It was added, and the response was lost.
                (Standing::Empty, Some(_)) => self.arrive(id),
                (Standing::Joining | Standing::Taken, None)
                    if round > 50 && self.lost != Some(id) =>
                {
                    self.stop(id);
                    self.slot_mut(id).standing = Standing::Gone;
                }
                _ => {}
            }
        }
        let is_voter = |id: &mut u64| {
            self.slots[super::at(*id)]
                .serving()
                .is_some_and(|member| !member.node().status().is_learner)
        };
        if let Some(id) = self.lost.take_if(is_voter) {
            self.slot_mut(id).is_touched = false;
        }
        if !self.clients.pending.is_empty() {
            return Ok(());
        }
        // As in etcd, no member can join during a downgrade.
        let cannot_join = round > 50
            && self
                .plan
                .has(|action| matches!(action, Action::Downgrade { .. }));
        let is_rejoining = |member: &Listed| {
            member.url.starts_with("unix") || self.lost.is_some() && member.slot == self.lost
        };
        let request = members
            .iter()
            .filter(|member| member.is_learner && !is_rejoining(member))
            .find_map(|learner| match learner.slot {
                None => Some(Request::Remove(learner.id)),
                Some(id) if cannot_join && self.slot(id).standing == Standing::Joining => {
                    Some(Request::Remove(learner.id))
                }
                // A rejoin needs the only learner slot.
                Some(_) => self.lost.map(|_| Request::Promote(learner.id)),
            });
        if !self.late_acknowledged {
            let put = self.clients.ask(&Op::Put { key: 0 }, self.queue.now());
            put.map_or(Ok(()), |(asked, request)| self.call(leader, asked, request))
        } else if let Some(request) = request {
            self.call(leader, Asked::Other, request)
        } else if self.lost.is_none() && self.visits < VISITS {
            // Back-to-back membership changes must all take effect, whichever member receives them.
            let voters: Vec<u64> = members
                .iter()
                .filter(|member| !member.is_learner)
                .filter_map(|member| member.slot)
                .collect();
            let (at, next) = (self.rng.pick(&voters), self.rng.pick(&voters));
            self.visit(at, next)
        } else {
            Ok(())
        }
    }

    fn has_agreed(&self, leader: u64, members: &[u64]) -> bool {
        let Some(leading) = self.slot(leader).serving() else {
            return false;
        };
        let (status, id) = (leading.node().status(), leading.ids().1);
        self.late_acknowledged
            && self.visits >= VISITS
            && self.clients.pending.is_empty()
            && leading.store().lessor().leases().is_empty()
            && leading.v2().read().next_expiry().is_none()
            // A new leader may not know yet what its predecessor has applied.
            && status.applied == self.ledger(leader).last()
            && status.commit == status.applied
            && members.iter().all(|slot| {
                let own = self.slot(*slot).serving().map(|member| member.node().status());
                own.is_some_and(|own| (own.applied, own.leader) == (status.applied, id))
            })
    }

    /// A leadership transfer must not prolong a lease, however soon it follows the grant and however the threads are scheduled.
    fn check_handover(&mut self, members: &[u64]) -> Checked {
        const LEASE: LeaseGrantRequest = LeaseGrantRequest { id: 1, ttl: 30 };
        let Some((term, leader)) = self
            .reign(1)
            .filter(|_| self.plan.settings.priorities.is_none())
        else {
            return Ok(());
        };
        let successor = self.rng.pick(members);
        let Some(id) = self.listed_id(successor) else {
            return Ok(());
        };
        let is_granted = matches!(
            self.complete(leader, Request::LeaseGrant(LEASE))?,
            Some(Ok(_))
        );
        let (granted, age, stall) = (
            self.now(),
            self.rng.pick(&[0, 0, 2 * TICK]),
            self.rng.between(1, 3 * TICK / 2),
        );
        self.run_for(age)?;
        if self.rng.chance(500) {
            self.deschedule(leader, stall);
        }
        self.complete(leader, Request::MoveLeader(id))?;
        // A lease that starts again gets an election timeout on top, which exceeds the 450 ms allowed for the handover.
        self.run_for((granted + 2450).saturating_sub(self.now()))?;
        // A snapshot replaces the predecessor's leases, so it cannot tell whether its times still belong to them.
        let has_times = is_granted && self.slot(leader).received < granted;
        if has_times && self.reign(1) == Some((term + 1, successor)) && self.wake(successor) {
            let lease = self
                .member(successor)
                .and_then(|member| member.store().lessor().lease_info(LEASE.id, false));
            if lease
                .as_ref()
                .is_none_or(|lease| lease.remaining_ttl > LEASE.ttl - 3)
            {
                let what = format!("a transfer from {leader} to {successor} prolonged {lease:?}");
                return Err(Violation::new(Property::Leases, what));
            }
            if self
                .member(leader)
                .is_some_and(|member| member.take_lease_handover(term).is_some())
            {
                let what = format!(
                    "{successor} never fetched the lease times, so {leader} would have delayed its shutdown"
                );
                return Err(Violation::new(Property::Leases, what));
            }
            self.stats.lease_handovers += 1;
        }
        self.administer(&Request::LeaseRevoke(LeaseRevokeRequest { id: LEASE.id }))
    }

    /// A renewed lease must last its full time, even if it had a checkpoint and its leader fails at once.
    fn check_renewal(&mut self) -> Checked {
        const LEASE: LeaseGrantRequest = LeaseGrantRequest { id: 1, ttl: 5 };
        let Some(leader) = self.leader() else {
            return Ok(());
        };
        self.complete(leader, Request::LeaseGrant(LEASE))?;
        self.run_for(42 * TICK)?;
        let end = self.now() + 50 * TICK;
        let renewed = self.complete(leader, Request::LeaseKeepAlive(LEASE.id))?;
        self.kill(leader, 20 * TICK);
        self.run_for(end.saturating_sub(self.now() + 1))?;
        let successor = self.leader().and_then(|id| self.member(id));
        let is_gone = successor.is_some_and(|member| member.store().lessor().leases().is_empty());
        if matches!(renewed, Some(Ok(_))) && is_gone {
            let what = format!("a lease that {leader} had renewed ended early");
            return Err(Violation::new(Property::Leases, what));
        }
        Ok(())
    }

    /// Compares members that have applied everything with each other and with the ledger.
    pub(super) fn check_members(&self, members: &[u64]) -> Checked {
        let mut views = Vec::new();
        for (&id, member) in members
            .iter()
            .filter_map(|id| Some((id, self.member(*id)?)))
        {
            let (store, v2, mut ledger) = (member.store(), member.v2(), self.ledger(id));
            let hash = store.hash_kv(0).map_err(|error| failure(id, error))?;
            let known: Vec<String> = member.cluster().members().map(to_json).collect();
            views.push((
                id,
                (
                    hash,
                    store.revision(),
                    store.compact_revision(),
                    store.lessor().leases(),
                    known,
                ),
            ));
            let (observed, last) = (
                Observed {
                    id,
                    store,
                    v2,
                    time: self.now(),
                },
                ledger.last(),
            );
            ledger.compare_v2(&observed, last)?;
            ledger.compare_content(&observed, last)?;
            ledger.permissions.compare(id, last, store)?;
        }
        let mut pairs = views.iter().zip(views.iter().skip(1));
        if let Some((one, other)) = pairs.find(|(one, other)| one.1 != other.1) {
            let what = format!("final member states differ: {one:?}, {other:?}");
            return Err(Violation::new(Property::StateMachineSafety, what));
        }
        Ok(())
    }

    /// Waits until the watches are quiet. They must then have delivered everything.
    fn finish_watches(&mut self, members: &[u64]) -> Checked {
        for session in self
            .watches
            .iter_mut()
            .filter(|session| !members.contains(&session.slot))
        {
            session.leave();
            session.slot = members[0];
        }
        self.sites.last_watch_activity = self.now();
        let is_quiet = |world: &mut Self| {
            (world.now() > world.sites.last_watch_activity + 3 * TICK).then_some(())
        };
        if self.run_until(MAX_LOOKS * TICK, is_quiet)?.is_none() {
            return Err(Violation::new(
                Property::Watch,
                "a watch keeps reconnecting",
            ));
        }
        let revision = self.ledger(1).history.last();
        self.watches
            .iter_mut()
            .for_each(|session| session.finish(revision));
        Ok(())
    }

    pub(super) fn no_agreement(&self) -> Violation {
        let state = |id: u64| {
            let (status, leases) = self
                .member(id)
                .map(|member| (member.node().status(), member.store().lessor().leases()))?;
            Some(format!(
                "{id} ({status:?}, {:?}, leases {leases:?})",
                self.members_of(id)
            ))
        };
        let what = format!(
            "not healthy, {} requests open, late write {}: {}",
            self.clients.pending.len(),
            self.late_acknowledged,
            (1..=SLOTS).filter_map(state).collect::<Vec<_>>().join(", ")
        );
        Violation::new(Property::Recovery, what)
    }
}
