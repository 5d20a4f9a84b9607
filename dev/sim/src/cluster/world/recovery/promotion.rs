//! A learner becomes a second cluster at its own address, while the primary keeps running and repairing itself.
use varve_server::stepped::{Member, Request};
use varve_state::MemberPlace;
use varve_state::layout::DataDir;
use varve_state::recover::{self, Built, ClusterId};
use varve_vfs::{CrashRule, Fault, Fs as _};

use super::damage;
use crate::check::{Checked, Property, Violation};
use crate::cluster::TICK;
use crate::cluster::slot::{Standing, initial_cluster};
use crate::cluster::world::histories::Heritage;
use crate::cluster::world::{World, failure};

const SOURCE: &str = "/standby";
const SOURCE_WAL: &str = "/standby-wal";

impl World<'_> {
    pub(super) fn promote_standby(&mut self) -> Checked {
        let (standby, id) = (self.spare(), self.add_standby()?);
        let ticks = self.rng.below(25);
        self.disturb(ticks)?;
        self.slot_mut(standby).is_isolated = self.rng.chance(300);
        self.serve(5)?;
        // The standby may serve this write before it has stored the commit index.
        self.write(1)?;
        let delay = self.rng.between(5, 40);
        self.run_for(delay)?;
        let served = self
            .member(standby)
            .ok_or_else(|| failure(standby, "is down"))?
            .store()
            .revision();
        match (self.rng.below(3), self.rng.pick(&CrashRule::ALL)) {
            (0, _) => self.stop_cleanly(standby)?,
            (1, _) => self.stop(standby),
            (_, rule) => self.lose_power(standby, rule),
        }

        let (built, index) = self.run_recover()?;
        let record = self.ledger(1).records.get(&index).copied();
        let committed = record.map(|record| record.revision).ok_or_else(|| {
            let what = format!("the recovery takes index {index} for committed");
            Violation::new(Property::StateMachineSafety, what)
        })?;
        self.slot_mut(standby).history = self.fork(
            self.slot(1).history,
            Heritage::AtLeast(served.max(committed)),
        );
        self.end_faults();
        for id in self.founders() {
            self.start(id)?;
        }
        self.require_health(&[standby])?;
        self.serve(15)?;

        self.damage_primary()?;
        self.administer(&Request::Remove(id))?;
        self.restore_health(false)?;
        self.stats.promotions += 1;
        let (first, reached) = (built.revision, self.ledger(1).reached);
        if first <= reached {
            let what = format!("the new cluster repeats revisions {first} to {reached}");
            return Err(Violation::new(Property::Revisions, what));
        }
        self.require_health(&[standby])
    }

    /// Returns the learner's ID once it has joined.
    pub(super) fn add_standby(&mut self) -> Result<u64, Violation> {
        let standby = self.spare();
        self.wipe(standby);
        let inherited = (
            self.slot(1).history,
            self.slot(1).flags.initial_cluster_token.clone(),
        );
        let slot = self.slot_mut(standby);
        (slot.history, slot.flags.initial_cluster_token) = inherited;
        (slot.standing, slot.is_touched) = (Standing::Joining, false);
        let id = self.add_member(standby)?;
        self.start(standby)?;
        let joined = self.run_until(200 * TICK, |world| {
            world.slot(standby).serving().map(|_| id)
        })?;
        joined.ok_or_else(|| failure(standby, "the standby does not catch up"))
    }

    /// Runs `varve recover --alone`, and repeats it after each power failure.
    fn run_recover(&mut self) -> Result<(Built, u64), Violation> {
        let standby = self.spare();
        let (disk, wal) = (self.slot(standby).fs.clone(), self.slot(standby).wal_dir());
        disk.rename(&wal, SOURCE_WAL.as_ref())
            .and_then(|()| disk.rename("/data".as_ref(), SOURCE.as_ref()))
            .map_err(|error| failure(standby, error))?;
        disk.sync_everything();
        loop {
            let (disk, rule) = (
                self.slot(standby).fs.clone(),
                self.rng.pick(&CrashRule::ALL),
            );
            damage::remove(&disk, "/data/member".as_ref());
            if self.rng.chance(500) {
                disk.fail_at(disk.op_count() + self.rng.below(120), Fault::Crash);
            }
            self.log(format_args!("the operator promotes {standby}"));
            let source = DataDir::new(SOURCE.as_ref(), Some(SOURCE_WAL.as_ref()));
            let cluster_id = ClusterId::Random(self.rng.draw());
            let (members, token) = (
                initial_cluster(standby..=standby),
                &self.slot(standby).flags.initial_cluster_token,
            );
            let result = Member::recover_cluster(
                recover::Request::new(disk.shared(), source),
                &MemberPlace::new("/data".into(), None),
                self.new_cluster(standby, (&members, token), cluster_id)?,
            );
            let was_interrupted = disk.is_crashed();
            self.lose_power(standby, rule);
            if !was_interrupted {
                return result.map_err(|error| failure(standby, error));
            }
        }
    }

    /// Stops and damages a voter that still lists the standby's address, so that its recovery asks the promoted member.
    fn damage_primary(&mut self) -> Checked {
        if self.size() < 3 || self.plan.settings.numbers.files_kept <= 5 || self.has_latent_damage()
        {
            return Ok(());
        }
        let (id, members) = (self.pick_member(), initial_cluster(1..=self.spare()));
        self.stop_cleanly(id)?;
        let (kind, was_added) = (self.rng.below(3), self.rng.chance(700));
        self.log(format_args!("{id} is damaged beside the promoted cluster"));
        let slot = self.slot_mut(id);
        slot.is_touched = true;
        if was_added {
            (
                slot.flags.initial_cluster,
                slot.flags.initial_cluster_is_new,
            ) = (members, false);
        }
        match kind {
            0 if slot.flags.auto_rejoin => self.wipe(id),
            1 if slot.flags.auto_rejoin => _ = damage::remove(&slot.fs, &slot.wal_dir()),
            _ => _ = damage::flip_index(&slot.fs),
        }
        Ok(())
    }
}
