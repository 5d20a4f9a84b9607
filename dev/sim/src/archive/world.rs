//! Draws the traffic, faults and operator actions of a seed, and decides which restores must succeed.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use varve_archive::{Policy, Repository, Target, Task};
use varve_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, PutRequest,
};
use varve_server::stepped::{Numbers, Request, poll};
use varve_server::{CompatVersion, ReplayError, RestoreOptions};
use varve_vfs::{CrashRule, SimFs};

use super::bucket::Bucket;
use super::check::{Checker, Restored, Stats};
use super::ledger::SharedLedger;
use super::site::{Site, failure};
use crate::check::{Checked, Property, Violation};
use crate::cluster::{EPOCH_MS, Settings, TICK};
use crate::rng::Rng;
use crate::schedule::Counted as _;

const LAG: Duration = Duration::from_millis(400);
const FAULT_TICKS: u64 = 120;
/// The time allowed for the archive to become healthy once the faults end.
const HEAL_TICKS: u64 = 300;
/// Long enough for an audit to notice a lost object.
const AUDIT_TICKS: u64 = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Partition,
    Crash,
    Stop,
    ClockStep,
    Outage,
    LoseObject,
    CorruptObject,
    /// Copies all disks, or puts the copy back.
    RollBack,
    /// Loses all disks and restores the cluster.
    Disaster,
    /// Starts or stops a second cluster with the same URL: a restore, a copy, or a new one.
    Neighbor,
}

