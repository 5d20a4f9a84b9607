//! A member becomes the only voter under IDs that other members still use. The two sides must not both keep serving.
use varve_server::stepped::Member;

use super::operator::Restore;
use crate::check::Checked;
use crate::cluster::TICK;
use crate::cluster::slot::initial_cluster;
use crate::cluster::world::{World, failure};

const FOUNDER: u64 = 1;

impl World<'_> {
    pub(super) fn lose_founder(&mut self) -> Checked {
        let others: Vec<_> = self.founders().skip(1).collect();
        if others.len() < 2 {
            return Ok(());
        }
        let grown = self.begin_restore();
        for &id in &others {
            self.prepare_for_restore(id, &grown);
        }
        self.reset_founder(&grown, true)?;
        self.require_health(&[FOUNDER])?;
        self.replace(&[FOUNDER], &others)?;

        let (is_restored, is_cut_off) = (self.rng.chance(500), self.rng.chance(500));
        let history = if is_restored {
            self.begin_restore().0
        } else {
            self.new_history()
        };
        self.reset_founder(&(history, grown.1), is_restored)?;
        self.run_until(300 * TICK, |world| world.leader())?;
        let auto_rejoin = std::mem::take(&mut self.slot_mut(FOUNDER).flags.auto_rejoin);
        self.slot_mut(FOUNDER).is_isolated = is_cut_off;
        self.start(FOUNDER)?;
        if is_cut_off {
            self.require_health(&[FOUNDER])?;
            self.slot_mut(FOUNDER).is_isolated = false;
            self.require_stop(FOUNDER)?;
        }
        // The supervisor restarts it several times meanwhile.
        let runs = |world: &mut Self| world.member(FOUNDER).map(drop);
        if self.run_until(60 * TICK, runs)?.is_some() {
            return Err(failure(FOUNDER, "starts a second cluster"));
        }
        self.stop(FOUNDER);
        let slot = self.slot_mut(FOUNDER);
        (slot.history, slot.flags.auto_rejoin) = (grown.0, auto_rejoin);
        self.replace(&others, &[FOUNDER])?;
        self.restore_health(false)
    }

    pub(super) fn force_restored_member(&mut self) -> Checked {
        if self.has_latent_damage() {
            return Ok(());
        }
        let ids = |id| Some((id, self.member(id)?.ids().1));
        let others: Vec<_> = self.founders().skip(1).filter_map(ids).collect();
        let old_ids = self.member(FOUNDER).map(Member::ids);
        let token = self.slot(FOUNDER).flags.initial_cluster_token.clone();
        let restore = (self.begin_restore().0, token);
        for id in self.founders() {
            self.stop(id);
        }
        self.restore(FOUNDER, &restore, true)?;
        self.slot_mut(FOUNDER).flags.force_new_cluster = true;
        self.require_health(&[FOUNDER])?;
        for (id, member_id) in others {
            // A member that was replaced earlier has an ID that the restore does not know.
            if (self.member(FOUNDER))
                .is_some_and(|it| Some(it.ids()) == old_ids && it.host().is_removed(member_id))
            {
                self.start(id)?;
                self.require_stop(id)?;
                self.stop(id);
            }
        }
        self.restore_all()?;
        self.restore_health(false)
    }

    /// Gives the founder a new directory, and flags that name only itself.
    fn reset_founder(&mut self, history: &Restore, is_restored: bool) -> Checked {
        self.prepare_for_restore(FOUNDER, history);
        self.slot_mut(FOUNDER).flags.initial_cluster = initial_cluster([FOUNDER]);
        if is_restored {
            self.write_backup(FOUNDER, history, true)?;
        }
        Ok(())
    }

    fn require_stop(&mut self, id: u64) -> Checked {
        self.run_until(300 * TICK, |world| world.member(id).is_none().then_some(()))?
            .ok_or_else(|| failure(id, "keeps running in a second cluster"))
    }
}
