//! Episodes of damage and of an operator's procedures, while clients write and read, and processes and machines fail.
//!
//! Besides the world's checks:
//! - A start that fails on its files has removed no voter.
//! - A member with the right data is never outvoted, and a forged value does not outlast its repair.
//! - An outvoted member serves no read and gives up leadership. If the operator keeps its data, new members get that.
//! - Damage that the guide calls repairable needs no operator. After other damage, the guide's remedies work.
mod damage;
mod episodes;
mod follow;
mod founder;
mod join;
mod old_member;
mod operator;
mod outvote;
mod promotion;
mod separate;
mod slips;

use varve_server::stepped::{Reply, Response};
use varve_vfs::{CrashRule, Fault};

use super::World;
use crate::check::{Checked, Property, Violation};
use crate::cluster::TICK;
use crate::cluster::ledger::{has_forgery, is_forged};
use crate::cluster::plan::{Episode, Op};
use crate::rng::Rng;

#[derive(Default)]
pub(super) struct Recovery {
    /// A snapshot file, with its history and revision.
    backup: Option<(Vec<u8>, usize, i64)>,
    /// Whether a member may serve forged values, because a forgery has not been dealt with yet.
    has_forgery: bool,
    /// Every write has a key of its own, so that none hides the damage to another.
    keys: u64,
}

