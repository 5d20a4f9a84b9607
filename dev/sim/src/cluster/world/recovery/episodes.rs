//! The episodes, except a promotion.
mod volumes;

use varve_server::EngineKind;
use varve_vfs::{CrashRule, SimFs};

use super::damage;
use crate::check::{Checked, Property, Violation};
use crate::cluster::TICK;
use crate::cluster::slot::{self, SNAP_DIR, Standing, initial_cluster};
use crate::cluster::world::{World, failure};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    /// Values read wrong until the process restarts.
    Misread,
    FlipValue,
    FlipIndex,
    DeleteDatabase,
    /// One file of the database, or a `.snap` file.
    DeleteFile,
    /// Wrong values under valid checksums.
    Forge,
    FlipWal,
    /// The WAL is from before entries that the database has.
    ShortenWal,
    DeleteWal,
    Wipe,
    /// Damaged files cannot be moved aside.
    BlockQuarantine,
}

use Damage::{
    BlockQuarantine, DeleteDatabase, DeleteFile, DeleteWal, FlipIndex, FlipValue, FlipWal, Forge,
    Misread, ShortenWal, Wipe,
};

/// What can happen to one member at once. A shortened WAL is undetectable without a database, so it always has one.
const COMBINATIONS: [&[Damage]; 23] = [
    &[Misread],
    &[Misread],
    &[FlipValue],
    &[FlipValue],
    &[FlipValue],
    &[FlipIndex],
    &[DeleteDatabase],
    &[DeleteFile],
    &[Forge],
    &[Forge],
    &[FlipWal],
    &[ShortenWal],
    &[DeleteWal],
    &[Wipe],
    &[Wipe],
    &[Wipe],
    &[ShortenWal, FlipValue],
    &[ShortenWal, FlipIndex],
    &[FlipWal, FlipValue],
    &[FlipWal, DeleteDatabase],
    &[DeleteWal, FlipValue],
    &[FlipWal, BlockQuarantine],
    &[FlipValue, BlockQuarantine],
];

