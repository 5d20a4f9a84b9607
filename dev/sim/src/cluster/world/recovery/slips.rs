//! One slip of the operator, under default settings, loses no acknowledged write.
use crate::check::Checked;
use crate::cluster::slot::initial_cluster;
use crate::cluster::world::{World, failure};

impl World<'_> {
    /// A bare quorum commits writes. One of its members restarts empty, and reaches only the members that lack them.
    pub(super) fn restart_wiped_voter(&mut self) -> Checked {
        if self.size() == 1 || self.has_latent_damage() {
            return Ok(());
        }
        let members = self.pick_members(self.size());
        let victim = members[0];
        let (current, behind) = members[1..].split_at(members.len() / 2);
        for &id in behind {
            self.slot_mut(id).is_isolated = true;
        }
        self.serve(40)?;
        self.wipe(victim);
        for &id in current {
            self.stop(id);
        }
        let flags = self.slot(victim).flags.clone();
        // It bootstraps if no peer responds. The ledger would reject the entries of another member list.
        let bootstraps = self.slot(victim).history == 0
            && flags.initial_cluster == initial_cluster(self.founders())
            && self.rng.chance(500);
        let slipped = &mut self.slot_mut(victim).flags;
        (slipped.auto_rejoin, slipped.initial_cluster_is_new) = (false, bootstraps);
        if bootstraps {
            self.start(victim)?;
        }
        for &id in behind {
            self.slot_mut(id).is_isolated = false;
        }
        for _ in 0..2 {
            self.start(victim)?;
            self.serve(40)?;
            self.stop(victim);
        }
        // It is also stopped at any point of catching up.
        for &id in current {
            self.start(id)?;
        }
        self.disturb(30)?;
        self.stop(victim);
        self.slot_mut(victim).flags.auto_rejoin = flags.auto_rejoin;
        self.slot_mut(victim).flags.initial_cluster_is_new = flags.initial_cluster_is_new;
        self.restore_health(true)
    }

    /// A forced member restarts with the flag after its cluster has grown, and has committed writes without it.
    pub(super) fn restart_forced_member(&mut self) -> Checked {
        if self.size() == 1 || self.has_latent_damage() {
            return Ok(());
        }
        let id = self.pick_member();
        self.force(id)?;
        let is_still_set = self.slot(id).flags.force_new_cluster;
        self.stop(id);
        self.serve(40)?;
        let slot = self.slot_mut(id);
        // Its exit makes the operator remove the flag.
        (slot.flags.force_new_cluster, slot.is_touched) = (is_still_set, true);
        self.start(id)?;
        self.serve(30)?;
        self.restore_health(false)
    }

    /// A second member starts with the flag beside the forced one that has removed it.
    pub(super) fn force_two_members(&mut self) -> Checked {
        if self.size() == 1 || self.has_latent_damage() {
            return Ok(());
        }
        let members = self.pick_members(self.size());
        let (first, second) = (members[0], members[1]);
        for &id in &members {
            self.stop(id);
        }
        self.force_alone(first)?;
        self.require_health(&[first])?;
        self.slot_mut(second).is_touched = true;
        self.force_alone(second)?;
        if self.member(second).is_some() {
            return Err(failure(
                second,
                "is forced beside the member that removed it",
            ));
        }
        for &id in &members[1..] {
            self.stop(id);
            self.slot_mut(id).history = self.slot(first).history;
        }
        self.replace(&[first], &members[1..])?;
        self.restore_health(false)
    }
}
