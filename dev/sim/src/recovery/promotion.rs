//! A learner becomes a second cluster at its own address, while the primary keeps running and repairing itself.
use std::path::Path;

use varve_proto::mvccpb::KeyValue;
use varve_server::stepped::{Member, Request};
use varve_vfs::{Fault, Fs as _};

use super::damage;
use super::ledger::History;
use super::machine::{initial_cluster, url};
use super::world::{World, failure};
use crate::check::{Checked, Property, Violation};

const SOURCE: &str = "/standby";
const SOURCE_WAL: &str = "/standby-wal";
const CATCH_UP_TICKS: u32 = 100;

impl World {
    pub(super) fn promote_standby(&mut self) -> Checked {
        let standby = self.size;
        let id = self.add_standby()?;
        let ticks = self.rng.below(25);
        self.disturb(ticks)?;
        self.machine(standby).is_isolated = self.rng.chance(300);
        self.serve(5)?;
        let served = self
            .machine(standby)
            .read()
            .ok_or_else(|| failure(standby, &"unreadable"))?;
        match self.rng.below(3) {
            0 => self.stop(standby)?,
            1 => self.kill(standby),
            _ => self.lose_power(standby),
        }

        let committed_revision = self.run_promote()?;
        let may = self.histories[self.network.machines[0].history].may.clone();
        self.histories.push(History {
            must: served.writes,
            may,
        });
        self.machine(standby).history = self.histories.len() - 1;
        self.end_faults()?;
        for at in self.members() {
            self.start(at)?;
        }
        self.require_health(&[standby], "a promotion")?;
        self.serve(15)?;

        self.damage_primary()?;
        self.administer(&Request::Remove(id))?;
        self.settle(false)?;
        self.require_health(&[standby], "the primary recovered")?;
        if self.pairs_until(standby, committed_revision)?
            != self.pairs_until(0, committed_revision)?
        {
            let what = format!(
                "the promoted cluster differs from the primary at revision {committed_revision}"
            );
            return Err(Violation::new(Property::StateMachineSafety, what));
        }
        self.stats.promotions += 1;
        Ok(())
    }

    /// Returns the learner's ID once it has joined.
    fn add_standby(&mut self) -> Result<u64, Violation> {
        let (standby, id) = (self.size, self.rng.draw() >> 1);
        self.wipe(standby);
        self.administer(&Request::AddLearner(varve_raftnode::membership::Member {
            id,
            peer_urls: vec![url(standby)],
            is_learner: true,
            ..Default::default()
        }))?;
        let primary = self.machine(0);
        let inherited = (primary.history, primary.flags.initial_cluster_token.clone());
        let machine = self.machine(standby);
        (machine.history, machine.flags.initial_cluster_token) = inherited;
        machine.flags.initial_cluster = initial_cluster(0..=standby);
        (machine.flags.initial_cluster_is_new, machine.is_touched) = (false, false);
        for _ in 0..CATCH_UP_TICKS {
            self.tick()?;
            self.start(standby)?;
            let cluster = self.machine(standby).member().map(Member::cluster);
            if cluster
                .is_some_and(|cluster| cluster.member(id).is_some_and(|own| !own.name.is_empty()))
            {
                return Ok(id);
            }
        }
        Err(failure(standby, &"the standby does not catch up"))
    }

    /// Repeats the promotion after each power failure. Returns the revision that it reports as committed.
    fn run_promote(&mut self) -> Result<i64, Violation> {
        let standby = self.size;
        let (disk, wal) = (
            self.machine(standby).disk.clone(),
            self.machine(standby).wal_dir(),
        );
        disk.rename(&wal, SOURCE_WAL.as_ref())
            .and_then(|()| disk.rename("/data".as_ref(), SOURCE.as_ref()))
            .map_err(|error| failure(standby, &error))?;
        disk.sync_everything();
        loop {
            let disk = self.machine(standby).disk.clone();
            if self.rng.chance(500) {
                disk.fail_at(disk.op_count() + self.rng.below(120), Fault::Crash);
            }
            self.log(format_args!("the operator promotes m{standby}"));
            let source = (Path::new(SOURCE), Path::new(SOURCE_WAL));
            let result =
                Member::promote_standby(&disk.shared(), source, "/data".as_ref(), self.rng.draw());
            let was_interrupted = disk.is_crashed();
            self.lose_power(standby);
            if !was_interrupted {
                return result.map_err(|error| failure(standby, &error));
            }
        }
    }

    /// Stops and damages a voter that still lists the standby's address, so that its recovery asks the promoted member.
    fn damage_primary(&mut self) -> Checked {
        let has_latent_damage = self.network.machines.iter().any(|m| m.has_latent_damage);
        if self.size < 3 || self.numbers.files_kept <= 5 || has_latent_damage {
            return Ok(());
        }
        let (at, members) = (self.pick_member(), initial_cluster(0..=self.size));
        self.stop(at)?;
        let (kind, was_added) = (self.rng.below(3), self.rng.chance(700));
        self.log(format_args!("m{at} is damaged beside the promoted cluster"));
        let machine = self.machine(at);
        machine.is_touched = true;
        if was_added {
            (
                machine.flags.initial_cluster,
                machine.flags.initial_cluster_is_new,
            ) = (members, false);
        }
        match kind {
            0 if machine.flags.auto_rejoin => self.wipe(at),
            1 if machine.flags.auto_rejoin => {
                _ = damage::remove(&machine.disk, &machine.wal_dir());
            }
            _ => _ = damage::flip_index(&machine.disk),
        }
        Ok(())
    }

    fn pairs_until(&self, at: usize, revision: i64) -> Result<Vec<KeyValue>, Violation> {
        let mut pairs = self.network.machines[at]
            .pairs()
            .ok_or_else(|| failure(at, &"unreadable"))?;
        pairs.retain(|pair| pair.mod_revision <= revision);
        Ok(pairs)
    }
}