impl World<'_> {
    pub(super) fn run_episode(&mut self, episode: Episode, seed: u64) -> Checked {
        self.rng = Rng::new(seed);
        self.restore_health(false)?;
        if self.recovery.backup.is_none() {
            self.serve(8)?;
            self.restore_health(false)?;
            self.take_backup()?;
        }
        let ticks = self.rng.between(2, 10);
        self.serve(ticks)?;
        self.restore_health(false)?;
        match episode {
            Episode::Damage => self.damage(),
            Episode::LateMount => self.mount_late(),
            Episode::Stranger => self.start_stranger(),
            Episode::Restore => self.restore_cluster(),
            Episode::Clone => self.clone_member(),
            Episode::Force => {
                let id = self.pick_member();
                self.force(id)
            }
            Episode::LoseEntries => self.lose_entries(),
            Episode::Promotion => self.promote_standby(),
            Episode::OldMembers => self.return_old_members(),
            Episode::Outvote => self.outvote(),
            Episode::Founder => self.lose_founder(),
            Episode::ForcedRestore => self.force_restored_member(),
            Episode::Follow => self.follow_recovered_member(),
            Episode::WipedVoter => self.restart_wiped_voter(),
            Episode::ForgottenFlag => self.restart_forced_member(),
            Episode::SharedFlag => self.force_two_members(),
            Episode::Override => self.keep_outvoted_data(),
            Episode::SeparateRestores => self.restore_separately(),
            Episode::Join => self.grow(),
            Episode::WrongDonor => self.copy_from_wrong_donor(),
        }
    }

    pub(super) fn finish_recovery(&mut self) -> Checked {
        self.restore_health(false)?;
        let members: Vec<_> = self.founders().collect();
        self.run_until(20 * TICK, |world| world.is_healthy(&members).then_some(()))?;
        self.check_members(&members)
    }

    fn size(&self) -> u64 {
        self.plan.settings.members
    }

    /// The machine for clones and the standby.
    fn spare(&self) -> u64 {
        self.size() + 1
    }

    fn pick_member(&mut self) -> u64 {
        self.rng.between(1, self.plan.settings.members)
    }

    fn request(&mut self, id: u64, op: &Op) -> Checked {
        let request = self.clients.ask(op, self.queue.now());
        request.map_or(Ok(()), |(asked, request)| self.call(id, asked, request))
    }

    fn write(&mut self, id: u64) -> Checked {
        self.recovery.keys += 1;
        self.request(
            id,
            &Op::Put {
                key: self.recovery.keys,
            },
        )
    }

    fn read(&mut self, id: u64) -> Checked {
        self.request(
            id,
            &Op::Read {
                key: 0,
                all: true,
                serializable: false,
                back: 0,
            },
        )
    }

    /// Clients write and read on all machines.
    fn serve(&mut self, ticks: u64) -> Checked {
        for _ in 0..ticks {
            let id = self.rng.between(1, self.spare());
            if self.rng.chance(600) {
                self.write(id)?;
            } else {
                self.read(id)?;
            }
            self.run_for(TICK)?;
        }
        Ok(())
    }

    /// Like [`serve`](Self::serve), while processes, machines and links fail and return.
    fn disturb(&mut self, ticks: u64) -> Checked {
        let pace = self.rng.pick(&[40, 100, 1000]);
        for _ in 0..ticks {
            let (id, rule) = (self.pick_member(), self.rng.pick(&CrashRule::ALL));
            match self.rng.below(pace) {
                0 => self.stop(id),
                1 => self.stop_cleanly(id)?,
                2 => self.lose_power(id, rule),
                3 => self.slot_mut(id).is_isolated ^= true,
                _ if self.rng.chance(200) => self.start_unreliably(id)?,
                _ if self.rng.chance(300) => self.scrub(id)?,
                _ => {}
            }
            self.serve(1)?;
        }
        Ok(())
    }

    /// Power may fail at any file operation of the start.
    fn start_unreliably(&mut self, id: u64) -> Checked {
        if self.slot(id).running.is_none() && self.rng.chance(300) {
            let (ops, rule) = (self.rng.between(1, 120), self.rng.pick(&CrashRule::ALL));
            self.arm(id, ops, Fault::Crash, rule, 5 * TICK);
        }
        self.start(id)
    }

    /// Stops the process as SIGTERM does, and does not start it again.
    pub(super) fn stop_cleanly(&mut self, id: u64) -> Checked {
        let start = self.slot(id).start;
        self.shut_down(id, None)?;
        self.run_until(50 * TICK, |world| {
            (world.slot(id).running.is_none() || world.slot(id).start != start).then_some(())
        })?;
        self.stop(id);
        Ok(())
    }

    /// Starts the member's scrub and comparison ahead of their time.
    fn scrub(&mut self, id: u64) -> Checked {
        if self.wake(id)
            && let Some(member) = self.slot(id).serving()
        {
            member.start_scrub();
        }
        self.settle(id)
    }

    /// A member that exits because a quorum has other contents must have a forged value.
    pub(super) fn check_outvoted(&mut self, id: u64) -> Checked {
        let slot = self.slot(id);
        if !slot
            .running
            .as_ref()
            .and_then(|running| running.process.member())
            .is_some_and(varve_server::stepped::Member::is_outvoted)
        {
            return Ok(());
        }
        if !self.recovery.has_forgery || !slot.has_served_forgery {
            let what = format!("{id} has the right data, and was outvoted");
            return Err(Violation::new(Property::StateMachineSafety, what));
        }
        self.stats.outvoted += 1;
        // A forged leader's snapshot can spread the forgery to a member with undamaged files.
        self.slot_mut(id).is_touched = true;
        Ok(())
    }

    /// Notes whether the member has forged values, while its store can still be read.
    pub(super) fn note_forgery(&mut self, id: u64) {
        if self.recovery.has_forgery
            && let Some(is_forged) = self
                .member(id)
                .and_then(|member| has_forgery(member.store()))
        {
            self.slot_mut(id).has_served_forgery = is_forged;
        }
    }

    pub(super) fn check_forgery(&self, id: u64, reply: &Reply) -> Checked {
        match reply {
            Err(status)
                if !self.recovery.has_forgery
                    && status.message().contains("differs from a quorum") =>
            {
                let what = format!("{id} is fenced, although no member has wrong data");
                Err(Violation::new(Property::Recovery, what))
            }
            Ok(Response::Range(range))
                if !self.recovery.has_forgery
                    && range.kvs.iter().any(|kv| is_forged(&kv.value)) =>
            {
                Err(Violation::new(
                    Property::Provenance,
                    format!("{id} serves a forged value"),
                ))
            }
            _ => Ok(()),
        }
    }
}
