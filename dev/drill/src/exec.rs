//! Runs one plan against real processes, and checks the servers after every step.
//!
//! A step whose precondition does not hold is skipped and logged. In particular, faults wait until an upgrade is
//! complete, swaps wait until the cluster has version 3.7, and only the server under test runs on damaged files. If a
//! restore tool is turned off, the server's own is used.

mod aging;
mod damage;
mod join;
mod maintenance;
mod malformed;
mod membership;
mod observe;
mod offline;
mod old_member;
mod operator;
mod outvoted;
mod process;
mod recover;
mod remedy;
mod sites;
mod soak;
mod space;
mod split;
mod transport;
mod versions;
mod volume;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use parking_lot::{MappedMutexGuard, MutexGuard};
use serde_json::json;

use crate::api::{PASSWORD, ROOT};
use crate::clients::Clients;
use crate::disk::{Disk, mount_scratch};
use crate::files;
use crate::finding::{Outcome, Symptom};
use crate::member::{Config, Member, Program};
use crate::model::{Address, Extent, History, HistoryId};
use crate::network::Network;
use crate::plan::{Name, Origin, Pace, Plan, Scenario, Settings, Shutdown, Step, Tool};
use crate::programs::Programs;
use crate::record::Writes;

/// The deadline for anything that must happen. It is long because the machine may be overloaded.
const DEADLINE: Duration = Duration::from_mins(1);
/// Replaces [`DEADLINE`] for a member that has just served, and where a listed case can keep a cluster from serving.
const SHORT_DEADLINE: Duration = Duration::from_secs(15);
/// The timeout of the operator's requests to a serving member.
const REQUEST: Duration = Duration::from_secs(4);
/// Longer than the time from a start to the end of the first scrub.
const LONG_WAIT: Duration = Duration::from_secs(13);
/// Longer than the interval between database commits.
const COMMIT_WAIT: Duration = Duration::from_millis(300);
/// How often the drill, as a service manager, starts a member that keeps exiting.
const STARTS: usize = 3;
const INITIAL_WRITES: usize = 20;
const LAYERS: &str = "layers";
/// The file with the lines that are shown while the plan runs.
pub(crate) const PROGRESS: &str = "progress.txt";

/// The error for a step whose precondition does not hold.
#[derive(Debug)]
struct Skip(String);

impl Display for Skip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Skip {}

fn skip(reason: impl Display) -> anyhow::Error {
    Skip(reason.to_string()).into()
}

fn require(condition: bool, otherwise: &str) -> Result<()> {
    if condition {
        Ok(())
    } else {
        Err(skip(otherwise))
    }
}

#[derive(Debug)]
struct World {
    settings: Settings,
    programs: Programs,
    /// Holds the logs, which outlive the run.
    dir: PathBuf,
    /// Holds the members' files, unless the plan fills a disk.
    layers: Option<PathBuf>,
    /// A soak has only faults that the server must survive, so no listed case applies.
    is_soak: bool,
    began: Instant,
    network: Network,
    clients: Arc<Clients>,
    members: BTreeMap<Name, Member>,
    /// How often each member has been started.
    starts: BTreeMap<Name, usize>,
    /// Addresses that a member has moved away from, or was not added at.
    vacated: Vec<Address>,
    /// The newest snapshot of each cluster.
    snapshots: BTreeMap<usize, (PathBuf, Extent)>,
    /// The writes that had an intact copy at the last check. `None` if the operator has changed files since.
    copies: Option<BTreeMap<HistoryId, Writes>>,
    /// The member that returns from before a restore. The server must tell the two histories apart.
    left_out: Option<Name>,
    founder: Option<split::Founder>,
    skipped: BTreeSet<(usize, usize)>,
    /// The number of actions so far in the current step.
    actions: usize,
    counter: usize,
}

/// Must run in separate namespaces, which also clean up after it.
pub(crate) fn run(plan: &Plan, programs: &Programs, dir: &Path) -> Result<Outcome> {
    let outcome = run_steps(plan, programs, dir);
    files::delete(&dir.join(LAYERS))?;
    outcome
}

