//! Derives a plan from a seed.
//!
//! This is swarm testing: a seed enables only a few kinds of action, so that those occur repeatedly and in
//! combination. Steps also prefer the member that the previous step touched.

mod faults;
mod scenarios;

use fastrand::Rng;

use super::{
    Absence, Aging, Copying, Layout, NEWEST, Name, Origin, Others, Pace, Part, Plan, Settings,
    Shutdown, Step, Tool,
};
use crate::flags::Flags;

type Draw = fn(&mut Generator);

/// Each kind of action, with the percentage of seeds that enable it.
const KINDS: [(u8, Draw); 21] = [
    (25, Generator::join),
    (12, Generator::age),
    (12, Generator::stop),
    (8, Generator::freeze),
    (12, Generator::restart),
    (8, Generator::swap),
    (12, Generator::add),
    (8, Generator::remove),
    (8, Generator::readdress),
    (25, Generator::restore),
    (10, Generator::restore_without),
    (10, Generator::recreate),
    (5, Generator::twin),
    (30, Generator::force),
    (25, Generator::clone_member),
    (22, Generator::wipe),
    (10, Generator::rollback),
    (15, Generator::mount_late),
    (8, Generator::restrict_disk),
    (65, Generator::damage),
    (15, Generator::io_errors),
];

/// The same for the seeds that have only planned maintenance. No listed case can hide a failure there.
const MAINTENANCE: [(u8, Draw); 11] = [
    (70, Generator::rolling_restart),
    (60, Generator::restart),
    (50, Generator::add),
    (50, Generator::add_learners),
    (50, Generator::join),
    (25, Generator::remove),
    (15, Generator::readdress),
    (15, Generator::swap),
    (30, Generator::age),
    (20, Generator::restore_all),
    (20, Generator::restore_without),
];

/// No more clusters or members are added beyond this number of members.
const MAX_MEMBERS: usize = 7;

#[derive(Clone, Copy, PartialEq)]
enum Family {
    Faults,
    Scenarios,
    Maintenance,
}

impl Family {
    /// This is a plan's first draw.
    fn draw(rng: &mut Rng) -> Self {
        match rng.u8(..100) {
            0..45 => Self::Faults,
            45..70 => Self::Scenarios,
            _ => Self::Maintenance,
        }
    }
}

pub(crate) fn has_faults(seed: u64) -> bool {
    Family::draw(&mut Rng::with_seed(seed)) != Family::Maintenance
}

pub(crate) fn generate(seed: u64) -> Plan {
    let mut generator = Generator {
        rng: Rng::with_seed(seed),
        clusters: Vec::new(),
        focus: 'a',
        version: None,
        created: 0,
        steps: Vec::new(),
        pending: Vec::new(),
    };
    let family = Family::draw(&mut generator.rng);
    let has_faults = family != Family::Maintenance;
    let mut settings = generator.settings(has_faults);
    (settings.flags, generator.version) = (Flags::draw(seed), settings.version);
    generator.clusters.push(settings.members());
    generator.created = settings.size;
    generator.focus = generator.pick(&settings.members());
    if family == Family::Scenarios {
        generator.scenarios(&mut settings);
    } else {
        generator.swarm(&mut settings, has_faults);
    }
    if settings.size > 1 && settings.has_plaintext_proxy() {
        let member = generator.pick(&settings.members());
        generator.steps.push(Step::LoseResponses { member });
    }
    if seed.is_multiple_of(3) {
        let member = generator.pick(&settings.members());
        generator.steps.push(Step::SendMalformed { member });
    }
    // etcd needs the same limit on all members, and a rejoin waits while any member's limit is reached.
    let swaps = |step: &Step| matches!(step, Step::Swap { .. });
    if settings.auto_rejoin || generator.steps.iter().any(swaps) {
        settings.flags.fix("max-learners", &MAX_MEMBERS.to_string());
    }
    Plan {
        settings,
        steps: generator.steps,
    }
}

struct Generator {
    rng: Rng,
    /// The members of each cluster, assuming that every step succeeds.
    clusters: Vec<Vec<Name>>,
    focus: Name,
    version: Option<u8>,
    created: usize,
    steps: Vec<Step>,
    /// Steps that complete or undo earlier ones.
    pending: Vec<Step>,
}

impl Generator {
    fn chance(&mut self, percent: u8) -> bool {
        self.rng.u8(..100) < percent
    }

