//! A restore with the same token leaves out some members, which return later.
use varve_vfs::Fs as _;

use crate::check::{Checked, Property, Violation};
use crate::cluster::TICK;
use crate::cluster::world::{World, failure};

impl World<'_> {
    /// The ledgers check that neither history takes an entry or a snapshot from the other.
    pub(super) fn return_old_members(&mut self) -> Checked {
        let size = self.size();
        if size == 1 || self.has_latent_damage() {
            return Ok(());
        }
        // Each election makes the old logs look newer than the restored ones.
        for _ in 0..self.rng.below(3) {
            if let Some(leader) = self.leader() {
                self.stop_cleanly(leader)?;
                self.restore_health(false)?;
            }
        }
        // An old member without a lineage can pass for one that lags.
        let all_know = |world: &mut Self| {
            world
                .founders()
                .all(|id| world.knows_lineage(id))
                .then_some(())
        };
        if self.run_until(30 * TICK, all_know)?.is_none() {
            return Ok(());
        }
        let mut old: Vec<_> = self.founders().collect();
        old.rotate_left(usize::try_from(self.rng.below(size)).unwrap_or(0));
        let any = self.rng.between(1, size - 1);
        let count = self.rng.pick(&[1, any]);
        let restored = old.split_off(usize::try_from(count).unwrap_or(1));
        let token = self.slot(1).flags.initial_cluster_token.clone();
        let restore = (self.begin_restore().0, token);
        for &id in &old {
            self.log(format_args!("{id} is left out of the restore"));
            if self.rng.chance(600) {
                self.stop(id);
            }
            self.slot_mut(id).is_isolated = true;
        }
        for &id in &restored {
            self.restore(id, &restore, true)?;
        }
        self.start_all_of(&restored)?;
        if restored.len() as u64 > size / 2 {
            self.meet_restored_quorum(&restored, &old)?;
        } else {
            self.run_until(100 * TICK, |world| world.member(restored[0]).map(drop))?;
            self.reconnect(&old)?;
            self.serve(60)?;
        }
        for &id in &old {
            self.restore(id, &restore, true)?;
        }
        self.restore_health(false)
    }

    fn meet_restored_quorum(&mut self, restored: &[u64], old: &[u64]) -> Checked {
        let all_serve = |world: &Self| {
            restored
                .iter()
                .all(|id| world.slot(*id).serving().is_some())
        };
        self.run_until(300 * TICK, |world| all_serve(world).then_some(()))?
            .ok_or_else(|| failure(restored[0], "does not serve after the restore"))?;
        let ticks = self.rng.below(40);
        self.serve(ticks)?;
        for &id in restored {
            self.slot_mut(id).is_touched = false;
        }
        let mut reign = self.reign(restored[0]);
        if self.rng.chance(400) {
            reign = None;
            for &id in restored {
                self.stop(id);
            }
            self.reconnect(old)?;
            self.serve(5)?;
            for &id in restored {
                self.start(id)?;
                self.serve(40)?;
            }
        } else {
            self.reconnect(old)?;
        }
        for &id in old {
            self.run_until(200 * TICK, |world| world.member(id).is_none().then_some(()))?
                .ok_or_else(|| failure(id, "keeps running beside the restored cluster"))?;
        }
        self.serve(20)?;
        // Priorities move the leadership by themselves.
        let settings = &self.plan.settings;
        let is_stable =
            (self.founders()).all(|id| settings.priority_of(id) == settings.priority_of(1));
        if is_stable && reign.is_some() && reign != self.reign(restored[0]) {
            let what = format!("{old:?} deposed the leader of the restored cluster");
            return Err(Violation::new(Property::Recovery, what));
        }
        Ok(())
    }

    fn knows_lineage(&self, id: u64) -> bool {
        let record = self.slot(id).fs.read("/data/member/log-check".as_ref());
        record.is_ok_and(|json| memchr::memmem::find(&json, b"is_restored").is_some())
    }

    fn reconnect(&mut self, machines: &[u64]) -> Checked {
        for &id in machines {
            self.slot_mut(id).is_isolated = false;
        }
        self.start_all_of(machines)
    }

    fn start_all_of(&mut self, machines: &[u64]) -> Checked {
        machines.iter().try_for_each(|id| self.start(*id))
    }
}
