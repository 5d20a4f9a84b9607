//! Runs the processes and the clients tick by tick, and checks what they do.
use std::sync::Arc;
use std::time::Duration;

use varve_server::stepped::{Call, Exit, Flags, Numbers, Process, Request, Response, poll};
use varve_server::{EngineKind, StartError};
use varve_vfs::CrashRule;

use super::ledger::{Contents, History, Writes, put, range_of_all};
use super::machine::{Machine, Running, initial_cluster, url};
use super::network::Network;
use crate::check::{Checked, Property, Violation};
use crate::cluster::carry::{Outbox, Port};
use crate::cluster::{EPOCH_MS, Settings};
use crate::rng::Rng;
use crate::schedule::Counted as _;
use crate::stats::stats;

stats! {
    /// Seeds run.
    schedules: "schedules",
    /// Linearizable reads that matched their history.
    reads: "reads",
    /// Episodes with damage that ended without an operator.
    healed: "healed",
    /// Members that returned under a new ID.
    rejoins: "rejoins",
    /// Restarts of a process by itself.
    restarts: "restarts for a repair",
    /// Members that a quorum outvoted.
    outvoted: "outvoted",
    /// Exits with an error.
    refusals: "refusals",
    /// Power failures during a start.
    interrupted: "interrupted starts",
    /// Volumes that were mounted late.
    late_mounts: "late mounts",
    /// Restores of a cluster.
    restores: "restores",
    /// Clusters that were forced.
    forced: "forced clusters",
    /// Members that were cloned.
    clones: "clones",
    /// Members that the operator replaced.
    replaced: "manual replacements",
    /// Standbys that became a new cluster.
    promotions: "promotions",
}

/// What a tick counts as for the server's long waits.
const LONG_TICK: Duration = Duration::from_secs(1);
const REQUEST_TICKS: u64 = 10;
/// A process that waits for its peers asks them once in this many ticks.
const ROUND_TICKS: u64 = 3;

enum Purpose {
    Put(u64),
    /// With the writes that were acknowledged when it began.
    Read(Writes),
    Promotion,
}

struct Pending {
    call: Call,
    purpose: Purpose,
    at: usize,
    history: usize,
    deadline: u64,
}

/// A snapshot file and the writes in it.
pub(super) struct Backup {
    pub(super) bytes: Vec<u8>,
    pub(super) writes: Writes,
}