    fn below(&mut self, limit: usize) -> usize {
        usize::from(self.rng.u16(..)) % limit
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn settings(&mut self, has_faults: bool) -> Settings {
        use Layout::{DataMount, DatabaseMount, Plain, SplitMounts, WalMount};
        let size = self.pick(&[1, 1, 1, 3, 3, 3, 3, 3, 3, 5]);
        let is_old = self.chance(if has_faults { 12 } else { 45 });
        Settings {
            size,
            version: is_old.then(|| self.pick(&[4, 4, 5, 6])),
            origin: match self.below(10) {
                0 => Origin::PreviousRelease,
                1..=3 => Origin::Restored,
                4 => Origin::Grown,
                _ => Origin::New,
            },
            layout: self.pick(&[
                Plain,
                Plain,
                DataMount,
                WalMount,
                DatabaseMount,
                SplitMounts,
            ]),
            leader: self.below(size),
            lsm: self.chance(25),
            auto_rejoin: self.chance(if has_faults { 55 } else { 10 }),
            auth: self.chance(15),
            peer_tls: self.chance(15),
            archive: self.chance(20),
            proxy: self.chance(15),
            host_names: self.chance(20),
            ..Settings::default()
        }
    }

    fn swarm(&mut self, settings: &mut Settings, has_faults: bool) {
        if settings.origin == Origin::PreviousRelease {
            self.upgrade();
        }
        let first = self.steps.len();
        if self.chance(20) {
            self.age();
        }
        if settings.version.is_some() && self.chance(50) {
            self.restore_all();
        }
        if has_faults && settings.layout == Layout::SplitMounts && self.chance(60) {
            self.mount_data_late();
        }
        if has_faults {
            self.actions(&KINDS, 3);
        } else {
            self.actions(&MAINTENANCE, 4);
        }
        self.upgrade_versions(settings, first);
        self.sites(settings, has_faults);
    }

    fn actions(&mut self, all: &[(u8, Draw)], at_least: usize) {
        let mut kinds = Vec::new();
        while kinds.len() < 2 {
            kinds = all.to_vec();
            kinds.retain(|(percent, _)| self.chance(*percent));
        }
        let mut kind = self.below(kinds.len());
        for _ in 0..at_least + self.below(3) {
            // Two different actions in a row are more likely to interact than a repeated one.
            if self.chance(85) {
                kind = (kind + 1 + self.below(kinds.len() - 1)) % kinds.len();
            }
            kinds[kind].1(self);
            while !self.pending.is_empty() && self.chance(55) {
                let index = self.below(self.pending.len());
                self.steps.push(self.pending.remove(index));
            }
        }
        if self.chance(40) {
            let position = 1 + self.below(self.steps.len().max(1));
            self.steps
                .insert(position.min(self.steps.len()), Step::Wait);
        }
    }

    /// Inserts the upgrades to the newest version anywhere from the step `first` on, but mostly late.
    fn upgrade_versions(&mut self, settings: &Settings, first: usize) {
        for _ in settings.version.unwrap_or(NEWEST)..NEWEST {
            let anywhere = first + self.below(self.steps.len() - first + 1);
            let position = self.pick(&[anywhere, self.steps.len()]);
            let mut remaining = settings.members();
            remaining.retain(|member| self.clusters[0].contains(member));
            let member = remaining.first().copied().unwrap_or('a');
            self.steps.insert(position, Step::UpgradeVersion { member });
        }
    }

    fn age(&mut self) {
        // The largest logs are replayed and sent in several batches.
        let (writes, value_bytes) =
            self.pick(&[(100, 100), (100, 60_000), (400, 100), (400, 15_000)]);
        let aging = Aging {
            writes,
            value_bytes,
            compact: self.chance(70),
            defragment: self.chance(25),
        };
        let member = self.member();
        self.steps.push(Step::Age { member, aging });
    }

    fn sites(&mut self, settings: &mut Settings, has_faults: bool) {
        if settings.size > 1 && self.chance(25) {
            settings.priorities = (0..settings.size).map(|_| self.rng.u8(..=2)).collect();
            settings.priorities[settings.leader] = 2;
        }
        if self.chance(25) {
            settings.serving_learners = true;
            self.standby(has_faults);
        }
    }

    fn standby(&mut self, has_faults: bool) {
        let via = self.member();
        let Some(names) = self.new_names(1) else {
            return;
        };
        let member = names[0];
        self.steps.append(&mut self.pending);
        self.steps.push(Step::Add {
            member,
            via,
            learner: true,
            reuse_address: false,
        });
        if self.chance(50) {
            self.pick::<Draw>(&[Self::restart, Self::swap, Self::freeze])(self);
        }
        if self.chance(70) {
            self.steps.push(Step::CutOff { member });
        }
        if self.chance(70) {
            if self.chance(40) {
                let members = self.cluster(via).clone();
                self.steps.push(Step::Stop {
                    members,
                    how: Shutdown::Kill,
                });
            }
            let how = self.shutdown();
            self.steps.push(Step::PromoteStandby { member, how });
            self.clusters.push(names);
            self.focus = self.pick(&[via, via, member]);
            let kinds: [Draw; 4] = [Self::restart, Self::add, Self::wipe, Self::damage];
            self.pick(&kinds[..if has_faults { 4 } else { 2 }])(self);
        }
    }

    fn member(&mut self) -> Name {
        let all = self.clusters.concat();
        if !all.contains(&self.focus) || self.chance(25) {
            self.focus = self.pick(&all);
        }
        self.focus
    }

    fn cluster(&mut self, member: Name) -> &mut Vec<Name> {
        let index = self.clusters.iter().position(|c| c.contains(&member));
        &mut self.clusters[index.unwrap_or_default()]
    }

    /// All members of a cluster, in random order.
    fn whole_cluster(&mut self) -> Vec<Name> {
        let first = self.member();
        let mut rest = self.cluster(first).clone();
        rest.retain(|member| *member != first);
        let mut members = vec![first];
        while !rest.is_empty() {
            let index = self.below(rest.len());
            members.push(rest.remove(index));
        }
        members
    }

    /// All members of a cluster in `percent_all` of the cases, and otherwise one or several.
    fn members(&mut self, percent_all: u8) -> Vec<Name> {
        let mut members = self.whole_cluster();
        if !self.chance(percent_all) {
            let several = 1 + self.below(members.len());
            members.truncate(self.pick(&[1, several]));
        }
        members
    }

    fn new_names(&mut self, count: usize) -> Option<Vec<Name>> {
        let names: Vec<_> = ('a'..='z').skip(self.created).take(count).collect();
        if names.len() < count || self.clusters.concat().len() + count > MAX_MEMBERS {
            return None;
        }
        self.created += count;
        self.focus = names[0];
        Some(names)
    }

    fn shutdown(&mut self) -> Shutdown {
        self.pick(&[Shutdown::Term, Shutdown::Kill])
    }

    fn part(&mut self) -> Part {
        self.pick(&[Part::All, Part::Wal, Part::Database])
    }

    fn pace(&mut self) -> Pace {
        self.pick(&[Pace::AtOnce, Pace::InTurn, Pace::InTurn, Pace::RestEmpty])
    }

    fn copying(&mut self) -> Copying {
        if self.chance(45) {
            return Copying::Stopped;
        }
        Copying::Live {
            wal_first: self.chance(50),
            writes: self.pick(&[0, 1, 2, 25]),
        }
    }

    fn upgrade(&mut self) {
        for member in self.whole_cluster() {
            if self.chance(25) {
                self.restart();
            }
            let members = vec![member];
            self.steps.push(Step::Upgrade { members });
        }
    }

    fn start_later(&mut self, members: &[Name]) {
        let starts = members.iter().map(|member| Step::Start {
            members: vec![*member],
        });
        self.pending.extend(starts);
    }

    fn stop(&mut self) {
        let (members, how) = (self.members(15), self.shutdown());
        self.start_later(&members);
        self.steps.push(Step::Stop { members, how });
    }

    fn freeze(&mut self) {
        let members = self.members(0);
        self.start_later(&members);
        self.steps.push(Step::Freeze { members });
    }

    fn restart(&mut self) {
        let (members, how) = (self.members(40), self.shutdown());
        self.steps.push(Step::Restart { members, how });
    }

    fn rolling_restart(&mut self) {
        for member in self.whole_cluster() {
            let (members, how) = (vec![member], self.shutdown());
            self.steps.push(Step::Restart { members, how });
        }
    }

    fn swap(&mut self) {
        let members = self.members(20);
        let step = Step::Swap { members };
        self.pending.push(step.clone());
        self.steps.push(step);
    }

    fn join(&mut self) {
        let via = self.member();
        let Some(&[member]) = self.new_names(1).as_deref() else {
            return self.remove();
        };
        self.cluster(via).push(member);
        let kills = (0..self.rng.u8(..4)).map(|_| self.rng.u16(..400)).collect();
        self.steps.push(Step::Join { member, via, kills });
    }

    fn add(&mut self) {
        let learner = self.chance(50);
        self.add_member(learner);
    }

    fn add_learners(&mut self) {
        for _ in 0..self.pick(&[1, 2, 2]) {
            self.add_member(true);
        }
    }

    fn add_member(&mut self, learner: bool) {
        let via = self.member();
        let Some(names) = self.new_names(1) else {
            return self.remove();
        };
        let (member, reuse_address) = (names[0], self.chance(50));
        self.cluster(via).push(member);
        if learner {
            self.pending.push(Step::Promote { member });
        }
        self.steps.push(Step::Add {
            member,
            via,
            learner,
            reuse_address,
        });
    }

    fn remove(&mut self) {
        let member = self.member();
        if self.cluster(member).len() == 1 {
            return self.restart();
        }
        self.cluster(member).retain(|other| *other != member);
        self.start_later(&[member]);
        self.steps.push(Step::Remove { member });
    }

    fn readdress(&mut self) {
        let (member, reuse_address) = (self.member(), self.chance(50));
        let step = if self.chance(40) {
            Step::Respell { member }
        } else {
            Step::Move {
                member,
                reuse_address,
            }
        };
        self.steps.push(step);
    }

    fn restore(&mut self) {
        let (members, pace, new_token) = (self.members(50), self.pace(), self.chance(35));
        self.push_restore(members, pace, new_token);
    }

    fn restore_all(&mut self) {
        let (members, new_token) = (self.whole_cluster(), self.chance(60));
        self.push_restore(members, Pace::AtOnce, new_token);
    }

    fn restore_without(&mut self) {
        let step = Step::RestoreWithout {
            member: self.member(),
            absence: self.pick(&[Absence::Off, Absence::BootsFirst, Absence::Frozen]),
            tool: self.tool(),
        };
        self.steps.push(step);
    }

    fn tool(&mut self) -> Tool {
        use Tool::{Etcdctl34, Etcdctl35, Etcdutl35, Etcdutl37, Own, Previous};
        let contemporary = match self.version {
            Some(4) => Etcdctl34,
            Some(5) => Etcdutl35,
            _ => Own,
        };
        let any = self.pick(&[Own, Previous, Etcdutl37, Etcdutl35, Etcdctl35, Etcdctl34]);
        self.pick(&[contemporary, any])
    }

    fn push_restore(&mut self, members: Vec<Name>, pace: Pace, new_token: bool) {
        let tool = self.tool();
        let bump_revision = match self.rng.u8(..100) {
            _ if !tool.can_bump_revision() => None,
            ..30 => Some(1_000_000),
            30..55 => Some(0),
            _ => None,
        };
        self.steps.push(Step::Restore {
            members,
            pace,
            new_token,
            bump_revision,
            tool,
        });
    }

    fn recreate(&mut self) {
        let (members, pace) = (self.members(50), self.pace());
        self.steps.push(Step::Recreate { members, pace });
    }

    fn twin(&mut self) {
        let of = self.member();
        let size = self.cluster(of).len();
        let Some(members) = self.new_names(size) else {
            return self.recreate();
        };
        self.clusters.push(members.clone());
        self.steps.push(Step::Twin { of, members });
    }

    fn force(&mut self) {
        use Others::{AddedAgain, StartedAgain, Stopped};
        let (member, keep_flag) = (self.member(), self.chance(60));
        let others = self.pick(&[AddedAgain, AddedAgain, AddedAgain, Stopped, StartedAgain]);
        if others != AddedAgain {
            let former = std::mem::replace(self.cluster(member), vec![member]);
            if self.chance(30) {
                self.start_later(&former);
            }
        }
        self.steps.push(Step::Force {
            member,
            keep_flag,
            others,
        });
    }

    fn clone_member(&mut self) {
        let member = self.member();
        let Some(names) = self.new_names(1) else {
            return self.restart();
        };
        let step = Step::Clone {
            member,
            to: names[0],
            how: self.copying(),
            keep_flag: self.chance(40),
        };
        self.clusters.push(names);
        self.steps.push(step);
    }
}

#[cfg(test)]
mod tests;