fn run_steps(plan: &Plan, programs: &Programs, dir: &Path) -> Result<Outcome> {
    mount_scratch(&dir.join("mnt"))?;
    let fills = plan.steps.iter().any(|step| {
        matches!(
            step,
            Step::Fill { .. }
                | Step::Scenario {
                    scenario: Scenario::FullDisk,
                    ..
                }
        )
    });
    let mut world = World {
        network: Network::new(&plan.settings, &dir.join("mnt"))?,
        settings: plan.settings.clone(),
        programs: programs.clone(),
        dir: dir.to_owned(),
        layers: (!fills).then(|| dir.join(LAYERS)),
        is_soak: !plan.soak_time().is_zero(),
        began: Instant::now(),
        clients: Arc::default(),
        members: BTreeMap::new(),
        starts: BTreeMap::new(),
        vacated: Vec::new(),
        snapshots: BTreeMap::new(),
        copies: None,
        left_out: None,
        founder: None,
        skipped: BTreeSet::new(),
        actions: 0,
        counter: 0,
    };
    world.log(format_args!("0. {}", plan.settings));
    // A finding says more than the error that it causes.
    if let Err(error) = world.set_up()
        && !world.has_failed()
    {
        return Err(error);
    }
    for (number, step) in (1..).zip(&plan.steps) {
        if world.has_failed() {
            break;
        }
        world.clients.model.lock().step = number;
        world.actions = 0;
        world.log(format_args!("{number}. {step}"));
        let result = world.apply(step);
        world.tolerate_skip(result)?;
        world.observe()?;
    }
    let mut all_served = false;
    if !world.has_failed() {
        world.clients.model.lock().step = plan.steps.len() + 1;
        all_served = world.recover()?;
    }
    // This finds a panic that the process has survived.
    world.stop_all(&world.select(|_| true), Shutdown::Kill)?;
    let findings = world.clients.model.lock().findings.clone();
    for finding in &findings {
        world.log(format_args!("{finding:?}"));
    }
    Ok(Outcome {
        findings,
        skipped: world.skipped,
        all_served,
    })
}

impl World {
    fn set_up(&mut self) -> Result<()> {
        let names = self.settings.members();
        let is_grown = self.settings.origin == Origin::Grown;
        let initial = if is_grown { &names[..1] } else { &names };
        let labels: Vec<_> = initial
            .iter()
            .map(|name| (*name, name.to_string()))
            .collect();
        self.create_cluster(&labels, "drill")?;
        if self.settings.origin == Origin::PreviousRelease {
            if self.programs.previous.is_some() {
                self.members
                    .values_mut()
                    .for_each(|member| member.config.program = Program::Previous);
            } else {
                self.tolerate_skip(Err(skip("--no-previous is set")))?;
            }
        }
        self.launch_all(initial)?;
        self.await_initial_cluster(initial)?;
        if self.settings.auth {
            let endpoint = self.endpoint('a')?;
            for (method, request) in [
                ("auth/user/add", json!({"name": ROOT, "password": PASSWORD})),
                ("auth/user/grant", json!({"user": ROOT, "role": ROOT})),
                ("auth/enable", json!({})),
            ] {
                endpoint
                    .api
                    .call(method, &request, DEADLINE)
                    .context("failed to enable auth")?;
            }
        }
        self.write_keys('a', INITIAL_WRITES);
        if is_grown {
            self.grow(&names)?;
        }
        if self.settings.origin == Origin::Restored {
            self.observe()?;
            self.restore(&names, Pace::AtOnce, false, (Tool::Own, None))?;
            self.await_initial_cluster(&names)?;
        }
        self.require_service(&names, DEADLINE, "the cluster is new")?;
        self.clients.start();
        // Two reads with a write between them establish what each directory holds.
        self.observe()?;
        std::thread::sleep(COMMIT_WAIT);
        self.observe()?;
        // A restore falls back on this snapshot if no intact member serves.
        self.save_snapshot('a')
    }

    fn await_initial_cluster(&mut self, names: &[Name]) -> Result<()> {
        let deadline = Instant::now() + DEADLINE;
        for name in names {
            ensure!(
                self.await_service(*name, deadline)?,
                "failed to start member {name} of the initial cluster"
            );
        }
        Ok(())
    }