pub(super) struct World {
    pub(super) trace: Vec<String>,
    rng: Rng,
    now_ms: u64,
    events: Vec<Event>,
    archive: (Repository, Policy),
    checker: Checker,
    production: Site,
    neighbor: Option<Site>,
    backup: Option<Site>,
    /// The newest index of the production cluster that a member reported as restorable, and its timeline.
    promised: Option<(u64, String)>,
    outage_until_ms: u64,
    options: RestoreOptions,
    /// Whether a history may remain that no member has replaced.
    may_be_ambiguous: bool,
    has_short_retention: bool,
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        use Event::{
            ClockStep, CorruptObject, Crash, Disaster, LoseObject, Neighbor, Outage, Partition,
            RollBack, Stop,
        };
        let mut rng = Rng::new(seed);
        let compat = rng.pick(&[CompatVersion::V35, CompatVersion::V36]);
        let numbers = Numbers {
            compat,
            election_ticks: 5,
            page_size: 1024,
            ..Settings::draw(&mut rng).numbers
        };
        // Each seed uses a subset of the faults, so that many archives stay intact and unambiguous.
        let mut events = vec![
            Partition,
            Stop,
            ClockStep,
            Outage,
            LoseObject,
            CorruptObject,
            RollBack,
            RollBack,
            Disaster,
            Neighbor,
        ];
        events.retain(|_| rng.chance(400));
        events.push(Crash);
        let bucket = Arc::new(Bucket::new(rng.draw()));
        let has_short_retention = rng.pick(&[true, false, false]);
        let policy = Policy::new(
            LAG,
            Duration::from_secs(if has_short_retention { 4 } else { 3600 }),
            u64::MAX,
        );
        let mut options = RestoreOptions::default();
        options.revision_bump = rng.pick(&[None, Some(1000)]);
        options.reject_unfinished_restore = rng.chance(500);
        let size = rng.pick(&[1, 3]);
        Self {
            trace: vec![format!("{size} members, {policy:?}, {numbers:?}")],
            now_ms: EPOCH_MS,
            events,
            archive: (Repository::new(bucket.clone()), policy),
            checker: Checker {
                bucket,
                numbers,
                ledgers: BTreeMap::new(),
                has_skewed_base: false,
                stats: Stats::one(),
            },
            production: Site::new((0..size).map(|_| Some(SimFs::new()))),
            neighbor: None,
            backup: None,
            promised: None,
            outage_until_ms: 0,
            options,
            may_be_ambiguous: false,
            has_short_retention,
            rng,
        }
    }

    pub(super) fn run(&mut self) -> Result<Stats, Violation> {
        for _ in 0..FAULT_TICKS {
            self.tick(true)?;
            if self.rng.chance(70) {
                let event = self.rng.pick(&self.events);
                self.inject(event)?;
            }
            if self.rng.chance(35) {
                self.probe()?;
            }
        }
        self.heal()?;
        Ok(self.checker.stats)
    }

    fn log(&mut self, line: String) {
        self.trace
            .push(format!("{:>6} ms: {line}", self.now_ms - EPOCH_MS));
    }

    fn tick(&mut self, has_traffic: bool) -> Checked {
        self.now_ms += TICK;
        let (rng, checker) = (&mut self.rng, &mut self.checker);
        if self.now_ms >= self.outage_until_ms {
            checker.bucket.0.lock().failure_rate = 0;
        }
        for site in std::iter::once(&mut self.production).chain(&mut self.neighbor) {
            for at in 0..site.machines.len() {
                if let Some(timeline) =
                    site.start(at, checker.numbers, &self.archive, self.now_ms, rng.draw())?
                {
                    self.trace.push(format!(
                        "{:>6} ms: m{at} starts as {timeline}",
                        self.now_ms - EPOCH_MS
                    ));
                    checker.ledgers.insert(timeline, Arc::clone(&site.ledger));
                }
            }
            site.tick(self.now_ms)?;
            for process in site.processes() {
                if has_traffic && rng.chance(400 / site.machines.len() as u64) {
                    let request = request(
                        rng,
                        process.member.store().revision(),
                        checker.numbers.compat,
                    );
                    drop(poll(&mut process.member.call(request)));
                }
                for &task in Task::ALL
                    .iter()
                    .filter(|task| **task == Task::Confirm || rng.chance(400))
                {
                    let before = checker.bucket.0.lock().writes.len();
                    let result = process.archiver.step(task);
                    let bucket = checker.bucket.0.lock();
                    let is_skewed = process.clock.offset_ms.load(Ordering::Relaxed) != 0;
                    checker.has_skewed_base |=
                        task == Task::Base && is_skewed && bucket.writes.len() > before;
                    // Other members prune the timeline of one that has been cut off for the whole retention period.
                    if let Err(error) = result
                        && bucket.failure_rate == 0
                        && !error.is_data_loss()
                    {
                        return Err(failure(error));
                    }
                }
            }
        }
        for archiver in self.production.processes().map(|process| &process.archiver) {
            let restorable = archiver
                .health()
                .restorable()
                .filter(|_| archiver.health().age() <= 2 * LAG);
            if let Some(position) = restorable.filter(|position| {
                self.promised
                    .as_ref()
                    .is_none_or(|(index, _)| *index <= position.index)
            }) {
                self.promised = Some((position.index, archiver.timeline().to_owned()));
            }
        }
        if self.rng.chance(60) {
            self.restore_last_member()?;
        }
        Ok(())
    }

    fn inject(&mut self, event: Event) -> Checked {
        let size = self.production.machines.len();
        let (at, until_ms) = (
            self.rng.pick(&[0, 1, 2]) % size,
            self.now_ms + self.rng.pick(&[100, 700, 2000, 5000]),
        );
        self.log(format!("{event:?} (m{at}, until {})", until_ms - EPOCH_MS));
        let machine = &mut self.production.machines[at];
        match event {
            Event::Partition => machine.partitioned_until_ms = until_ms,
            Event::Crash => {
                machine.disk = machine
                    .disk
                    .take()
                    .map(|disk| disk.crash_image(CrashRule::LoseUnsynced, 0));
                machine.process = None;
                machine.down_until_ms = until_ms.min(self.now_ms + 2000);
            }
            Event::Stop => {
                if let Some(process) = machine.process.take() {
                    let _fails_during_an_outage = process.archiver.flush();
                    process.member.close().map_err(failure)?;
                    machine.down_until_ms = until_ms;
                }
            }
            Event::ClockStep => {
                if let Some(process) = &machine.process {
                    process.clock.offset_ms.store(
                        self.rng.pick(&[-3000, 0, 2000, 86_400_000]),
                        Ordering::Relaxed,
                    );
                }
            }
            Event::Outage => {
                self.checker.bucket.0.lock().failure_rate = self.rng.pick(&[30, 300, 1000]);
                self.outage_until_ms = until_ms;
            }
            Event::LoseObject | Event::CorruptObject => {
                let path = self.checker.bucket.damage(event == Event::CorruptObject);
                self.log(path);
                self.may_be_ambiguous = true;
            }
            Event::RollBack => match self.backup.take() {
                Some(backup) => {
                    // A copy that is older than the retention period cannot prove its ancestry.
                    self.may_be_ambiguous |= self.has_short_retention;
                    self.replace_production(backup);
                }
                None => self.backup = Some(self.production.copy()),
            },
            Event::Disaster => self.disaster()?,
            Event::Neighbor if self.neighbor.take().is_some() => {}
            Event::Neighbor => {
                self.may_be_ambiguous = true;
                self.neighbor = match self.rng.below(3) {
                    0 => Some(Site::new([Some(SimFs::new())])),
                    1 => Some(self.production.copy()),
                    _ => self
                        .restore(Target::Latest, None, (1, 0))?
                        .ok()
                        .map(|restored| Site::new([Some(restored.disk)])),
                };
            }
        }
        Ok(())
    }

    fn replace_production(&mut self, site: Site) {
        // A single rollback or restore must replace the old history, provided that the new one can prove its ancestry.
        let has_parent = |disk: &SimFs| {
            ["/data/member/archive", "/data/member/archive-origin"]
                .iter()
                .any(|path| disk.shared().exists(path.as_ref()).unwrap_or(false))
        };
        let is_traceable = site
            .machines
            .iter()
            .filter_map(|machine| machine.disk.as_ref())
            .all(has_parent);
        self.may_be_ambiguous |= self.checker.stats.forks > 0 || !is_traceable;
        self.checker.stats.forks += 1;
        self.production = site;
        self.promised = None;
    }

    fn restore(
        &mut self,
        target: Target,
        timeline: Option<&str>,
        member: (usize, usize),
    ) -> Result<Result<Restored, ReplayError>, Violation> {
        let result = self
            .checker
            .restore(target, timeline, member, self.options)?;
        let outcome = result
            .as_ref()
            .map_or_else(ToString::to_string, |restored| {
                format!("index {} of {}", restored.index, restored.history)
            });
        self.log(format!("restore {target:?} from {timeline:?}: {outcome}"));
        Ok(result)
    }

    fn draw_target(&mut self) -> Target {
        let revisions: Vec<_> = self
            .production
            .ledger
            .lock()
            .records
            .values()
            .map(|record| record.revision)
            .chain([1])
            .collect();
        match self.rng.below(3) {
            0 => Target::Latest,
            1 => Target::Revision(self.rng.pick(&revisions)),
            _ => Target::Time(self.now_ms - self.rng.below(5000)),
        }
    }

    /// Restores a quorum to one point. The last member follows later, when the new cluster may have archived.
    fn disaster(&mut self) -> Checked {
        let (size, target) = (self.production.machines.len(), self.draw_target());
        let Ok(first) = self.restore(target, None, (size, 0))? else {
            return Ok(());
        };
        let mut disks = vec![Some(first.disk)];
        if size > 1 {
            let Ok(second) =
                self.restore(Target::Index(first.index), Some(&first.history), (size, 1))?
            else {
                return Ok(());
            };
            disks.extend([Some(second.disk), None]);
        }
        self.replace_production(Site::new(disks));
        Ok(())
    }

    fn restore_last_member(&mut self) -> Checked {
        if self
            .production
            .machines
            .get(2)
            .is_some_and(|machine| machine.disk.is_none())
        {
            let restored = match self.restore(Target::Latest, None, (3, 2))? {
                Err(ReplayError::AlreadyRestored { parent, index, .. }) => {
                    self.restore(Target::Index(index), Some(&parent), (3, 2))?
                }
                other => other,
            };
            self.production.machines[2].disk = restored.ok().map(|restored| restored.disk);
        }
        Ok(())
    }

    /// Tries a random restore, and holds the archive to what the members' health has promised.
    fn probe(&mut self) -> Checked {
        let target = self.draw_target();
        let timeline = self
            .promised
            .clone()
            .filter(|_| self.rng.chance(400))
            .map(|(_, timeline)| timeline);
        let result = self.restore(target, timeline.as_deref(), (1, 0))?;
        let Some((promised, timeline)) = self.promised.clone().filter(|_| target == Target::Latest)
        else {
            return Ok(());
        };
        let Ok(restored) = result else {
            if !self.may_be_ambiguous && self.now_ms >= self.outage_until_ms {
                self.must_restore(Target::Index(promised), Some(&timeline))?;
            }
            return Ok(());
        };
        let is_production = Arc::ptr_eq(
            &self.checker.ledgers[&restored.history],
            &self.production.ledger,
        );
        let is_complete = if is_production {
            restored.index >= promised
        } else {
            // A copy of the disks shares the timelines and entries from before it was made.
            let record = |ledger: &SharedLedger| {
                ledger
                    .lock()
                    .records
                    .get(&promised)
                    .map(|record| (record.digest, record.time_ms))
            };
            let is_shared =
                record(&self.checker.ledgers[&restored.history]) == record(&self.production.ledger);
            (is_shared && restored.index >= promised)
                || self
                    .checker
                    .began_after(&restored.history, &self.production.ledger)
        };
        if !is_complete {
            let what = format!(
                "index {promised} of {timeline} was reported restorable, but the restore chose index {} of {}",
                restored.index, restored.history
            );
            return Err(Violation::new(Property::Durability, what));
        }
        Ok(())
    }

    fn must_restore(
        &mut self,
        target: Target,
        timeline: Option<&str>,
    ) -> Result<Restored, Violation> {
        self.restore(target, timeline, (1, 0))?.map_err(|error| {
            Violation::new(
                Property::Recovery,
                format!("{target:?} must be restorable: {error}"),
            )
        })
    }

    /// Ends all faults. Every member must then report the cluster's last entry as restorable, and be right.
    fn heal(&mut self) -> Checked {
        self.log("faults end".to_owned());
        (self.neighbor, self.outage_until_ms) = (None, 0);
        for machine in &mut self.production.machines {
            (machine.down_until_ms, machine.partitioned_until_ms) = (0, 0);
            // Scrubbing takes many audits to find a corrupt object. A restart takes a new base at once.
            machine
                .process
                .take_if(|_| self.events.contains(&Event::CorruptObject));
        }
        let min_ticks = if self.events.contains(&Event::LoseObject) {
            AUDIT_TICKS
        } else {
            0
        };
        let (mut healthy_ticks, mut last) = (0, 0);
        for tick in 0.. {
            self.tick(false)?;
            let previous = std::mem::replace(
                &mut last,
                self.production
                    .ledger
                    .lock()
                    .records
                    .keys()
                    .last()
                    .copied()
                    .unwrap_or(0),
            );
            let cluster_id = self
                .production
                .processes()
                .next()
                .map(|process| process.cluster_id);
            let is_healthy = self
                .production
                .processes()
                .filter(|process| Some(process.cluster_id) == cluster_id)
                .all(|process| {
                    let health = process.archiver.health();
                    health
                        .restorable()
                        .is_some_and(|position| position.index == last)
                        && health.age() <= 3 * LAG
                });
            healthy_ticks = if is_healthy && previous == last {
                healthy_ticks + 1
            } else {
                0
            };
            if healthy_ticks >= 17 && tick >= min_ticks + 17 {
                break;
            }
            if tick == HEAL_TICKS {
                return Err(Violation::new(
                    Property::Recovery,
                    format!("index {last} never became restorable"),
                ));
            }
        }
        let timeline = self.promised.clone().unwrap_or_default().1;
        let choice = self.may_be_ambiguous.then_some(&*timeline);
        let restored = self.must_restore(Target::Latest, choice)?;
        if restored.index != last
            || !Arc::ptr_eq(
                &self.checker.ledgers[&restored.history],
                &self.production.ledger,
            )
        {
            return Err(Violation::new(
                Property::Durability,
                format!("the final restore lacks index {last}"),
            ));
        }
        if !self.events.contains(&Event::ClockStep) {
            self.must_restore(Target::Time(self.now_ms - 16 * TICK), choice)?;
        }
        self.checker.verify(&timeline)
    }
}

fn request(rng: &mut Rng, revision: i64, compat: CompatVersion) -> Request {
    let (key, value) = (format!("k{}", rng.below(6)), rng.draw().to_string());
    match rng.below(12) {
        0 => Request::DeleteRange(DeleteRangeRequest {
            key: key.into(),
            ..DeleteRangeRequest::default()
        }),
        1 => Request::Compact(CompactionRequest {
            revision,
            physical: false,
        }),
        2 => Request::LeaseGrant(LeaseGrantRequest {
            ttl: 1000,
            id: rng.between(1, 20).cast_signed(),
        }),
        3 | 4 if compat == CompatVersion::V35 => Request::V2(varve_v2store::Request {
            method: "PUT".into(),
            path: format!("{}/{key}", varve_v2store::KEYS).as_str().into(),
            value: value.as_str().into(),
            ..varve_v2store::Request::default()
        }),
        _ => Request::Put(PutRequest {
            key: key.into(),
            value: value.into(),
            ..PutRequest::default()
        }),
    }
}
