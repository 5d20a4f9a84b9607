//! Draws the episodes of a seed. Each begins and ends with a healthy cluster.
use varve_server::EngineKind;
use varve_vfs::{CrashRule, Fault, SimFs};

use super::damage;
use super::machine::{SNAP_DIR, initial_cluster};
use super::world::{World, failure};
use crate::check::{Checked, Property, Violation};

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

impl World {
    pub(super) fn run(&mut self) -> Checked {
        self.settle(false)?;
        self.serve(8)?;
        self.settle(false)?;
        self.take_backup()?;
        for _ in 0..self.rng.between(2, 3) {
            let ticks = self.rng.between(2, 10);
            self.serve(ticks)?;
            self.settle(false)?;
            match self.rng.below(16) {
                0..=8 => self.damage()?,
                9 => self.mount_late()?,
                10 => self.start_stranger()?,
                11 | 12 => self.restore_cluster()?,
                13 => self.clone_member()?,
                _ => {
                    let at = self.pick_member();
                    self.force(at)?;
                }
            }
        }
        self.settle(false)?;
        if self.rng.chance(300) {
            self.lose_entries()?;
        }
        // Last, so that it does not change the earlier draws of seeds that regression tests name.
        if self.rng.chance(250) {
            self.promote_standby()?;
        }
        Ok(())
    }

    /// Clients write and read on all machines.
    pub(super) fn serve(&mut self, ticks: u64) -> Checked {
        for _ in 0..ticks {
            let at = self.rng.pick(&[0, 1, 2, 3, 4, 5]) % (self.size + 1);
            if self.rng.chance(600) {
                self.write(at);
            } else {
                self.read(at);
            }
            self.tick()?;
        }
        Ok(())
    }

    /// Like [`serve`](Self::serve), while processes, machines and links fail and return.
    pub(super) fn disturb(&mut self, ticks: u64) -> Checked {
        let pace = self.rng.pick(&[40, 100, 1000]);
        for _ in 0..ticks {
            let at = self.pick_member();
            match self.rng.below(pace) {
                0 => self.kill(at),
                1 => self.stop(at)?,
                2 => self.lose_power(at),
                3 => self.machine(at).is_isolated ^= true,
                _ if self.rng.chance(200) => self.start_unreliably(at)?,
                _ if self.rng.chance(300) => self.scrub(at)?,
                _ => {}
            }
            self.serve(1)?;
        }
        Ok(())
    }

    /// Power may fail at any file operation of the start.
    fn start_unreliably(&mut self, at: usize) -> Checked {
        if self.machine(at).process.is_none() && self.rng.chance(300) {
            let ops = self.rng.below(120);
            let disk = &self.machine(at).disk;
            disk.fail_at(disk.op_count() + ops, Fault::Crash);
        }
        self.start(at)
    }

    fn damage(&mut self) -> Checked {
        let copy = |at: usize| {
            self.network.machines[at]
                .disk
                .crash_image(CrashRule::KeepAll, 0)
        };
        let old_disks: Vec<_> = self.members().map(copy).collect();
        self.serve(2)?;
        self.settle(false)?;

        let auto_rejoin = self.machine(0).flags.auto_rejoin;
        let (first, count) = (self.pick_member(), self.rng.pick(&[1, 1, 1, 2, 2, 3]));
        let victims: Vec<_> = (first..first + count.min(self.size))
            .map(|at| at % self.size)
            .collect();
        let mut drawn = Vec::new();
        for &at in &victims {
            let mut kinds = self.rng.pick(&COMBINATIONS);
            // A member that needs a donor beside one that is wrong.
            if drawn == [Forge] && self.rng.chance(700) {
                kinds = &[FlipValue];
            }
            // Without the flag, or without a member that remembers it, an empty directory is a new member, as in etcd.
            if kinds == [Wipe] && (!auto_rejoin || at == first && victims.len() == self.size) {
                kinds = &[FlipValue];
            }
            for &kind in kinds {
                self.inflict(at, kind, &old_disks[at])?;
            }
            drawn.extend_from_slice(kinds);
        }
        // A member that is down when the others compare their data.
        if drawn.contains(&Forge) && self.rng.chance(600) {
            let at = (first + victims.len()) % self.size;
            self.machine(at).is_isolated = true;
        }
        let ticks = self.rng.between(5, 50);
        self.disturb(ticks)?;
        // Again, at any point of its rejoin.
        if drawn == [Wipe] && self.rng.chance(600) {
            self.wipe(first);
            self.disturb(10)?;
        }

        let is_only = |kinds: &[Damage]| drawn.iter().all(|kind| kinds.contains(kind));
        let has_whole_wal = self.numbers.files_kept > 5
            && !self
                .network
                .machines
                .iter()
                .any(|machine| machine.has_latent_damage);
        let is_repairable = is_only(&[Misread])
            || has_whole_wal && victims.len() < self.size && is_only(&[Misread, FlipValue])
            || has_whole_wal
                && victims.len() == 1
                && self.size > 2
                && !drawn.contains(&BlockQuarantine)
                && !drawn.contains(&Forge)
                && (auto_rejoin || is_only(&[FlipIndex, DeleteDatabase, DeleteFile]));
        self.settle(!is_repairable)?;
        for at in victims
            .into_iter()
            .filter(|_| drawn.contains(&BlockQuarantine))
        {
            damage::remove(&self.machine(at).disk, "/data/member/corrupt".as_ref());
        }
        Ok(())
    }

