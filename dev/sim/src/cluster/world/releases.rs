//! Which etcd each server stands in for, and what the cluster makes of it.

use varve_server::CompatVersion;

use super::{World, at, failure};
use crate::check::{Checked, Violation};
use crate::cluster::slot::Slot;

impl World<'_> {
    /// What the server in a slot stands in for.
    pub(super) fn release_of(&self, id: u64) -> CompatVersion {
        let exchanged = self.slots[at(id)].release;
        exchanged.unwrap_or_else(|| self.plan.settings.release_of(id))
    }

    /// What a server stands in for that joins the cluster of this member: what the cluster is of. While it is
    /// being downgraded, the log still holds what the older release refuses.
    pub(super) fn release_joining(&self, host: u64) -> Result<CompatVersion, Violation> {
        if self.plan.has_v2_clients() {
            return Ok(CompatVersion::V35);
        }
        let slot = &self.slots[at(host)];
        let Some(running) = slot.running.as_ref().filter(|_| !slot.spoiled) else {
            return Ok(CompatVersion::V36);
        };
        let member = &running.member;
        let Some(downgrading) = said(slot, host, member.downgrade_target())? else {
            return Ok(CompatVersion::V36);
        };
        Ok(
            if member.cluster().version() == Some("3.5.0") && downgrading.is_none() {
                CompatVersion::V35
            } else {
                CompatVersion::V36
            },
        )
    }

    /// A member looks at the versions of all others, if all of them answer.
    pub(super) fn compare_versions(&mut self, id: u64) -> Checked {
        let now = self.queue.now();
        let start = self.slots[at(id)].start;
        if self.slots[at(id)].paused_until > now || !self.wake(id, start) {
            return Ok(());
        }
        let answers = self.members_of(id).map(|(member, _)| {
            // A learner that was only added has no server.
            let slot = self.slots.get(at(member))?;
            let awake = slot.running.is_some() && slot.paused_until <= now;
            awake.then(|| self.release_of(member))
        });
        let servers = answers.collect();
        if let Some(running) = &mut self.slots[at(id)].running {
            running.member.keep_versions(servers);
        }
        self.settle(id)
    }

    /// An operator exchanges a server for one of the other release: for the older one while a downgrade is
    /// under way to it and the member's storage has gone back, for the newer one while there is none. A downgrade that was
    /// asked for while the cluster was being raised may lead to a release before both.
    pub(super) fn exchange(&mut self, id: u64, down: u64) -> Checked {
        let release = self.release_of(id);
        let slot = &self.slots[at(id)];
        let Some(running) = slot.running.as_ref().filter(|_| !slot.fs.is_crashed()) else {
            return Ok(());
        };
        let spoiled = slot.spoiled;
        if spoiled {
            // A member with a bad page may not be able to say.
            return Ok(());
        }
        let Some(target) = said(slot, id, running.member.downgrade_target())? else {
            return Ok(());
        };
        let other = if release == CompatVersion::V35 {
            target.is_none().then_some(CompatVersion::V36)
        } else {
            let ready = said(slot, id, running.member.is_ready_to_downgrade())?;
            (target == Some((3, 5)) && ready == Some(true)).then_some(CompatVersion::V35)
        };
        let Some(other) = other else {
            return Ok(());
        };
        let applied = running.member.node().status().applied;
        let mut others = self.slots.iter().filter_map(|slot| slot.running.as_ref());
        let is_behind = others.any(|other| other.member.node().status().applied > applied);
        self.slots[at(id)].exchanged_while_behind = is_behind.then_some(release);
        self.slots[at(id)].release = Some(other);
        self.stats.exchanges += 1;
        let now = self.queue.now();
        self.trace
            .line(now, format_args!("{id} switches to version {other}"));
        self.shut_down(id, down)
    }
}

/// What a member answers; `None` if it cannot, since its disk has failed.
fn said<T>(
    slot: &Slot,
    id: u64,
    answer: Result<T, impl std::fmt::Display>,
) -> Result<Option<T>, Violation> {
    match answer {
        Ok(answer) => Ok(Some(answer)),
        Err(_) if slot.has_failed() => Ok(None),
        Err(error) => Err(failure(id, error)),
    }
}