    fn apply(&mut self, step: &Step) -> Result<()> {
        match step {
            Step::Stop { members, how } => return self.stop_all(&self.existing(members)?, *how),
            Step::Freeze { members } => return self.each(members, Self::freeze),
            Step::Start { members } => return self.each(members, Self::start),
            Step::Restart { members, how } => {
                self.stop_all(&self.existing(members)?, *how)?;
                return self.each(members, Self::start);
            }
            Step::Upgrade { members } => return self.each(members, Self::upgrade),
            _ => {}
        }
        // Faults would find the bugs of the previous release.
        let is_previous = |member: &Member| member.config.program == Program::Previous;
        require(
            !self.members.values().any(is_previous),
            "the upgrade is not complete",
        )?;
        match *step {
            Step::Swap { ref members } => self.each(members, Self::swap),
            Step::UpgradeVersion { member } => self.upgrade_version(member),
            Step::Age { member, aging } => self.age(member, aging),
            Step::Scenario { member, scenario } => self.run_scenario(member, scenario),
            Step::Wait => {
                self.wait(LONG_WAIT);
                Ok(())
            }
            Step::Soak { seed, seconds } => self.soak(seed, Duration::from_secs(seconds.into())),
            Step::Add {
                member,
                via,
                learner,
                reuse_address,
            } => self.add_new(member, via, learner, reuse_address),
            Step::Join {
                member,
                via,
                ref kills,
            } => self.join_by_itself(member, via, kills),
            Step::Promote { member } => self.promote(member),
            Step::LoseResponses { member } => self.lose_responses(member),
            Step::Send(_) => Err(skip("only a comparison sends generated requests")),
            Step::SendMalformed { member } => self.send_malformed(member),
            Step::CutOff { member } => self.cut_off(member),
            Step::PromoteStandby { member, how } => self.promote_standby(member, how),
            Step::Remove { member } => self.remove(member),
            Step::Move {
                member,
                reuse_address,
            } => self.change_address(member, reuse_address),
            Step::Respell { member } => self.respell(member),
            Step::Restore {
                ref members,
                pace,
                new_token,
                bump_revision,
                tool,
            } => self.restore(members, pace, new_token, (tool, bump_revision)),
            Step::RestoreWithout {
                member,
                absence,
                tool,
            } => self.restore_without(member, absence, tool),
            Step::Recreate { ref members, pace } => self.recreate(members, pace),
            Step::Twin { of, ref members } => self.twin(of, members),
            Step::Force {
                member,
                keep_flag,
                others,
            } => self.force(member, keep_flag, others),
            Step::Backup { member, how } => self.back_up(member, how),
            Step::Clone {
                member,
                to,
                how,
                keep_flag,
            } => self.clone_member(member, to, how, keep_flag),
            Step::Wipe {
                ref members,
                part,
                running,
            } => self.wipe(members, part, running),
            Step::Rollback { member, how } => self.roll_back(member, how),
            Step::MountLate {
                ref members,
                all_volumes,
            } => self.each(members, |world, name| world.mount_late(name, all_volumes)),
            Step::Fill { ref members } => self.each(members, Self::fill),
            Step::ReadOnly { ref members } => self.each(members, Self::make_read_only),
            Step::ClearFaults { ref members } => self.each(members, Self::clear_faults_and_start),
            Step::Damage { ref harms, stop } => self.damage(harms, stop),
            Step::IoErrors {
                ref members,
                part,
                writes,
                long,
            } => self.inject_errors(members, part, writes, long),
            Step::Stop { .. }
            | Step::Freeze { .. }
            | Step::Start { .. }
            | Step::Restart { .. }
            | Step::Upgrade { .. } => Ok(()),
        }
    }

    fn run_scenario(&mut self, name: Name, scenario: Scenario) -> Result<()> {
        match scenario {
            Scenario::LoseFounder(replacement) => self.lose_founder(name, replacement),
            Scenario::ForceRestore => self.force_restore(name),
            Scenario::FullDisk => self.fill_briefly(name),
            Scenario::HungArchive => self.hang_archive(name),
            Scenario::Maintain { delay_ms } => {
                self.maintain(name, Duration::from_millis(delay_ms.into()))
            }
        }
    }

    /// Applies `action` to each member, even if it is skipped for some.
    fn each(
        &mut self,
        names: &[Name],
        mut action: impl FnMut(&mut Self, Name) -> Result<()>,
    ) -> Result<()> {
        for name in self.existing(names)? {
            let result = action(self, name);
            self.tolerate_skip(result)?;
        }
        Ok(())
    }

    fn tolerate_skip(&mut self, result: Result<()>) -> Result<()> {
        if let Err(error) = result {
            self.log(format_args!("   skipped: {}", error.downcast::<Skip>()?));
            self.skipped
                .insert((self.clients.model.lock().step, self.actions));
        }
        self.actions += 1;
        Ok(())
    }

