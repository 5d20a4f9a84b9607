//! Episodes in which a member's database and its WAL come apart, and the operator's explicit repair.
use std::path::Path;

use varve_vfs::{CrashRule, Fault, Fs as _};

use super::super::damage;
use crate::check::{Checked, Property, Violation};
use crate::cluster::TICK;
use crate::cluster::slot::SNAP_DIR;
use crate::cluster::world::World;

const DATA_DIR: &str = "/data";

impl World<'_> {
    /// Runs `varveutl repair --apply` on a member that does not start. Power may fail once, at any file operation.
    pub(super) fn repair_explicitly(&mut self, id: u64) -> Checked {
        if self.member(id).is_some() {
            return Ok(());
        }
        self.stop(id);
        let (process, disk) = (self.create(id)?.process, self.slot(id).fs.clone());
        if self.rng.chance(500) {
            disk.fail_at(disk.op_count() + self.rng.below(200), Fault::Crash);
        }
        let mut result = process.repair(&disk.shared());
        if disk.is_crashed() {
            let disk = disk.crash_image(self.rng.pick(&CrashRule::ALL), self.rng.draw());
            result = process.repair(&disk.shared());
            self.slot_mut(id).fs = disk;
        }
        self.slot(id).fs.heal();
        self.log(format_args!("the operator repairs {id}: {result:?}"));
        Ok(())
    }

    /// Members start with their `--wal-dir`, but before their data volumes are mounted.
    pub(super) fn mount_data_late(&mut self) -> Checked {
        let (count, mut volumes) = (self.rng.between(1, 3), Vec::new());
        for id in self.pick_members(count) {
            self.stop_cleanly(id)?;
            let (disk, volume) = (self.slot(id).fs.clone(), self.copy_disk(id));
            let names = volume.read_dir(Path::new(SNAP_DIR)).unwrap_or_default();
            let is_snapshot = |name: &String| Path::new(name).extension() == Some("snap".as_ref());
            damage::remove(&disk, DATA_DIR.as_ref());
            self.slot_mut(id).is_touched = true;
            self.log(format_args!("{id} lacks its data volume"));
            let before = damage::contents(&disk);
            self.start(id)?;
            let has_snapshot = names.iter().any(is_snapshot);
            if has_snapshot && !self.slot(id).has_latent_damage && damage::contents(&disk) != before
            {
                let what = format!("{id} has written files without its data volume");
                return Err(Violation::new(Property::Recovery, what));
            }
            let ticks = self.rng.below(20);
            self.serve(ticks)?;
            volumes.push((id, volume, has_snapshot));
        }
        // Without a snapshot, a member replays its WAL and runs on, as etcd does. Its volume is then out of date.
        let may_need_operator =
            self.has_latent_damage() || volumes.iter().any(|(.., has_snapshot)| !has_snapshot);
        for (id, volume, _) in volumes {
            self.stop(id);
            damage::roll_back(&self.slot(id).fs, &volume, DATA_DIR.as_ref());
            self.log(format_args!("{id} gets its data volume"));
            self.stats.late_mounts += 1;
        }
        self.restore_health(may_need_operator)
    }

    /// A member is started once with the WAL of its clone, which has the same IDs and has come as far.
    pub(super) fn start_with_wal_of(&mut self, id: u64, clone: u64) -> Checked {
        self.restore_health(false)?;
        let applied = |world: &Self, id| {
            world
                .member(id)
                .map(|member| member.node().status().applied)
        };
        // With a snapshot beyond the database's index, the WAL would be rejected without a fingerprint.
        for _ in 0..200 {
            if applied(self, id) > applied(self, clone) {
                break;
            }
            self.write(id)?;
            self.run_for(TICK)?;
        }
        self.restore_health(false)?;
        let own = applied(self, id);
        self.stop(id);
        for _ in 0..200 {
            if applied(self, clone).is_none() || applied(self, clone) >= own {
                break;
            }
            self.write(clone)?;
            self.run_for(TICK)?;
        }
        if applied(self, clone) < own || self.has_latent_damage() {
            return Ok(());
        }
        self.stop_cleanly(clone)?;
        let (disk, wal) = (self.slot(id).fs.clone(), self.slot(id).wal_dir());
        let saved = self.copy_disk(id);
        damage::roll_back(&disk, &self.slot(clone).fs, &wal);
        self.slot_mut(id).is_touched = true;
        self.log(format_args!("{id} gets the WAL of {clone}"));
        self.start(id)?;
        if self.member(id).is_some() {
            let what = format!("{id} runs on the WAL of another history");
            return Err(Violation::new(Property::Recovery, what));
        }
        self.stop(id);
        damage::roll_back(&disk, &saved, &wal);
        Ok(())
    }
}
