//! What the operator does: the procedures of the guide, and the remedies that end an episode.
use std::io::Read as _;
use std::sync::Arc;

use varve_raftnode::membership::Member;
use varve_server::stepped::{Request, poll};
use varve_server::{
    Changes, EngineKind, Identity, InitialCluster, MemberPlace, StartError, create,
};
use varve_vfs::{SimFs, durable};

use super::damage;
use super::ledger::History;
use super::machine::{initial_cluster, url};
use super::world::{Backup, World, failure};
use crate::check::{Checked, Property, Violation};

/// Long enough for the server's hold after a replacement, and for its waits for a silent peer.
const PATIENCE_TICKS: u32 = 220;
/// A supervisor starts a process again after this many ticks.
const RESTART_TICKS: u32 = 20;

impl World {
    pub(super) fn members(&self) -> std::ops::Range<usize> {
        0..self.size
    }

    /// Whether exactly these machines are the voters, and all serve the same right data.
    fn is_healthy(&self, machines: &[usize]) -> bool {
        let state = |at: &usize| {
            let member = self.network.machines[*at].serving()?;
            let status = member.node().status();
            let is_current = status.leader != 0 && status.commit == status.applied;
            (is_current && member.member_ids().len() == machines.len())
                .then_some((status.leader, status.applied))
        };
        let first = state(&machines[0]);
        first.is_some()
            && machines.iter().all(|at| state(at) == first)
            && !machines
                .iter()
                .any(|at| self.has_forgery && self.is_wrong(*at))
    }

    fn is_wrong(&self, at: usize) -> bool {
        self.network.machines[at]
            .read()
            .is_none_or(|contents| contents.is_forged)
    }

    /// Waits under a supervisor until the machines are healthy, also after a scrub. Returns false if they never are.
    pub(super) fn await_health(&mut self, machines: &[usize]) -> Result<bool, Violation> {
        let mut settled_ticks = 0;
        for tick in 0..PATIENCE_TICKS {
            let is_healthy = self.is_healthy(machines);
            for &at in machines {
                if tick.is_multiple_of(RESTART_TICKS) {
                    self.start(at)?;
                }
                if is_healthy || tick % RESTART_TICKS == RESTART_TICKS / 2 {
                    self.scrub(at)?;
                }
            }
            self.tick()?;
            if is_healthy && self.is_healthy(machines) {
                return Ok(true);
            }
            // Nothing changes any more if the others have served since before the last restart.
            let is_settled = |at: &usize| {
                let machine = &self.network.machines[*at];
                machine.process.is_none() || machine.serving().is_some()
            };
            settled_ticks = if machines.iter().all(is_settled) {
                settled_ticks + 1
            } else {
                0
            };
            if settled_ticks > 2 * RESTART_TICKS {
                break;
            }
        }
        Ok(false)
    }

    pub(super) fn require_health(&mut self, machines: &[usize], after: &str) -> Checked {
        if self.await_health(machines)? {
            return self.audit(machines);
        }
        let state = |at: &usize| {
            let member = self.network.machines[*at].member();
            format!(
                "m{at}: {:?}",
                member.map(|m| (m.node().status(), m.member_ids()))
            )
        };
        let states: Vec<_> = machines.iter().map(state).collect();
        let what = format!("not healthy after {after}: {states:#?}");
        Err(Violation::new(Property::Recovery, what))
    }

    /// Reads from each of the healthy machines, and records what they have.
    fn audit(&mut self, machines: &[usize]) -> Checked {
        for &at in machines {
            self.read(at);
        }
        self.write(machines[0]);
        while self.has_requests() {
            self.tick()?;
        }
        for &at in machines {
            let contents = self.machine(at).read();
            self.machine(at).contents = contents.ok_or_else(|| failure(at, &"unreadable"))?;
        }
        // This commits those contents.
        self.tick()
    }

    pub(super) fn end_faults(&mut self) -> Checked {
        for at in 0..=self.size {
            if self.machine(at).disk.is_crashed() {
                self.kill(at);
            }
            self.machine(at).disk.heal();
            self.machine(at).is_isolated = false;
        }
        self.log("faults end");
        self.tick()
    }

