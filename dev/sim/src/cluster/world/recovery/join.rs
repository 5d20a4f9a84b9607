//! Machines add themselves with `--join`. Each must become a voter, unless an operator has added or removed it.
use varve_server::stepped::Request;
use varve_vfs::{CrashRule, Fault, Fs as _};

use crate::check::Checked;
use crate::cluster::TICK;
use crate::cluster::slot::{Slot, Standing, url};
use crate::cluster::world::{World, failure};

const RECORD: &str = "/data/member/join";

impl World<'_> {
    pub(super) fn grow(&mut self) -> Checked {
        let first = self.spare();
        let joiners: Vec<_> = (first..first + self.rng.between(1, 2)).collect();
        if self.rng.chance(400) {
            self.join_as_added_learner(first)?;
        }
        if self.rng.chance(400) {
            self.remove_during_join(first)?;
        }
        for &id in &joiners {
            self.prepare_to_join(id);
        }
        if self.rng.chance(500) {
            self.crash_until_added(first)?;
        }
        for _ in 0..self.rng.below(40) {
            let (id, rule) = (self.rng.pick(&joiners), self.rng.pick(&CrashRule::ALL));
            match self.rng.below(12) {
                0 => self.stop(id),
                1 => self.lose_power(id, rule),
                2 => self.slot_mut(id).is_isolated ^= true,
                _ => self.start_unreliably(id)?,
            }
            if self.has_latent_damage() {
                self.serve(1)?;
            } else {
                self.disturb(1)?;
            }
        }
        self.end_faults();
        let all: Vec<_> = self.founders().chain(joiners.iter().copied()).collect();
        self.require_health(&all)?;
        self.stats.self_joins += joiners.len() as u64;
        if all.len() > 2 && self.rng.chance(400) {
            self.lose_joiner(first)?;
            self.require_health(&all)?;
        }
        for id in joiners {
            self.remove_joiner(id)?;
            self.require_absence(id)?;
        }
        self.restore_health(false)
    }

    /// Gives a machine an empty disk, and flags that would create a cluster without `--join`.
    fn prepare_to_join(&mut self, id: u64) {
        self.wipe(id);
        let mut flags = Slot::new(id, &self.plan.settings).flags;
        let urls: Vec<_> = self.founders().map(url).collect();
        flags.join = urls.join(",");
        flags.initial_cluster = format!("{}={}", flags.name, url(id));
        flags.initial_cluster_token = if self.rng.chance(500) {
            self.slot(1).flags.initial_cluster_token.clone()
        } else {
            "etcd-cluster".into()
        };
        let history = self.slot(1).history;
        let slot = self.slot_mut(id);
        (slot.flags, slot.history) = (flags, history);
        (slot.standing, slot.is_touched) = (Standing::Taken, false);
    }

    fn join_as_added_learner(&mut self, id: u64) -> Checked {
        self.prepare_to_join(id);
        self.add_member(id)?;
        self.start(id)?;
        let served = self.run_until(200 * TICK, |world| world.slot(id).serving().map(drop))?;
        served.ok_or_else(|| failure(id, "the added learner does not catch up"))?;
        self.serve(5)?;
        if self
            .member(id)
            .is_some_and(|member| !member.node().status().is_learner)
        {
            return Err(failure(id, "was added as a learner, and promoted itself"));
        }
        self.remove_joiner(id)
    }

    fn remove_during_join(&mut self, id: u64) -> Checked {
        self.prepare_to_join(id);
        self.crash_until_added(id)?;
        self.remove_joiner(id)?;
        self.require_absence(id)
    }

    /// Cuts the power a little later in each start, until the machine has stored its ID.
    fn crash_until_added(&mut self, id: u64) -> Checked {
        let mut ops = 0;
        for _ in 0..300 {
            if self.slot(id).armed.is_none() {
                ops += self.rng.between(1, 4);
                let rule = self.rng.pick(&CrashRule::ALL);
                self.arm(id, ops, Fault::Crash, rule, 100 * TICK);
            }
            self.start(id)?;
            self.run_for(TICK)?;
            let record = self.slot(id).fs.read(RECORD.as_ref()).unwrap_or_default();
            let is_stored = |own: u64| String::from_utf8_lossy(&record).contains(&own.to_string());
            if self.listed_id(id).is_some_and(is_stored) {
                self.end_faults();
                return Ok(());
            }
        }
        Err(failure(id, "is never added"))
    }

    /// A voter loses its data. Only `--auto-rejoin` or an operator may replace it.
    fn lose_joiner(&mut self, id: u64) -> Checked {
        self.wipe(id);
        if self.slot(id).flags.auto_rejoin {
            return Ok(());
        }
        self.start(id)?;
        self.serve(5)?;
        if self.member(id).is_some() {
            return Err(failure(id, "runs without its data"));
        }
        self.stop(id);
        self.remove_joiner(id)?;
        self.prepare_to_join(id);
        Ok(())
    }

    fn remove_joiner(&mut self, id: u64) -> Checked {
        let listed = self.run_until(100 * TICK, |world| world.listed_id(id))?;
        let listed = listed.ok_or_else(|| failure(id, "is not listed"))?;
        // A learner that is promoted meanwhile could be needed for the quorum, so it keeps running.
        self.slot_mut(id).is_touched = true;
        self.administer(&Request::Remove(listed))?;
        self.serve(3)?;
        self.stop(id);
        Ok(())
    }

    /// Starts a removed member with its flags and its disk, and then retires the machine.
    fn require_absence(&mut self, id: u64) -> Checked {
        self.start(id)?;
        self.serve(8)?;
        self.stop(id);
        self.slot_mut(id).standing = Standing::Gone;
        match self.listed_id(id) {
            Some(_) => Err(failure(id, "is back after its removal")),
            None => Ok(()),
        }
    }
}