impl World<'_> {
    fn copy_disk(&self, id: u64) -> SimFs {
        self.slot(id).fs.crash_image(CrashRule::KeepAll, 0)
    }

    pub(super) fn has_latent_damage(&self) -> bool {
        self.slots.iter().any(|slot| slot.has_latent_damage)
    }

    /// `count` members in a row, beginning with a random one.
    pub(super) fn pick_members(&mut self, count: u64) -> Vec<u64> {
        let (first, size) = (self.pick_member(), self.size());
        (first..first + count.min(size))
            .map(|id| id % size + 1)
            .collect()
    }

    pub(super) fn damage(&mut self) -> Checked {
        let old_disks: Vec<_> = self.founders().map(|id| (id, self.copy_disk(id))).collect();
        self.serve(2)?;
        self.restore_health(false)?;

        let (auto_rejoin, size, count) = (
            self.plan.settings.auto_rejoin,
            self.size(),
            self.rng.pick(&[1, 1, 1, 2, 2, 3]),
        );
        let victims = self.pick_members(count);
        let (first, are_all) = (victims[0], count >= size);
        let (mut drawn, mut deleted) = (Vec::new(), Vec::new());
        for (id, old_disk) in victims
            .iter()
            .filter_map(|id| old_disks.iter().find(|(of, _)| of == id))
        {
            let mut kinds = self.rng.pick(&COMBINATIONS);
            // A member that needs a donor beside one that is wrong.
            if drawn.is_empty() && (count, size) == (2, 3) && self.rng.chance(300) {
                kinds = &[Forge];
            }
            if drawn == [Forge] && self.rng.chance(700) {
                kinds = &[FlipValue];
            }
            // Without the flag, or without a member that remembers it, an empty directory is a new member, as in etcd.
            if kinds == [Wipe] && (!auto_rejoin || *id == first && are_all) {
                kinds = &[FlipValue];
            }
            for &kind in kinds {
                self.inflict(*id, kind, old_disk)?;
            }
            drawn.extend_from_slice(kinds);
            deleted.extend(matches!(kinds, [DeleteDatabase | DeleteFile]).then_some(*id));
        }
        // A member that is down when the others compare their data.
        if drawn.contains(&Forge) && self.rng.chance(600) {
            self.slot_mut(victims[victims.len() - 1] % size + 1)
                .is_isolated = true;
            for &id in &victims {
                self.start(id)?;
            }
        }
        let ticks = self.rng.between(5, 50);
        self.disturb(ticks)?;
        // Again, at any point of its rejoin.
        if drawn == [Wipe] && self.rng.chance(600) {
            self.wipe(first);
            self.disturb(10)?;
        }

        // Only the operator knows that a missing database is lost.
        if !deleted.is_empty() {
            self.end_faults();
        }
        for id in deleted {
            self.repair_explicitly(id)?;
        }

        let is_only = |kinds: &[Damage]| drawn.iter().all(|kind| kinds.contains(kind));
        let has_whole_wal = self.plan.settings.numbers.files_kept > 5 && !self.has_latent_damage();
        let is_repairable = is_only(&[Misread])
            || has_whole_wal && !are_all && is_only(&[Misread, FlipValue])
            || has_whole_wal
                && victims.len() == 1
                && size > 2
                && !drawn.contains(&BlockQuarantine)
                && !drawn.contains(&Forge)
                && (auto_rejoin || is_only(&[FlipIndex, DeleteDatabase, DeleteFile]));
        self.restore_health(!is_repairable)?;
        for id in victims
            .into_iter()
            .filter(|_| drawn.contains(&BlockQuarantine))
        {
            damage::remove(&self.slot(id).fs, "/data/member/corrupt".as_ref());
        }
        Ok(())
    }

    /// The copy and its wrong source compare their data alone. They must not outvote the intact member when it returns.
    pub(super) fn copy_from_wrong_donor(&mut self) -> Checked {
        let [donor, copy, intact] = self.pick_members(self.size())[..] else {
            return Ok(());
        };
        if self.has_latent_damage() {
            return Ok(());
        }
        let old_disk = self.copy_disk(copy);
        self.slot_mut(intact).is_isolated = true;
        self.inflict(donor, Forge, &old_disk)?;
        self.inflict(copy, DeleteDatabase, &old_disk)?;
        self.start(donor)?;
        self.repair_explicitly(copy)?;
        self.start(copy)?;
        self.run_until(600 * TICK, |world| world.slot(copy).serving().map(drop))?;
        for id in [copy, intact] {
            self.slot_mut(id).is_isolated = false;
            self.run_for(30 * TICK)?;
            self.scrub(id)?;
            self.run_for(100 * TICK)?;
        }
        self.restore_health(true)
    }

    fn inflict(&mut self, id: u64, kind: Damage, old_disk: &SimFs) -> Checked {
        if kind != Misread && (kind != FlipValue || self.rng.chance(500)) {
            self.stop_cleanly(id)?;
        }
        let slot = self.slot(id);
        let (disk, wal) = (slot.fs.clone(), slot.wal_dir());
        let is_changed = match kind {
            Misread => damage::misread_values(&disk),
            FlipValue => {
                let ledger = self.ledger(id);
                let mut values = ledger
                    .history
                    .at(slot.served)
                    .iter()
                    .filter_map(|event| event.stored());
                values.any(|stored| damage::flip_value(&disk, &stored.value))
            }
            FlipIndex => damage::flip_index(&disk),
            DeleteDatabase => damage::remove(&disk, SNAP_DIR.as_ref()),
            DeleteFile => damage::remove_one_file(&disk, &mut self.rng),
            // A single member has nothing to compare with.
            Forge => {
                self.size() > 1
                    && slot.engine == EngineKind::Btree
                    && damage::forge(&disk, u8::try_from(id).unwrap_or(0))
            }
            FlipWal => damage::flip_wal(&disk, &wal, &mut self.rng),
            ShortenWal => damage::roll_back(&disk, old_disk, &wal),
            DeleteWal => damage::remove(&disk, &wal),
            BlockQuarantine => damage::block_quarantine(&disk),
            Wipe => {
                self.wipe(id);
                true
            }
        };
        if is_changed {
            self.log(format_args!("{id} suffers {kind:?}"));
            self.recovery.has_forgery |= kind == Forge;
            let slot = self.slot_mut(id);
            slot.misread = slot
                .misread
                .or((kind == Misread).then_some(slot::Misread::UntilRestart));
            slot.is_touched |= kind != Misread;
            slot.has_latent_damage |= kind == FlipWal;
        }
        Ok(())
    }

    /// A bare quorum commits writes. One of its members loses them, and at first reaches only members that lack them.
    pub(super) fn lose_entries(&mut self) -> Checked {
        let size = self.size();
        if size == 1 || size > 2 && !self.plan.settings.auto_rejoin {
            return Ok(());
        }
        let members = self.pick_members(size);
        let (victim, others) = (members[0], &members[1..]);
        // A leader's old WAL ends with entries that the next leader replaces.
        self.slot_mut(victim).is_isolated = true;
        for _ in 0..self.rng.below(30) {
            self.write(victim)?;
        }
        self.serve(15)?;
        let old_disk = self.copy_disk(victim);
        self.restore_health(false)?;

        for &id in &others[members.len() / 2..] {
            self.slot_mut(id).is_isolated = true;
        }
        self.serve(20)?;
        match self.rng.below(3) {
            0 => self.inflict(victim, ShortenWal, &old_disk)?,
            // Among more voters, an older directory can vote before its loss shows.
            1 if size == 2 => {
                self.wipe(victim);
                self.slot_mut(victim).fs = old_disk;
            }
            _ => {
                self.wipe(victim);
                self.slot_mut(victim).flags.initial_cluster_is_new = false;
            }
        }
        for &id in others {
            self.slot_mut(id).is_isolated ^= size > 2;
        }
        self.disturb(30)?;
        self.restore_health(self.has_latent_damage())
    }

    /// Members start on their empty mount points, one after another. The volumes return before the server's hold ends.
    pub(super) fn mount_late(&mut self) -> Checked {
        if self.plan.settings.wal_dir.is_some() && self.rng.chance(800) {
            return self.mount_data_late();
        }
        if !self.plan.settings.auto_rejoin {
            return Ok(());
        }
        // If all members run without their volumes, the writes of that time are on none of them.
        let count = self.rng.pick(&[1, 2, 2]).min(self.size() - 1);
        let mut volumes = Vec::new();
        for id in self.pick_members(count) {
            self.stop_cleanly(id)?;
            volumes.push((
                id,
                self.slot(id).fs.clone(),
                self.slot(id).has_latent_damage,
            ));
            self.wipe(id);
            self.start(id)?;
            let ticks = self.rng.below(20);
            self.serve(ticks)?;
        }
        for (id, volume, has_latent_damage) in volumes {
            // A process that is still waiting finds the volume by itself.
            if self
                .slot(id)
                .running
                .as_ref()
                .is_some_and(|running| running.process.member().is_some())
                || self.rng.chance(500)
            {
                self.stop(id);
            }
            let slot = self.slot_mut(id);
            (slot.fs, slot.has_latent_damage) = (volume, has_latent_damage);
            self.log(format_args!("{id} gets its volume"));
            self.stats.late_mounts += 1;
        }
        self.disturb(10)?;
        self.restore_health(self.has_latent_damage())
    }

    /// A process of another cluster starts at a stopped member's address.
    pub(super) fn start_stranger(&mut self) -> Checked {
        if self.size() == 1 || !self.plan.settings.auto_rejoin {
            return Ok(());
        }
        let (id, history, is_new) = (self.pick_member(), self.new_history(), self.rng.chance(500));
        let listed = self.listed_id(id);
        self.stop_cleanly(id)?;
        let slot = self.slot(id);
        let own = (
            slot.fs.clone(),
            slot.flags.clone(),
            slot.has_latent_damage,
            slot.history,
        );
        self.wipe(id);
        let slot = self.slot_mut(id);
        (
            slot.flags.initial_cluster_token,
            slot.flags.initial_cluster_is_new,
        ) = ("stranger".into(), is_new);
        slot.history = history;
        self.log(format_args!("{id} gets another token"));
        self.start(id)?;
        self.serve(15)?;
        self.stop(id);
        let slot = self.slot_mut(id);
        (slot.fs, slot.flags, slot.has_latent_damage, slot.history) = own;
        slot.is_touched = false;
        self.restore_health(false)?;
        if listed
            .zip(self.listed_id(id))
            .is_some_and(|(before, after)| before != after)
        {
            let what = format!("a process with another token has replaced {id}");
            return Err(Violation::new(Property::Recovery, what));
        }
        Ok(())
    }

    pub(super) fn restore_cluster(&mut self) -> Checked {
        match self.rng.below(3) {
            0 => self.restore_all()?,
            // In turn, beside the members that still run the old cluster.
            1 => {
                let restore = self.begin_restore();
                for id in self.founders() {
                    self.restore(id, &restore, true)?;
                    self.start(id)?;
                    self.serve(8)?;
                }
            }
            // Only some. The others start empty, once a restored one runs.
            _ => {
                let (restore, last) = (self.begin_restore(), self.pick_member());
                for id in self.founders() {
                    self.prepare_for_restore(id, &restore);
                }
                for id in 1..=last {
                    self.restore(id, &restore, true)?;
                }
                if !self.plan.settings.auto_rejoin {
                    self.start(1)?;
                    self.run_until(100 * TICK, |world| world.member(1).map(drop))?;
                }
                if last < self.size() && self.rng.chance(500) {
                    self.interrupt_join(last + 1)?;
                }
            }
        }
        if self.rng.chance(500) {
            for id in self.founders() {
                self.start_unreliably(id)?;
            }
        }
        self.restore_health(false)
    }

    /// An empty member joins a restored cluster, and restarts without its peers before it has received anything.
    fn interrupt_join(&mut self, id: u64) -> Checked {
        for restored in 1..id {
            self.start(restored)?;
        }
        self.run_until(100 * TICK, |world| world.member(1).map(drop))?;
        self.start(id)?;
        if self.member(id).is_some() {
            self.stop(id);
            self.slot_mut(id).is_isolated = true;
            self.start(id)?;
            self.serve(30)?;
        }
        Ok(())
    }

    /// A copy of a member's disk, which may be damaged, becomes a cluster at another address. Both get writes.
    pub(super) fn clone_member(&mut self) -> Checked {
        self.stats.clones += 1;
        let (id, clone) = (self.pick_member(), self.spare());
        self.wipe(clone);
        let (source, disk) = (self.slot(id), self.copy_disk(id));
        let copied = (
            source.engine,
            source.history,
            source.served,
            source.has_latent_damage,
            source.flags.initial_cluster_token.clone(),
        );
        let slot = self.slot_mut(clone);
        (
            slot.engine,
            slot.history,
            slot.served,
            slot.is_touched,
            slot.flags.initial_cluster_token,
        ) = copied;
        (slot.fs, slot.standing, slot.flags.initial_cluster) =
            (disk, Standing::Taken, initial_cluster([clone]));
        if self.rng.chance(300) {
            self.inflict(clone, FlipValue, &SimFs::new())?;
        }
        self.serve(3)?;
        // A bump leaves a gap in the WAL, for which the source would reject that WAL even without a fingerprint.
        let (is_bumped, bump) = (self.rng.chance(500), self.slot(clone).flags.bump_revision);
        if !is_bumped {
            self.slot_mut(clone).flags.bump_revision = Some(0);
        }
        self.force_alone(clone)?;
        self.serve(20)?;
        self.run_until(100 * TICK, |world| {
            (world.slot(clone).serving().is_some() || world.slot(clone).is_touched).then_some(())
        })?;
        if self.slot(clone).serving().is_some() {
            self.inflict(clone, FlipValue, &SimFs::new())?;
            self.scrub(clone)?;
        } else if !self.slot(clone).is_touched {
            return Err(failure(clone, "an intact clone does not serve"));
        }
        self.await_health(&[clone])?;
        self.serve(10)?;
        if !is_bumped || self.rng.chance(500) {
            self.start_with_wal_of(id, clone)?;
        }
        self.stop(clone);
        let slot = self.slot_mut(clone);
        (slot.standing, slot.flags.bump_revision) = (Standing::Gone, bump);
        self.restore_health(false)
    }
}
