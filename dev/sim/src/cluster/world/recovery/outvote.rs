//! One voter has wrong values under valid checksums, and the members compare their data while nothing else fails.
use varve_proto::etcdserverpb::RangeRequest;
use varve_server::EngineKind;
use varve_server::stepped::{Member, Request, Response};

use super::damage;
use crate::check::{Checked, Property, Violation};
use crate::cluster::TICK;
use crate::cluster::ledger::{has_forgery, is_forged};
use crate::cluster::slot::Standing;
use crate::cluster::world::{World, failure};

impl World<'_> {
    /// A restart must end in a repair. The world checks that no member with the right data restarts.
    pub(super) fn outvote(&mut self) -> Checked {
        if self.rng.chance(600) {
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
        self.check_fence(victim)?;
        self.stop(standby);
        self.slot_mut(standby).standing = Standing::Gone;
        self.administer(&Request::Remove(standby_id))?;
        self.restore_health(true)
    }

    /// The operator forces the outvoted member before it is repaired. A member that joins must get the kept data.
    pub(super) fn keep_outvoted_data(&mut self) -> Checked {
        let (kept, standby) = (1, self.spare());
        self.stop_cleanly(kept)?;
        if !damage::forge(&self.slot(kept).fs, 1) {
            return Err(failure(kept, "has no value to forge"));
        }
        (self.recovery.has_forgery, self.slot_mut(kept).is_touched) = (true, true);
        self.start(kept)?;
        self.run_until(200 * TICK, |world| world.slot(kept).serving().map(drop))?;
        self.scrub(kept)?;
        self.await_fence(kept, true)?;

        for id in self.founders() {
            self.stop(id);
        }
        // A bump would keep the log from new members too, and so hide a mistake.
        let bump = self.slot_mut(kept).flags.bump_revision.replace(0);
        self.force_alone(kept)?;
        self.await_fence(kept, false)?;
        self.slot_mut(kept).flags.bump_revision = bump;
        self.add_standby()?;
        if self.member(standby).and_then(|it| has_forgery(it.store())) != Some(true) {
            return Err(failure(standby, "has the data that the operator rejected"));
        }
        self.stop(standby);
        self.slot_mut(standby).standing = Standing::Gone;
        self.restore_all()?;
        self.restore_health(false)
    }

    fn await_fence(&mut self, id: u64, is_fenced: bool) -> Checked {
        let is_reached =
            |world: &mut Self| (world.slot(id).serving()?.is_fenced() == is_fenced).then_some(());
        self.run_until(200 * TICK, is_reached)?.ok_or_else(|| {
            failure(
                id,
                format_args!("does not run with is_fenced = {is_fenced}"),
            )
        })
    }

    /// A member that knows that it is outvoted serves nothing and does not lead, also after a restart.
    fn check_fence(&mut self, id: u64) -> Checked {
        if !self.slot(id).serving().is_some_and(Member::is_fenced) {
            return Ok(());
        }
        self.stats.fenced += 1;
        self.check_refuses(id)?;
        if self
            .run_until(100 * TICK, |world| world.leader().filter(|it| *it != id))?
            .is_none()
        {
            let what = format!("{id} is outvoted, and no other member takes the lead");
            return Err(Violation::new(Property::Recovery, what));
        }
        self.stop(id);
        self.start(id)?;
        self.run_until(200 * TICK, |world| world.slot(id).serving().map(drop))?;
        self.check_refuses(id)
    }

    fn check_refuses(&mut self, id: u64) -> Checked {
        let read = Request::Range(RangeRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            serializable: true,
            ..RangeRequest::default()
        });
        match self.complete(id, read)? {
            Some(Ok(Response::Range(range))) if range.kvs.iter().any(|kv| is_forged(&kv.value)) => {
                let what = format!("{id} knows that it is outvoted, and serves a forged value");
                Err(Violation::new(Property::Provenance, what))
            }
            _ => Ok(()),
        }
    }
}
