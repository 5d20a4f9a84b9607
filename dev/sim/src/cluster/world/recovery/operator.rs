//! What the operator does: the procedures of the guide, and the remedies that end an episode.
use std::io::Read as _;

use varve_proto::rpc::RpcError;
use varve_server::EngineKind;
use varve_server::stepped::{Member, Request};
use varve_state::MemberPlace;
use varve_state::recover::{self, Bump, ClusterId, Source};
use varve_vfs::durable;

use super::damage;
use crate::check::{Checked, Property, Violation};
use crate::cluster::TICK;
use crate::cluster::ledger::has_forgery;
use crate::cluster::slot::initial_cluster;
use crate::cluster::world::act::add_learner;
use crate::cluster::world::histories::Heritage;
use crate::cluster::world::{World, failure};

/// Long enough for the server's hold after a replacement, and for its waits for a silent peer.
const PATIENCE_TICKS: u32 = 900;
/// The operator starts stopped processes, and scrubs, once in this many ticks.
const ROUND_TICKS: u32 = 20;
/// A scrub and a comparison end within this time.
const SCRUB_TIME: u64 = 3 * TICK;
/// An earlier attempt has taken effect.
const ALREADY_DONE: [RpcError; 4] = [
    RpcError::MemberNotFound,
    RpcError::PeerUrlExist,
    RpcError::MemberNotLearner,
    RpcError::LeaseNotFound,
];

/// The history of a restore, and its token, which may be the old one.
pub(super) type Restore = (usize, String);