pub(super) struct World {
    pub(super) rng: Rng,
    /// The cluster's machines come first. One more is for clones and the standby.
    pub(super) network: Network,
    pub(super) size: usize,
    pub(super) numbers: Numbers,
    pub(super) histories: Vec<History>,
    pub(super) backup: Option<Arc<Backup>>,
    /// Whether a member may serve forged values, because a forgery has not been dealt with yet.
    pub(super) has_forgery: bool,
    pub(super) stats: Stats,
    pub(super) trace: Vec<String>,
    pending: Vec<Pending>,
    ticks: u64,
    writes: u64,
    starts: u64,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let numbers = Numbers {
            election_ticks: 5,
            files_kept: rng.pick(&[2, 1000, 1000]),
            ..Settings::draw(&mut rng).numbers
        };
        // Regression tests name their seeds, so the draws of those seeds must not change.
        let size = rng.pick(&[1, 3, 3, 3, 3, 5]);
        let size = if seed % 7 == 2 { 2 } else { size };
        let mut flags = Flags::default();
        flags.initial_cluster = initial_cluster(0..size);
        flags.initial_cluster_token = rng.pick(&["etcd-cluster", "first"]).into();
        flags.initial_cluster_is_new = true;
        flags.auto_rejoin = rng.chance(750);
        flags.wal_dir = rng.chance(300).then(|| "/wal".into());
        let trace = vec![format!("{size} members, {flags:?}, {numbers:?}")];
        let machine = |at| {
            let mut flags = flags.clone();
            (flags.name, flags.initial_advertise_peer_url) = (format!("m{at}"), url(at));
            Machine::new(
                flags,
                rng.pick(&[EngineKind::Btree, EngineKind::Btree, EngineKind::Lsm]),
            )
        };
        let network = Network {
            machines: (0..=size).map(machine).collect(),
            clock: Duration::ZERO,
        };
        Self {
            rng,
            network,
            size,
            numbers,
            histories: vec![History::default()],
            backup: None,
            has_forgery: false,
            stats: Stats::one(),
            trace,
            pending: Vec::new(),
            ticks: 0,
            writes: 0,
            starts: 0,
        }
    }

    pub(super) fn log(&mut self, event: impl std::fmt::Display) {
        self.trace.push(format!("{:>5} {event}", self.ticks));
    }

    pub(super) fn machine(&mut self, at: usize) -> &mut Machine {
        &mut self.network.machines[at]
    }

    pub(super) fn pick_member(&mut self) -> usize {
        usize::try_from(self.rng.below(self.size as u64)).unwrap_or(0)
    }

    /// The machine that leads in the highest term, among those that serve the history of machine `at`.
    pub(super) fn leader_of(&self, at: usize) -> Option<usize> {
        let machines = &self.network.machines;
        let term = |(other, machine): (usize, &Machine)| {
            let status = machine.member()?.node().status();
            (status.is_leader && machine.history == machines[at].history)
                .then_some((status.term, other))
        };
        let leaders = machines.iter().enumerate().filter_map(term);
        leaders.max().map(|(_, leader)| leader)
    }

    /// The ID that the leader lists at the address of machine `at`.
    pub(super) fn listed_id(&self, at: usize) -> Option<u64> {
        let cluster = self.network.machines[self.leader_of(at)?]
            .member()?
            .cluster();
        let listed = cluster
            .members()
            .find(|member| member.peer_urls == [url(at)]);
        listed.map(|member| member.id)
    }

    /// Starts a process with the machine's flags, unless one runs.
    pub(super) fn start(&mut self, at: usize) -> Checked {
        if self.machine(at).process.is_some() {
            return Ok(());
        }
        self.starts += 1;
        let (outbox, machine) = (Outbox::default(), &self.network.machines[at]);
        let port = Arc::new(Port {
            start: 0,
            outbox: Arc::clone(&outbox),
        });
        let numbers = Numbers {
            engine: machine.engine,
            ..self.numbers
        };
        let started_ms = EPOCH_MS + self.starts * 1_000_000 + self.rng.below(1000);
        let process = Process::new(&machine.flags, numbers, started_ms, port);
        let running = Running {
            process: process.map_err(|error| failure(at, &error))?,
            outbox,
            began: self.network.clock,
            listed: std::collections::BTreeMap::new(),
            remotes: std::collections::BTreeMap::new(),
            listed_id: self.listed_id(at),
        };
        self.machine(at).process = Some(running);
        self.log(format_args!("m{at} starts"));
        self.advance_start(at)
    }

    /// Also removes `--force-new-cluster`, as an operator must: etcd applies the flag at every start too.
    pub(super) fn kill(&mut self, at: usize) {
        self.pending.retain(|pending| pending.at != at);
        let machine = self.machine(at);
        machine.flags.force_new_cluster = false;
        if machine.process.take().is_some() {
            self.log(format_args!("m{at} is killed"));
        }
        if self.machine(at).disk.is_crashed() {
            self.lose_power(at);
        }
        self.machine(at).disk.repair();
    }

    pub(super) fn lose_power(&mut self, at: usize) {
        self.machine(at).process = None;
        let (rule, seed) = (self.rng.pick(&CrashRule::ALL), self.rng.draw());
        self.machine(at).disk = self.machine(at).disk.crash_image(rule, seed);
        self.log(format_args!("m{at} loses power ({rule:?})"));
        self.kill(at);
    }

    /// Stops the process cleanly, or lets one exit that has ended by itself.
    pub(super) fn stop(&mut self, at: usize) -> Checked {
        self.pending.retain(|pending| pending.at != at);
        let Some(running) = self.machine(at).process.take() else {
            return Ok(());
        };
        let is_forced = self.machine(at).flags.force_new_cluster;
        let has_ended = running.process.has_ended();
        let exit = running.process.exit(&mut self.network.peers_of(at));
        let has_crashed = self.machine(at).disk.is_crashed();
        self.kill(at);
        match exit.filter(|_| has_ended && !has_crashed) {
            None => self.log(format_args!("m{at} stops")),
            Some(Exit::Restart(error)) => {
                self.stats.restarts += 1;
                self.log(format_args!("m{at} restarts itself: {error}"));
                self.machine(at).flags.force_new_cluster = is_forced;
                return self.start(at);
            }
            Some(Exit::Failed(error)) => return self.refused(at, &error),
            Some(other) => return self.refused(at, &format_args!("{other:?}")),
        }
        Ok(())
    }

    fn refused(&mut self, at: usize, cause: &dyn std::fmt::Display) -> Checked {
        self.stats.refusals += 1;
        self.log(format_args!("m{at} exits: {cause}"));
        if self.machine(at).is_touched {
            return Ok(());
        }
        Err(failure(
            at,
            &format_args!("exited with intact files: {cause}"),
        ))
    }

    fn advance_start(&mut self, at: usize) -> Checked {
        let Some(mut running) = self.machine(at).process.take() else {
            return Ok(());
        };
        let (fs, waited) = (
            self.machine(at).disk.shared(),
            self.network.clock.saturating_sub(running.began),
        );
        let result = running
            .process
            .start(&fs, &mut self.network.peers_of(at), waited);
        let (id, listed_id) = (
            running.process.member().map(|m| m.ids().1),
            running.listed_id,
        );
        self.machine(at).process = Some(running);
        if self.machine(at).disk.is_crashed() {
            self.stats.interrupted += 1;
            self.kill(at);
        } else if let Err(error) = result {
            self.machine(at).process = None;
            self.kill(at);
            self.refused(at, &error)?;
            let is_evicted =
                listed_id.is_some() && self.listed_id(at).is_some_and(|id| Some(id) != listed_id);
            if is_evicted && matches!(error, StartError::DataDir { .. }) {
                let what = format!("m{at} had itself replaced, and then failed: {error}");
                return Err(Violation::new(Property::Recovery, what));
            }
        } else if let Some(id) = id {
            self.stats.rejoins += u64::from(listed_id.is_some_and(|old| old != id));
            self.log(format_args!("m{at} runs as {id:x}"));
        }
        Ok(())
    }

    pub(super) fn tick(&mut self) -> Checked {
        self.ticks += 1;
        self.network.clock += LONG_TICK;
        self.network.tick();
        for at in 0..=self.size {
            let (clock, machine) = (self.network.clock, &mut self.network.machines[at]);
            let Some(running) = &mut machine.process else {
                continue;
            };
            if machine.disk.is_crashed() {
                self.kill(at);
            } else if running.process.has_ended() {
                self.stop(at)?;
            } else if let Some(member) = running.process.member() {
                for id in member.member_ids() {
                    running.listed.entry(id).or_insert(clock);
                }
                let learner = running.process.wants_promotion().then(|| member.ids().1);
                if let (Some(id), Some(leader)) = (learner, self.leader_of(at)) {
                    self.request(leader, Request::Promote(id), Purpose::Promotion);
                }
            } else if self.ticks.is_multiple_of(ROUND_TICKS) {
                self.advance_start(at)?;
            }
        }
        self.answer_clients()
    }

    /// Runs the member's scrub and comparison.
    pub(super) fn scrub(&mut self, at: usize) -> Checked {
        if self.machine(at).serving().is_none() {
            return Ok(());
        }
        let contents = self.has_forgery.then(|| self.machine(at).read()).flatten();
        let Some(mut running) = self.machine(at).process.take() else {
            return Ok(());
        };
        let is_outvoted = running.process.scrub(&self.network.peers_of(at));
        self.machine(at).process = Some(running);
        self.stats.outvoted += u64::from(is_outvoted);
        // A forged leader's snapshot can spread the forgery to a member with undamaged files.
        let is_forged = contents.as_ref().is_some_and(|contents| contents.is_forged);
        self.machine(at).is_touched |= is_outvoted && is_forged;
        if is_outvoted
            && (!self.has_forgery || contents.is_some_and(|contents| !contents.is_forged))
        {
            let what = format!("m{at} has the right data, and was outvoted");
            return Err(Violation::new(Property::StateMachineSafety, what));
        }
        Ok(())
    }

    fn request(&mut self, at: usize, request: Request, purpose: Purpose) {
        let machine = &self.network.machines[at];
        if let Some(member) = machine.serving() {
            self.pending.push(Pending {
                call: member.call(request),
                purpose,
                at,
                history: machine.history,
                deadline: self.ticks + REQUEST_TICKS,
            });
        }
    }

    pub(super) fn write(&mut self, at: usize) {
        self.writes += 1;
        let history = self.machine(at).history;
        self.histories[history].may.insert(self.writes);
        self.request(
            at,
            Request::Put(put(self.writes)),
            Purpose::Put(self.writes),
        );
    }

    pub(super) fn read(&mut self, at: usize) {
        let must = self.histories[self.network.machines[at].history]
            .must
            .clone();
        self.request(at, Request::Range(range_of_all(false)), Purpose::Read(must));
    }

    pub(super) fn has_requests(&self) -> bool {
        !self.pending.is_empty()
    }

    fn answer_clients(&mut self) -> Checked {
        for mut pending in std::mem::take(&mut self.pending) {
            let history = &mut self.histories[pending.history];
            match (poll(&mut pending.call), &pending.purpose) {
                (None, _) if self.ticks < pending.deadline => self.pending.push(pending),
                (Some(Ok(_)), Purpose::Put(write)) => drop(history.must.insert(*write)),
                (Some(Ok(Response::Range(range))), Purpose::Read(must)) => {
                    let blame = |violation: Violation| {
                        Violation::new(
                            violation.property,
                            format!("m{}: {}", pending.at, violation.what),
                        )
                    };
                    let contents = Contents::parse(&range.kvs).map_err(blame)?;
                    history.check(must, &contents.writes).map_err(blame)?;
                    if contents.is_forged && !self.has_forgery {
                        return Err(blame(Violation::new(
                            Property::Provenance,
                            "a forged value has returned",
                        )));
                    }
                    self.stats.reads += 1;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

pub(super) fn failure(at: usize, what: &dyn std::fmt::Display) -> Violation {
    Violation::new(Property::NoFailure, format!("m{at}: {what}"))
}