    fn inflict(&mut self, at: usize, kind: Damage, old_disk: &SimFs) -> Checked {
        if kind != Misread && (kind != FlipValue || self.rng.chance(500)) {
            self.stop(at)?;
        }
        let machine = &self.network.machines[at];
        let (disk, wal) = (machine.disk.clone(), machine.wal_dir());
        let is_changed = match kind {
            Misread => damage::misread_values(&disk),
            FlipValue => {
                damage::flip_value(&disk, machine.contents.writes.last().copied().unwrap_or(0))
            }
            FlipIndex => damage::flip_index(&disk),
            DeleteDatabase => damage::remove(&disk, SNAP_DIR.as_ref()),
            DeleteFile => damage::remove_one_file(&disk, &mut self.rng),
            Forge => {
                // A single member has nothing to compare with.
                let can_forge = self.size > 1 && machine.engine == EngineKind::Btree;
                can_forge && damage::forge(&disk, u8::try_from(at).unwrap_or(0))
            }
            FlipWal => damage::flip_wal(&disk, &wal, &mut self.rng),
            ShortenWal => damage::roll_back(&disk, old_disk, &wal),
            DeleteWal => damage::remove(&disk, &wal),
            BlockQuarantine => damage::block_quarantine(&disk),
            Wipe => {
                self.wipe(at);
                true
            }
        };
        if is_changed {
            self.log(format_args!("m{at} suffers {kind:?}"));
            self.has_forgery |= kind == Forge;
            self.machine(at).is_touched |= kind != Misread;
            self.machine(at).has_latent_damage |= kind == FlipWal;
        }
        Ok(())
    }

    /// A bare quorum commits writes. One of its members loses them, and at first reaches only members that lack them.
    fn lose_entries(&mut self) -> Checked {
        if self.size == 1 || self.size > 2 && !self.machine(0).flags.auto_rejoin {
            return Ok(());
        }
        let victim = self.pick_member();
        let others: Vec<_> = self.members().filter(|at| *at != victim).collect();
        // A leader's old WAL ends with entries that the next leader replaces.
        self.machine(victim).is_isolated = true;
        for _ in 0..self.rng.below(30) {
            self.write(victim);
        }
        self.serve(15)?;
        let old_disk = self.machine(victim).disk.crash_image(CrashRule::KeepAll, 0);
        self.settle(false)?;

        for &at in &others[self.size / 2..] {
            self.machine(at).is_isolated = true;
        }
        self.serve(20)?;
        match self.rng.below(3) {
            0 => self.inflict(victim, ShortenWal, &old_disk)?,
            // Among more voters, an older directory can vote before its loss shows.
            1 if self.size == 2 => {
                self.kill(victim);
                (self.machine(victim).disk, self.machine(victim).is_touched) = (old_disk, true);
            }
            _ => {
                self.wipe(victim);
                self.machine(victim).flags.initial_cluster_is_new = false;
            }
        }
        for at in others {
            self.machine(at).is_isolated ^= self.size > 2;
        }
        self.disturb(30)?;
        let has_latent_damage = self.network.machines.iter().any(|m| m.has_latent_damage);
        self.settle(has_latent_damage)
    }