impl World<'_> {
    /// The member, while it serves clients as a voter.
    fn voter(&self, id: u64) -> Option<&Member> {
        self.slot(id)
            .serving()
            .filter(|member| !member.node().status().is_learner)
    }

    /// Whether exactly these machines are the voters, and all serve the same right data.
    pub(super) fn is_healthy(&self, machines: &[u64]) -> bool {
        let state = |id: &u64| {
            let member = self.voter(*id)?;
            let status = member.node().status();
            let is_current = status.leader != 0
                && status.commit == status.applied
                && member.store().failure().is_none();
            (is_current && member.member_ids().len() == machines.len())
                .then_some((status.leader, status.applied))
        };
        let first = state(&machines[0]);
        first.is_some()
            && machines.iter().all(|id| state(id) == first)
            && !machines
                .iter()
                .any(|id| self.recovery.has_forgery && self.is_wrong(*id))
    }

    fn is_wrong(&self, id: u64) -> bool {
        self.member(id)
            .and_then(|member| has_forgery(member.store()))
            != Some(false)
    }

    /// Waits until the machines are healthy, also after a scrub. Returns false if they never are.
    pub(super) fn await_health(&mut self, machines: &[u64]) -> Result<bool, Violation> {
        // A starting member's request to its peers can take many ticks.
        let (mut settled_ticks, deadline) = (0, self.now() + 5 * u64::from(PATIENCE_TICKS) * TICK);
        for tick in 0..PATIENCE_TICKS {
            let is_healthy = self.is_healthy(machines);
            if is_healthy && !machines.iter().any(|id| self.slot(*id).may_be_unreadable()) {
                return Ok(true);
            }
            for &id in machines {
                if tick.is_multiple_of(ROUND_TICKS) && self.slot(id).running.is_none() {
                    self.start(id)?;
                }
                if is_healthy || tick % ROUND_TICKS == ROUND_TICKS / 2 {
                    self.scrub(id)?;
                }
            }
            self.run_for(if is_healthy { SCRUB_TIME } else { TICK })?;
            if is_healthy && self.is_healthy(machines) {
                return Ok(true);
            }
            // Nothing changes any more if the others have served since before the last restart.
            let is_settled =
                |id: &u64| self.slot(*id).running.is_none() || self.voter(*id).is_some();
            settled_ticks = if machines.iter().all(is_settled) {
                settled_ticks + 1
            } else {
                0
            };
            if settled_ticks > 3 * ROUND_TICKS || self.now() > deadline {
                break;
            }
        }
        Ok(false)
    }

    /// Reads from each of the machines once they are healthy, and records what they have.
    pub(super) fn require_health(&mut self, machines: &[u64]) -> Checked {
        if !self.await_health(machines)? {
            return Err(self.no_agreement());
        }
        for &id in machines {
            self.slot_mut(id).served = self
                .member(id)
                .map_or(1, |member| member.store().revision());
            self.read(id)?;
        }
        self.write(machines[0])?;
        self.run_until(20 * TICK, |world| {
            world.clients.pending.is_empty().then_some(())
        })?;
        // This commits what they have served.
        self.run_for(2 * TICK)
    }

    /// Ends an episode with a healthy cluster. Unless `may_need_operator` is set, that has to come by itself.
    pub(super) fn restore_health(&mut self, may_need_operator: bool) -> Checked {
        self.end_faults();
        let all: Vec<_> = self.founders().collect();
        if !may_need_operator || self.await_health(&all)? {
            self.stats.healed += u64::from(all.iter().any(|id| self.slot(*id).is_touched));
        } else {
            self.remedy()?;
        }
        self.require_health(&all)?;
        self.recovery.has_forgery = false;
        for id in all {
            self.slot_mut(id).is_touched = false;
        }
        Ok(())
    }

    /// The least destructive procedure that applies.
    fn remedy(&mut self) -> Checked {
        let (mut intact, mut broken): (Vec<_>, Vec<_>) = self
            .founders()
            .partition(|id| self.voter(*id).is_some() && !self.is_wrong(*id));
        if self.leader().is_some() && intact.len() > broken.len() {
            return self.replace(&intact, &broken);
        }
        (intact, broken) = self.founders().partition(|id| !self.slot(*id).is_touched);
        if intact.len() > broken.len() && !self.recovery.has_forgery {
            let what = format!("the intact quorum {intact:?} does not serve without {broken:?}");
            return Err(Violation::new(Property::Recovery, what));
        }
        match intact.first().filter(|_| !self.recovery.has_forgery) {
            Some(id) => self.force(*id),
            None => self.restore_all(),
        }
    }

    /// Repeats a request at the leader until it has taken effect.
    pub(in crate::cluster::world) fn administer(&mut self, request: &Request) -> Checked {
        for _ in 0..PATIENCE_TICKS / 3 {
            match self
                .leader()
                .map(|leader| self.complete(leader, request.clone()))
                .transpose()?
                .flatten()
            {
                Some(Ok(_)) => return Ok(()),
                Some(Err(error))
                    if ALREADY_DONE
                        .iter()
                        .any(|done| done.text() == error.message()) =>
                {
                    return Ok(());
                }
                _ => self.run_for(TICK)?,
            }
        }
        Err(Violation::new(
            Property::Recovery,
            format!("{request:?} keeps failing"),
        ))
    }

    /// Adds a learner at the address of a machine, and returns its ID.
    pub(super) fn add_member(&mut self, id: u64) -> Result<u64, Violation> {
        self.administer(&add_learner(id))?;
        let listed = self.run_until(50 * TICK, |world| world.listed_id(id))?;
        listed.ok_or_else(|| failure(id, "is not listed after it was added"))
    }

    /// Removes all members but those on `intact`, and adds the machines `broken` with empty directories.
    pub(super) fn replace(&mut self, intact: &[u64], broken: &[u64]) -> Checked {
        self.log(format_args!("the operator replaces {broken:?}"));
        for &id in broken {
            self.wipe(id);
        }
        let kept: Vec<_> = intact
            .iter()
            .filter_map(|id| Some(self.member(*id)?.ids().1))
            .collect();
        for listed in self
            .members_of(intact[0])
            .iter()
            .filter(|listed| !kept.contains(&listed.id))
        {
            self.administer(&Request::Remove(listed.id))?;
        }
        let mut machines = intact.to_vec();
        for &id in broken {
            let added = self.add_member(id)?;
            machines.push(id);
            let flags = &mut self.slot_mut(id).flags;
            (flags.initial_cluster, flags.initial_cluster_is_new) =
                (initial_cluster(machines.iter().copied()), false);
            self.start(id)?;
            self.administer(&Request::Promote(added))?;
            self.require_health(&machines)?;
            self.slot_mut(id).flags.initial_cluster = initial_cluster(self.founders());
            self.stats.replaced += 1;
        }
        Ok(())
    }

    /// Starts a machine alone with `--force-new-cluster`, as a new history with at least what it last served.
    pub(super) fn force_alone(&mut self, id: u64) -> Checked {
        let history = self.fork(
            self.slot(id).history,
            Heritage::AtLeast(self.slot(id).served),
        );
        let is_bumped = self.size() > 1 && self.slot(id).flags.bump_revision != Some(0);
        let reached = self.ledger(id).reached;
        self.histories[history].abandoned_revision = is_bumped.then_some(reached);
        let slot = self.slot_mut(id);
        (slot.history, slot.flags.force_new_cluster) = (history, true);
        // The member may have been forced before.
        damage::remove(&slot.fs, "/data/member/forced".as_ref());
        self.log(format_args!("the operator forces a new cluster on {id}"));
        self.start(id)
    }

    /// Forces a new cluster on a machine, leaves the flag on, and adds the other machines again.
    pub(super) fn force(&mut self, id: u64) -> Checked {
        self.stats.forced += 1;
        for other in self.founders() {
            self.stop(other);
        }
        self.force_alone(id)?;
        let others: Vec<_> = self.founders().filter(|other| *other != id).collect();
        for &other in &others {
            self.slot_mut(other).history = self.slot(id).history;
        }
        self.require_health(&[id])?;
        self.replace(&[id], &others)
    }

    /// Call this while the cluster is healthy and idle.
    pub(super) fn take_backup(&mut self) -> Checked {
        let (id, (sender, exported)) = (self.pick_member(), std::sync::mpsc::channel());
        let member = self.member(id).ok_or_else(|| failure(id, "is down"))?;
        let revision = member.store().revision();
        member
            .node()
            .export(Box::new(move |export| drop(sender.send(export))))
            .map_err(|error| failure(id, error))?;
        let export = self.run_until(20 * TICK, |_| exported.try_recv().ok()?.ok())?;
        let (mut state, mut bytes) = (
            export.ok_or_else(|| failure(id, "no snapshot"))?.1,
            Vec::new(),
        );
        state
            .reader
            .read_to_end(&mut bytes)
            .map_err(|error| failure(id, error))?;
        self.recovery.backup = Some((bytes, self.slot(id).history, revision));
        Ok(())
    }

    pub(super) fn begin_restore(&mut self) -> Restore {
        self.stats.restores += 1;
        // A member exits once a quorum has been restored without it.
        for id in self.founders() {
            self.slot_mut(id).is_touched = true;
        }
        let (parent, revision) = self
            .recovery
            .backup
            .as_ref()
            .map_or((0, 1), |backup| (backup.1, backup.2));
        let history = self.fork(parent, Heritage::Exactly(revision));
        if self.rng.chance(600) {
            return (history, self.slot(1).flags.initial_cluster_token.clone());
        }
        (history, format!("token-{history}"))
    }

    /// Empties a machine, and gives it the flags and the history of a restore.
    pub(super) fn prepare_for_restore(&mut self, id: u64, restore: &Restore) {
        self.wipe(id);
        let members = initial_cluster(self.founders());
        let slot = self.slot_mut(id);
        (slot.history, slot.flags.initial_cluster_token) = restore.clone();
        (
            slot.flags.initial_cluster,
            slot.flags.initial_cluster_is_new,
        ) = (members, true);
    }

    /// As `varveutl snapshot restore --bump-revision=0`, which keeps the IDs, with or without the server's `--wal-dir`.
    pub(super) fn restore(&mut self, id: u64, restore: &Restore, passes_wal_dir: bool) -> Checked {
        self.prepare_for_restore(id, restore);
        self.write_backup(id, restore, passes_wal_dir)
    }

    /// The same on an empty machine, with the members in its flags.
    pub(super) fn write_backup(
        &mut self,
        id: u64,
        restore: &Restore,
        passes_wal_dir: bool,
    ) -> Checked {
        self.log(format_args!(
            "{id} is restored with {}, --wal-dir: {passes_wal_dir}",
            restore.1
        ));
        self.slot_mut(id).engine = EngineKind::Btree;
        let (backup, ..) = self
            .recovery
            .backup
            .as_ref()
            .ok_or_else(|| failure(id, "no backup"))?;
        let (flags, fs) = (&self.slot(id).flags, self.slot(id).fs.shared());
        let mut new =
            self.new_cluster(id, (&flags.initial_cluster, &restore.1), ClusterId::Derived)?;
        new.bump = Bump::Off;
        let place = MemberPlace::new(
            "/data".into(),
            flags.wal_dir.as_deref().filter(|_| passes_wal_dir),
        );
        let (disk, backup) = (fs.clone(), backup.clone());
        let copy = move |to: &std::path::Path| Ok(durable::write_file(&*disk, to, &backup, 0o600)?);
        let source = Source::snapshot("backup".to_owned(), copy, None);
        let built = recover::restore(&fs, source, &place, &new, &mut |_| ());
        built.map(drop).map_err(|error| failure(id, error))
    }

    /// Stops all members, and then restores each. The operator may forget the old WAL, and then follows the advice.
    pub(super) fn restore_all(&mut self) -> Checked {
        let restore = self.begin_restore();
        for id in self.founders() {
            self.stop(id);
        }
        for id in self.founders() {
            let (old, wal) = (self.slot(id).fs.clone(), self.slot(id).wal_dir());
            let passes_wal_dir = self.plan.settings.wal_dir.is_none() || self.rng.chance(300);
            self.restore(id, &restore, passes_wal_dir)?;
            if !passes_wal_dir && self.rng.chance(500) {
                self.log(format_args!("{id} still has its old WAL"));
                damage::roll_back(&self.slot(id).fs, &old, &wal);
                self.start(id)?;
                if self.slot(id).running.is_none() {
                    damage::remove(&self.slot(id).fs, &wal);
                }
            }
        }
        self.recovery.has_forgery = false;
        Ok(())
    }
}
