//! One voter has wrong values under valid checksums, and the members compare their data while nothing else fails.
use varve_server::EngineKind;
use varve_server::stepped::Request;

use super::damage;
use crate::check::{Checked, Property, Violation};
use crate::cluster::TICK;
use crate::cluster::ledger::has_forgery;
use crate::cluster::slot::Standing;
use crate::cluster::world::World;

impl World<'_> {
    /// A restart must end in a repair. The world checks that no member with the right data restarts.
    pub(super) fn outvote(&mut self) -> Checked {
        if self.rng.chance(300) {
            self.restore_all()?;
            self.restore_health(false)?;
        }
        let (victim, standby) = (self.pick_member(), self.spare());
        if self.has_latent_damage() || self.slot(victim).engine != EngineKind::Btree {
            return Ok(());
        }
        let standby_id = self.add_standby()?;
        self.stop_cleanly(victim)?;
        let is_forged = damage::forge(&self.slot(victim).fs, u8::try_from(victim).unwrap_or(0));
        self.log(format_args!("{victim} is forged: {is_forged}"));
        (self.recovery.has_forgery, self.slot_mut(victim).is_touched) = (is_forged, is_forged);
        self.start(victim)?;
        self.run_until(200 * TICK, |world| world.slot(victim).serving().map(drop))?;

        let restarts = self.stats.outvoted;
        for id in [standby, victim] {
            self.scrub(id)?;
            self.run_for(40 * TICK)?;
        }
        let is_repaired = |world: &mut Self| {
            let member = world.slot(victim).serving()?;
            (has_forgery(member.store()) == Some(false)).then_some(())
        };
        if self.stats.outvoted > restarts && self.run_until(200 * TICK, is_repaired)?.is_none() {
            let what = format!("{victim} was outvoted, and restarted without a repair");
            return Err(Violation::new(Property::Recovery, what));
        }
        self.stop(standby);
        self.slot_mut(standby).standing = Standing::Gone;
        self.administer(&Request::Remove(standby_id))?;
        self.restore_health(true)
    }
}