    /// Members start on their empty mount points, one after another. The volumes return before the server's hold ends.
    fn mount_late(&mut self) -> Checked {
        if self.size == 1 || !self.machine(0).flags.auto_rejoin {
            return Ok(());
        }
        let (first, count) = (self.pick_member(), self.rng.pick(&[1, 2, 2]));
        // If all members run without their volumes, the writes of that time are on none of them.
        let count = count.min(self.size - 1);
        let mut volumes = Vec::new();
        for at in (first..first + count)
            .map(|at| at % self.size)
            .collect::<Vec<_>>()
        {
            self.stop(at)?;
            volumes.push((
                at,
                self.machine(at).disk.clone(),
                self.machine(at).has_latent_damage,
            ));
            self.wipe(at);
            self.start(at)?;
            let ticks = self.rng.below(20);
            self.serve(ticks)?;
        }
        for (at, volume, has_latent_damage) in volumes {
            // A process that is still waiting finds the volume by itself.
            if self.machine(at).member().is_some() || self.rng.chance(500) {
                self.kill(at);
            }
            (self.machine(at).disk, self.machine(at).has_latent_damage) =
                (volume, has_latent_damage);
            self.log(format_args!("m{at} gets its volume"));
            self.stats.late_mounts += 1;
        }
        self.disturb(10)?;
        let has_latent_damage = self.network.machines.iter().any(|m| m.has_latent_damage);
        self.settle(has_latent_damage)
    }

    /// A process of another cluster starts at a stopped member's address.
    fn start_stranger(&mut self) -> Checked {
        if self.size == 1 || !self.machine(0).flags.auto_rejoin {
            return Ok(());
        }
        let at = self.pick_member();
        let id = self.listed_id(at);
        self.stop(at)?;
        let machine = &self.network.machines[at];
        let own = (
            machine.disk.clone(),
            machine.flags.clone(),
            machine.has_latent_damage,
        );
        self.wipe(at);
        "stranger".clone_into(&mut self.machine(at).flags.initial_cluster_token);
        self.machine(at).flags.initial_cluster_is_new = self.rng.chance(500);
        self.log(format_args!("m{at} gets another token"));
        self.start(at)?;
        self.serve(15)?;
        self.kill(at);
        let machine = self.machine(at);
        (machine.disk, machine.flags, machine.has_latent_damage) = own;
        machine.is_touched = false;
        self.settle(false)?;
        if self.listed_id(at) != id {
            let what = format!("a process with another token has replaced m{at}");
            return Err(Violation::new(Property::Recovery, what));
        }
        Ok(())
    }

    fn restore_cluster(&mut self) -> Checked {
        match self.rng.below(3) {
            0 => self.restore_all()?,
            // In turn, beside the members that still run the old cluster.
            1 => {
                let token = self.begin_restore();
                for at in self.members() {
                    self.restore(at, &token, true)?;
                    self.start(at)?;
                    self.serve(8)?;
                }
            }
            // Only some. The others start empty, once a restored one runs.
            _ => {
                let (token, restored) = (self.begin_restore(), self.pick_member());
                for at in self.members() {
                    self.prepare_for_restore(at, &token);
                }
                for at in 0..=restored {
                    self.restore(at, &token, true)?;
                }
                if !self.machine(0).flags.auto_rejoin {
                    self.start(0)?;
                }
            }
        }
        if self.rng.chance(500) {
            for at in self.members() {
                self.start_unreliably(at)?;
            }
        }
        self.settle(false)
    }

    /// A copy of a member's disk, which may be damaged, becomes a cluster at another address. Both get writes.
    fn clone_member(&mut self) -> Checked {
        self.stats.clones += 1;
        let (at, clone) = (self.pick_member(), self.size);
        let source = &self.network.machines[at];
        let copied = (source.engine, source.history, source.contents.clone());
        let disk = source.disk.crash_image(CrashRule::KeepAll, 0);
        let (token, has_latent_damage) = (
            source.flags.initial_cluster_token.clone(),
            source.has_latent_damage,
        );
        let machine = self.machine(clone);
        (machine.engine, machine.history, machine.contents) = copied;
        (machine.disk, machine.is_touched) = (disk, has_latent_damage);
        machine.flags.initial_cluster_token = token;
        machine.flags.initial_cluster = initial_cluster([clone]);
        let is_damaged_before = self.rng.chance(300);
        if is_damaged_before {
            self.inflict(clone, FlipValue, &SimFs::new())?;
        }
        self.serve(3)?;
        self.force_alone(clone)?;
        self.serve(20)?;
        if self.machine(clone).serving().is_some() {
            self.inflict(clone, FlipValue, &SimFs::new())?;
            self.scrub(clone)?;
        } else if !self.machine(clone).is_touched {
            return Err(failure(clone, &"an intact clone does not serve"));
        }
        self.await_health(&[clone])?;
        self.serve(10)?;
        self.kill(clone);
        self.settle(false)
    }
}