    /// Ends an episode with a healthy cluster. Unless `may_need_operator` is set, that has to come by itself.
    pub(super) fn settle(&mut self, may_need_operator: bool) -> Checked {
        self.end_faults()?;
        let all: Vec<_> = self.members().collect();
        if !may_need_operator || self.await_health(&all)? {
            self.stats.healed +=
                u64::from(all.iter().any(|at| self.network.machines[*at].is_touched));
        } else {
            self.remedy()?;
        }
        self.require_health(&all, "the faults ended")?;
        self.has_forgery = false;
        for at in all {
            self.machine(at).is_touched = false;
        }
        Ok(())
    }

    /// The least destructive procedure that applies.
    fn remedy(&mut self) -> Checked {
        let (mut intact, mut broken): (Vec<_>, Vec<_>) = self
            .members()
            .partition(|at| self.network.machines[*at].serving().is_some() && !self.is_wrong(*at));
        let has_leader = self.leader_of(0).is_some();
        if has_leader && intact.len() > self.size / 2 {
            return self.replace(&intact, &broken);
        }
        let untouched = |at: &usize| !self.network.machines[*at].is_touched;
        (intact, broken) = self.members().partition(untouched);
        if intact.len() > self.size / 2 && !self.has_forgery {
            let what = format!("the intact quorum {intact:?} does not serve without {broken:?}");
            return Err(Violation::new(Property::Recovery, what));
        }
        match intact.first().filter(|_| !self.has_forgery) {
            Some(at) => self.force(*at),
            None => self.restore_all(),
        }
    }

    pub(super) fn administer(&mut self, request: &Request) -> Checked {
        for _ in 0..PATIENCE_TICKS {
            let leader = self
                .leader_of(0)
                .and_then(|at| self.network.machines[at].member());
            if let Some(mut call) = leader.map(|leader| leader.call(request.clone()))
                && self
                    .network
                    .wait(|| poll(&mut call))
                    .is_some_and(|reply| reply.is_ok())
            {
                return Ok(());
            }
            self.tick()?;
        }
        Err(Violation::new(
            Property::Recovery,
            format!("{request:?} keeps failing"),
        ))
    }

    pub(super) fn wipe(&mut self, at: usize) {
        self.kill(at);
        let machine = self.machine(at);
        (machine.disk, machine.is_touched, machine.has_latent_damage) = (SimFs::new(), true, false);
        self.log(format_args!("m{at} is wiped"));
    }

    /// Removes all members but those on `intact`, and adds the machines `broken` with empty directories.
    fn replace(&mut self, intact: &[usize], broken: &[usize]) -> Checked {
        self.log(format_args!("the operator replaces {broken:?}"));
        for &at in broken {
            self.wipe(at);
        }
        let id = |at: &usize| Some(self.network.machines[*at].member()?.ids().1);
        let kept: Vec<_> = intact.iter().filter_map(id).collect();
        let listed = self.network.machines[intact[0]]
            .member()
            .map(varve_server::stepped::Member::member_ids);
        for id in listed.into_iter().flatten().filter(|id| !kept.contains(id)) {
            self.administer(&Request::Remove(id))?;
        }
        let mut machines = intact.to_vec();
        for &at in broken {
            let id = self.rng.draw() >> 1;
            self.administer(&Request::AddLearner(Member {
                id,
                peer_urls: vec![url(at)],
                is_learner: true,
                ..Member::default()
            }))?;
            machines.push(at);
            let flags = &mut self.machine(at).flags;
            flags.initial_cluster = initial_cluster(machines.iter().copied());
            flags.initial_cluster_is_new = false;
            self.tick()?;
            self.start(at)?;
            self.administer(&Request::Promote(id))?;
            self.require_health(&machines, "a member was added")?;
            self.machine(at).flags.initial_cluster = initial_cluster(self.members());
            self.stats.replaced += 1;
        }
        Ok(())
    }

    /// Starts machine `at` alone with `--force-new-cluster`, as a new history with at least what it last served.
    pub(super) fn force_alone(&mut self, at: usize) -> Checked {
        let machine = &self.network.machines[at];
        self.histories.push(History {
            must: machine.contents.writes.clone(),
            may: self.histories[machine.history].may.clone(),
        });
        self.machine(at).history = self.histories.len() - 1;
        self.machine(at).flags.force_new_cluster = true;
        self.log(format_args!("the operator forces a new cluster on m{at}"));
        self.start(at)
    }