    /// Configures the members of an empty cluster, given their labels and `--name` values.
    fn create_cluster(&mut self, names: &[(Name, String)], token: &str) -> Result<()> {
        let addresses = names
            .iter()
            .map(|_| self.network.assign())
            .collect::<Result<Vec<_>>>()?;
        let history = self.clients.model.lock().found(token, &addresses);
        self.history(history).may_send_snapshots = self.settings.may_send_snapshots();
        let (cluster, archive) = (self.unique(), self.scratch("archive"));
        std::fs::create_dir(&archive)?;
        for ((name, flag), address) in names.iter().zip(addresses) {
            let config = Config {
                program: Program::Server,
                name: flag.clone(),
                address,
                by_name: self.settings.host_names,
                peers: Vec::new(),
                token: token.to_owned(),
                joins: false,
                force: false,
                auto_rejoin: self.settings.auto_rejoin,
                version: self.settings.version,
                archive: archive.clone(),
            };
            self.create_member(*name, config, history, cluster)?;
        }
        let names: Vec<_> = names.iter().map(|(name, _)| *name).collect();
        for name in &names {
            self.member(*name).config.peers = self.peers(*name, &names);
        }
        Ok(())
    }

    fn create_member(
        &mut self,
        name: Name,
        config: Config,
        history: HistoryId,
        cluster: usize,
    ) -> Result<()> {
        let root = self.scratch(&name.to_string());
        let layers = self
            .layers
            .as_ref()
            .map(|layers| layers.join(self.counter.to_string()));
        let disk = Disk::create(
            root,
            self.settings.layout,
            self.programs.server.is_etcd,
            layers.as_deref(),
        )?;
        self.members
            .insert(name, Member::new(config, disk, history, cluster));
        self.copies = None;
        Ok(())
    }

    /// The `--initial-cluster` entries of the members of `cluster` other than `name`.
    fn peers(&self, name: Name, cluster: &[Name]) -> Vec<(String, String)> {
        let others = cluster.iter().filter(|other| **other != name);
        others
            .map(|other| {
                (
                    self.members[other].config.name.clone(),
                    self.peer_url(*other),
                )
            })
            .collect()
    }

    fn peer_url(&self, name: Name) -> String {
        let config = &self.members[&name].config;
        self.network.peer_url(config.address, config.by_name)
    }

    fn member(&mut self, name: Name) -> &mut Member {
        self.members
            .get_mut(&name)
            .expect("the caller has checked that the member exists")
    }

    fn existing(&self, names: &[Name]) -> Result<Vec<Name>> {
        let mut names = names.to_vec();
        names.retain(|name| self.members.contains_key(name));
        require(!names.is_empty(), "there is no such member")?;
        Ok(names)
    }

    fn active(&self, name: Name) -> Result<&Member> {
        let member = self.members.get(&name).filter(|member| !member.is_retired);
        member.ok_or_else(|| skip(format_args!("{name} is not a member of any cluster")))
    }

    fn select(&self, keep: impl Fn(&Member) -> bool) -> Vec<Name> {
        let members = self.members.iter().filter(|(_, member)| keep(member));
        members.map(|(name, _)| *name).collect()
    }

    /// The current members of the cluster that `name` belongs to.
    fn cluster_of(&self, name: Name) -> Result<Vec<Name>> {
        let cluster = self.active(name)?.cluster;
        Ok(self.select(|member| member.cluster == cluster && !member.is_retired))
    }

    /// Locks the model until the result is dropped.
    fn history(&self, id: HistoryId) -> MappedMutexGuard<'_, History> {
        MutexGuard::map(self.clients.model.lock(), |model| &mut model.histories[id])
    }

    fn is_voter(&self, member: &Member) -> bool {
        self.history(member.history())
            .voters()
            .any(|address| address == member.config.address)
    }

    fn report(&self, check: u8, symptom: Symptom, history: HistoryId, text: String) {
        self.clients
            .model
            .lock()
            .report(check, symptom, history, text);
    }

    fn has_failed(&self) -> bool {
        self.clients.model.lock().has_failed()
    }

    fn wait(&self, duration: Duration) {
        varve_testkit::try_wait_for(duration, || self.has_failed().then_some(()));
    }

    fn unique(&mut self) -> usize {
        self.counter += 1;
        self.counter
    }

    /// Returns an unused path that disappears with the run.
    fn scratch(&mut self, prefix: &str) -> PathBuf {
        let name = format!("mnt/{prefix}-{}", self.unique());
        self.dir.join(name)
    }

    fn log(&self, text: fmt::Arguments<'_>) {
        println!("{:6.2} {text}", self.began.elapsed().as_secs_f64());
    }
}