    /// Forces a new cluster on machine `at`, leaves the flag on, and adds the other machines again.
    pub(super) fn force(&mut self, at: usize) -> Checked {
        self.stats.forced += 1;
        for other in self.members() {
            self.kill(other);
        }
        self.force_alone(at)?;
        let others: Vec<_> = self.members().filter(|other| *other != at).collect();
        for &other in &others {
            self.machine(other).history = self.histories.len() - 1;
        }
        self.require_health(&[at], "--force-new-cluster")?;
        self.replace(&[at], &others)
    }

    /// Call this while the cluster is healthy and idle.
    pub(super) fn take_backup(&mut self) -> Checked {
        let at = self.pick_member();
        let (contents, export) = (self.machine(at).read(), self.network.export(at));
        let (contents, (_, mut state)) = contents
            .zip(export)
            .ok_or_else(|| failure(at, &"no snapshot"))?;
        let mut bytes = Vec::new();
        state
            .reader
            .read_to_end(&mut bytes)
            .map_err(|error| failure(at, &error))?;
        let writes = contents.writes;
        self.backup = Some(Arc::new(Backup { bytes, writes }));
        Ok(())
    }

    /// Begins the history of a restore. Returns the token to use, which may be the old one.
    pub(super) fn begin_restore(&mut self) -> String {
        self.stats.restores += 1;
        let writes = self.backup.as_ref().map(|backup| backup.writes.clone());
        let (must, may) = (
            writes.clone().unwrap_or_default(),
            writes.unwrap_or_default(),
        );
        self.histories.push(History { must, may });
        if self.rng.chance(600) {
            return self.machine(0).flags.initial_cluster_token.clone();
        }
        format!("token-{}", self.histories.len())
    }

    /// Empties machine `at`, and gives it the flags and the history of the latest restore.
    pub(super) fn prepare_for_restore(&mut self, at: usize, token: &str) {
        self.wipe(at);
        let (history, members) = (self.histories.len() - 1, initial_cluster(self.members()));
        let machine = self.machine(at);
        token.clone_into(&mut machine.flags.initial_cluster_token);
        (
            machine.flags.initial_cluster,
            machine.flags.initial_cluster_is_new,
        ) = (members, true);
        machine.history = history;
    }

    /// As `varveutl snapshot restore`, with or without the server's `--wal-dir`.
    pub(super) fn restore(&mut self, at: usize, token: &str, passes_wal_dir: bool) -> Checked {
        self.prepare_for_restore(at, token);
        self.log(format_args!(
            "m{at} is restored with {token}, --wal-dir: {passes_wal_dir}"
        ));
        let backup = self
            .backup
            .clone()
            .ok_or_else(|| failure(at, &"no backup"))?;
        let machine = self.machine(at);
        machine.engine = EngineKind::Btree;
        let (flags, fs) = (&machine.flags, machine.disk.shared());
        let identity = InitialCluster::parse(&flags.initial_cluster)
            .and_then(|cluster| Identity::new(&flags.name, &cluster, token))
            .map_err(|error| failure(at, &error))?;
        let place = MemberPlace::new(
            "/data".into(),
            flags.wal_dir.as_deref().filter(|_| passes_wal_dir),
        );
        let fill = |path: &std::path::Path| {
            let written = durable::write_file(&*fs, path, &backup.bytes, 0o600);
            written.map_err(|error| StartError::Other(error.to_string()))
        };
        create(&fs, &place, &identity, Changes::default(), fill)
            .map_err(|error| failure(at, &error))
    }

    /// Stops all members, and then restores each. The operator may forget the old WAL, and then follows the advice.
    pub(super) fn restore_all(&mut self) -> Checked {
        let token = self.begin_restore();
        for at in self.members() {
            self.kill(at);
        }
        for at in self.members() {
            let (old, wal) = (self.machine(at).disk.clone(), self.machine(at).wal_dir());
            let passes_wal_dir = self.machine(at).flags.wal_dir.is_none() || self.rng.chance(300);
            self.restore(at, &token, passes_wal_dir)?;
            if !passes_wal_dir && self.rng.chance(500) {
                self.log(format_args!("m{at} still has its old WAL"));
                damage::roll_back(&self.machine(at).disk, &old, &wal);
                self.start(at)?;
                if self.machine(at).process.is_none() {
                    damage::remove(&self.machine(at).disk, &wal);
                }
            }
        }
        self.has_forgery = false;
        Ok(())
    }
}
