//! Archiving and point-in-time recovery: carries out the events, and decides which restores must succeed.
//!
//! All members archive to one in-memory bucket. Restores use the production code, and are compared with the ledgers.
mod bucket;
mod check;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use varve_archive::{Archiver, Clock, Policy, Repository, Target, Task};
use varve_state::ReplayError;
use varve_state::recover::{ArchiveChecks, Bump};
use varve_vfs::{CrashRule, Fs as _, SimFs};

use self::bucket::Bucket;
use self::check::Restored;
use super::histories::Heritage;
use super::{World, failure};
use crate::check::{Checked, Property, Violation};
use crate::cluster::plan::{Action, ActionSet, ArchiveEvent, NEIGHBOR};
use crate::cluster::slot::{Slot, Standing, initial_cluster};
use crate::cluster::{EPOCH_MS, SLOTS, TICK};
use crate::rng::Rng;

const LAG: Duration = Duration::from_millis(400);
/// The time allowed for the archive to become healthy once the faults end.
const HEAL_TICKS: u64 = 300;
/// Long enough for an audit to notice a lost object.
const AUDIT_TICKS: u64 = 60;

/// A process's clock. It starts out correct.
#[derive(Debug)]
struct VirtualClock {
    now: Arc<AtomicU64>,
    skew: Arc<AtomicI64>,
}

impl Clock for VirtualClock {
    fn wall_ms(&self) -> u64 {
        self.monotonic_ms()
            .saturating_add_signed(self.skew.load(Ordering::Relaxed))
    }

    fn monotonic_ms(&self) -> u64 {
        EPOCH_MS + self.now.load(Ordering::Relaxed)
    }
}

/// A stopped cluster: its history and its disks. A member without a disk waits to be restored.
type Site = (usize, Vec<Option<SimFs>>);

pub(super) struct Archiving {
    bucket: Arc<Bucket>,
    rng: Rng,
    bump: Bump,
    checks: ArchiveChecks,
    has_short_retention: bool,
    /// The history of each timeline's cluster.
    timelines: BTreeMap<String, usize>,
    backup: Option<Site>,
    /// The newest index of the production cluster that a member reported as restorable, and its timeline.
    promised: Option<(u64, String)>,
    outage_until: u64,
    /// Whether a history may remain that no member has replaced.
    may_be_ambiguous: bool,
    /// Whether a base was taken under a wrong clock. If the earlier objects then expire, no evidence of the step remains.
    has_skewed_base: bool,
}

impl Archiving {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::new(!seed << 6);
        let bump = Bump::from(Some(rng.pick(&[0, 1000])));
        let checks = ArchiveChecks {
            reject_unfinished_restore: rng.chance(500),
            ..ArchiveChecks::default()
        };
        Self {
            bucket: Arc::new(Bucket::new(rng.draw())),
            has_short_retention: rng.chance(333),
            rng,
            bump,
            checks,
            timelines: BTreeMap::new(),
            backup: None,
            promised: None,
            outage_until: 0,
            may_be_ambiguous: false,
            has_skewed_base: false,
        }
    }
}

impl World<'_> {
    pub(super) fn archive_settings(
        &self,
        skew: &Arc<AtomicI64>,
    ) -> Option<(Repository, Policy, Arc<dyn Clock>)> {
        let keep = Duration::from_secs(if self.archive.has_short_retention {
            4
        } else {
            3600
        });
        let clock = VirtualClock {
            now: Arc::clone(&self.clock),
            skew: Arc::clone(skew),
        };
        (self.plan.set == ActionSet::Archive).then(|| {
            (
                Repository::new(self.archive.bucket.clone()),
                Policy::new(LAG, keep, u64::MAX),
                Arc::new(clock) as _,
            )
        })
    }

    fn archiver(&self, id: u64) -> Option<&Archiver> {
        self.slot(id).running.as_ref()?.process.archiver()
    }

    pub(super) fn note_timeline(&mut self, id: u64) {
        if let Some(timeline) = self
            .archiver(id)
            .map(|archiver| archiver.timeline().to_owned())
        {
            self.log(format_args!("{id} archives as {timeline}"));
            self.archive
                .timelines
                .insert(timeline, self.slot(id).history);
        }
    }

    /// Runs some of the tasks that an archiver has threads for.
    pub(super) fn step_archiver(&mut self, id: u64) -> Checked {
        let (archive, slot) = (&mut self.archive, &self.slots[super::at(id)]);
        let Some((archiver, running)) = slot
            .running
            .as_ref()
            .and_then(|running| Some((running.process.archiver()?, running)))
        else {
            return Ok(());
        };
        if self.queue.now() >= archive.outage_until {
            archive.bucket.0.lock().failure_rate = 0;
        }
        for &task in Task::ALL
            .iter()
            .filter(|task| **task == Task::Confirm || archive.rng.chance(400))
        {
            let before = archive.bucket.0.lock().writes.len();
            let result = archiver.step(task);
            let bucket = archive.bucket.0.lock();
            let is_skewed = running.skew.load(Ordering::Relaxed) != 0;
            archive.has_skewed_base |=
                task == Task::Base && is_skewed && bucket.writes.len() > before;
            // Other members prune the timeline of one that has been cut off for the whole retention period.
            if let Err(error) = result
                && bucket.failure_rate == 0
                && !error.is_data_loss()
            {
                return Err(failure(id, error));
            }
        }
        if let Some(position) = archiver.health().restorable() {
            let age = u64::try_from(archiver.health().age().as_millis()).unwrap_or(u64::MAX);
            let ledger = self.histories[slot.history].ledger.lock();
            let mut missing = ledger.records.range(position.index + 1..);
            if let Some((index, record)) = missing.next()
                && (record.time + 10 * TICK).saturating_add(age) < self.queue.now()
            {
                let what = format!("{id} claims an age of {age} ms without index {index}");
                return Err(Violation::new(Property::ExactRestore, what));
            }
        }
        let restorable = archiver
            .health()
            .restorable()
            .filter(|_| id < NEIGHBOR && archiver.health().age() <= 2 * LAG);
        if let Some(position) = restorable.filter(|position| {
            archive
                .promised
                .as_ref()
                .is_none_or(|(index, _)| *index <= position.index)
        }) {
            archive.promised = Some((position.index, archiver.timeline().to_owned()));
        }
        Ok(())
    }

    /// Uploads what is left, as a server does when it stops.
    pub(super) fn flush_archiver(&self, id: u64) {
        let _fails_during_an_outage = self.archiver(id).map(Archiver::flush);
    }

    pub(super) fn run_archive_event(&mut self, event: ArchiveEvent, seed: u64) -> Checked {
        self.rng = Rng::new(seed);
        match event {
            ArchiveEvent::ClockStep => {
                let (id, skew) = (
                    self.rng.between(1, self.plan.settings.members),
                    self.rng.pick(&[-3000, 0, 2000, 86_400_000]),
                );
                if let Some(running) = self.running_mut(id) {
                    running.skew.store(skew, Ordering::Relaxed);
                }
            }
            ArchiveEvent::Outage => {
                self.archive.bucket.0.lock().failure_rate = self.rng.pick(&[30, 300, 1000]);
                self.archive.outage_until = self.now() + self.rng.pick(&[100, 700, 2000, 5000]);
            }
            ArchiveEvent::LoseObject | ArchiveEvent::CorruptObject => {
                let path = self
                    .archive
                    .bucket
                    .damage(event == ArchiveEvent::CorruptObject);
                self.log(format_args!("{path}"));
                self.archive.may_be_ambiguous = true;
            }
            ArchiveEvent::RollBack => match self.archive.backup.take() {
                Some(backup) => {
                    // A copy that is older than the retention period cannot prove its ancestry.
                    self.archive.may_be_ambiguous |= self.archive.has_short_retention;
                    self.replace_production(backup);
                }
                None => self.archive.backup = Some(self.copy_production()),
            },
            ArchiveEvent::Disaster => self.disaster()?,
            ArchiveEvent::Neighbor if self.slot(NEIGHBOR).standing == Standing::Taken => {
                self.install(NEIGHBOR, (0, Vec::new()));
            }
            ArchiveEvent::Neighbor => {
                self.archive.may_be_ambiguous = true;
                let site = match self.rng.below(3) {
                    0 => (self.new_history(), vec![Some(SimFs::new())]),
                    1 => self.copy_production(),
                    _ => match self.restore_archive(Target::Latest, None, (1, 1))? {
                        Ok(restored) => (self.fork_restored(&restored), vec![Some(restored.disk)]),
                        Err(_) => return Ok(()),
                    },
                };
                self.install(NEIGHBOR, site);
            }
            ArchiveEvent::Probe => {
                self.restore_last_member()?;
                self.probe()?;
            }
        }
        Ok(())
    }

    /// Simultaneous snapshots of all disks.
    fn copy_production(&mut self) -> Site {
        let copy = |slot: &Slot| {
            (slot.standing == Standing::Taken && slot.history == self.slot(1).history)
                .then(|| slot.fs.crash_image(CrashRule::KeepAll, 0))
        };
        let disks = self.founders().map(|id| copy(self.slot(id))).collect();
        (self.fork(self.slot(1).history, Heritage::Log), disks)
    }

    /// Replaces the cluster whose first slot is `first`. All clusters of one size have the same names, addresses and IDs.
    fn install(&mut self, first: u64, (history, disks): Site) {
        let (size, mut disks) = (disks.len() as u64, disks.into_iter());
        for (id, number) in (first..first + NEIGHBOR - 1).zip(1..) {
            self.stop(id);
            let (mut slot, disk) = (
                Slot::new(number, &self.plan.settings),
                disks.next().flatten(),
            );
            (slot.id, slot.start, slot.history, slot.network) = (
                id,
                self.slot(id).start,
                history,
                u8::from(first == NEIGHBOR),
            );
            slot.flags.initial_cluster = initial_cluster(1..=size);
            if let Some(disk) = disk {
                (slot.fs, slot.standing) = (disk, Standing::Taken);
            }
            *self.slot_mut(id) = slot;
            self.start_after(id, 0);
        }
    }

    fn replace_production(&mut self, site: Site) {
        // A single rollback or restore must replace the old history, provided that the new one can prove its ancestry.
        let has_parent = |disk: &SimFs| {
            ["/data/member/archive", "/data/member/archive-origin"]
                .iter()
                .any(|path| disk.exists(path.as_ref()).unwrap_or(false))
        };
        self.archive.may_be_ambiguous |=
            self.stats.forks > 0 || !site.1.iter().flatten().all(has_parent);
        self.stats.forks += 1;
        self.archive.promised = None;
        self.install(1, site);
    }

    fn fork_restored(&mut self, restored: &Restored) -> usize {
        self.fork(
            self.archive.timelines[&restored.timeline],
            Heritage::Exactly(restored.revision),
        )
    }

    fn draw_target(&mut self) -> Target {
        let revisions: Vec<_> = self
            .ledger(1)
            .records
            .values()
            .map(|record| record.revision)
            .chain([1])
            .collect();
        match self.rng.below(3) {
            0 => Target::Latest,
            1 => Target::Revision(self.rng.pick(&revisions)),
            _ => Target::Time(EPOCH_MS + self.now() - self.rng.below(5000)),
        }
    }

    /// Restores a quorum to one point. The last member follows later, when the new cluster may have archived.
    fn disaster(&mut self) -> Checked {
        let (size, target) = (self.plan.settings.members, self.draw_target());
        let Ok(first) = self.restore_archive(target, None, (size, 1))? else {
            return Ok(());
        };
        let mut disks = vec![Some(first.disk.clone())];
        if size > 1 {
            let Ok(second) =
                self.restore_archive(Target::Index(first.index), Some(&first.timeline), (size, 2))?
            else {
                return Ok(());
            };
            disks.extend([Some(second.disk), None]);
        }
        let history = self.fork_restored(&first);
        self.replace_production((history, disks));
        Ok(())
    }

    fn restore_last_member(&mut self) -> Checked {
        if self.plan.settings.members < 3 || self.slot(3).standing == Standing::Taken {
            return Ok(());
        }
        let restored = match self.restore_archive(Target::Latest, None, (3, 3))? {
            Err(ReplayError::AlreadyRestored { parent, index, .. }) => {
                self.restore_archive(Target::Index(index), Some(&parent), (3, 3))?
            }
            other => other,
        };
        if let Ok(restored) = restored {
            // If it was restored to another point, it must have another cluster ID and so stay alone.
            let is_same = self
                .founders()
                .filter_map(|id| self.member(id))
                .all(|member| member.ids().0 == restored.cluster);
            let history = if is_same {
                self.slot(1).history
            } else {
                self.fork_restored(&restored)
            };
            let slot = self.slot_mut(3);
            (slot.fs, slot.standing, slot.history) = (restored.disk, Standing::Taken, history);
            self.start_after(3, 0);
        }
        Ok(())
    }

    /// Tries a random restore, and holds the archive to what the members' health has promised.
    fn probe(&mut self) -> Checked {
        let (target, promised) = (self.draw_target(), self.archive.promised.clone());
        let timeline = promised
            .as_ref()
            .filter(|_| self.rng.chance(400))
            .map(|(_, timeline)| timeline.as_str());
        let result = self.restore_archive(target, timeline, (1, 1))?;
        let Some((promised, timeline)) = promised.filter(|_| target == Target::Latest) else {
            return Ok(());
        };
        let Ok(restored) = result else {
            if !self.archive.may_be_ambiguous && self.archive.bucket.0.lock().failure_rate == 0 {
                self.must_restore(Target::Index(promised), Some(&timeline))?;
            }
            return Ok(());
        };
        let (chosen, production) = (
            self.archive.timelines[&restored.timeline],
            self.slot(1).history,
        );
        // A copy of the disks shares the timelines and entries from before it was made.
        let record = |history: usize| {
            self.histories[history]
                .ledger
                .lock()
                .records
                .get(&promised)
                .copied()
        };
        let has_promised = record(chosen) == record(production) && restored.index >= promised;
        if has_promised || chosen != production && self.began_after(chosen, production) {
            return Ok(());
        }
        let what = format!(
            "index {promised} of {timeline} was reported restorable, but the restore chose index {} of {}",
            restored.index, restored.timeline
        );
        Err(Violation::new(Property::Durability, what))
    }

    fn must_restore(
        &mut self,
        target: Target,
        timeline: Option<&str>,
    ) -> Result<Restored, Violation> {
        self.restore_archive(target, timeline, (1, 1))?
            .map_err(|error| {
                Violation::new(
                    Property::Recovery,
                    format!("{target:?} must be restorable: {error}"),
                )
            })
    }

    /// Ends all faults. Every member must then report the cluster's last entry as restorable, and be right.
    pub(super) fn heal_archive(&mut self) -> Checked {
        let plan = self.plan;
        let has = |kind| {
            plan.has(|action| matches!(action, Action::Archive { event, .. } if *event == kind))
        };
        self.archive.outage_until = 0;
        self.install(NEIGHBOR, (0, Vec::new()));
        self.end_faults();
        for id in 1..=SLOTS {
            // Scrubbing takes many audits to find a corrupt object. A restart takes a new base at once.
            if has(ArchiveEvent::CorruptObject) {
                self.stop(id);
            }
            self.start(id)?;
        }
        let min_ticks = 17 + AUDIT_TICKS * u64::from(has(ArchiveEvent::LoseObject));
        let (mut healthy_ticks, mut last) = (0, 0);
        for tick in 0.. {
            self.run_for(TICK)?;
            if tick % 20 == 5 {
                self.restore_last_member()?;
            }
            let previous = std::mem::replace(&mut last, self.ledger(1).last());
            let members = self
                .founders()
                .filter(|id| self.slot(*id).history == self.slot(1).history);
            let is_healthy = members
                .filter(|id| self.slot(*id).standing == Standing::Taken)
                .map(|id| self.archiver(id).map(Archiver::health))
                .all(|health| {
                    health.is_some_and(|health| {
                        let restorable = health.restorable();
                        restorable.is_some_and(|position| position.index == last)
                            && health.age() <= 3 * LAG
                    })
                });
            let has_expiries = self.member(1).is_none_or(|member| {
                member.store().lessor().counts().leases > 0
                    || member.v2().read().next_expiry().is_some()
            });
            healthy_ticks = if is_healthy && previous == last && !has_expiries {
                healthy_ticks + 1
            } else {
                0
            };
            if healthy_ticks >= 17 && tick >= min_ticks {
                break;
            }
            if tick == HEAL_TICKS {
                return Err(Violation::new(
                    Property::Recovery,
                    format!("index {last} never became restorable"),
                ));
            }
        }
        let timeline = self.archive.promised.clone().unwrap_or_default().1;
        let choice = self.archive.may_be_ambiguous.then_some(&*timeline);
        let restored = self.must_restore(Target::Latest, choice)?;
        if restored.index != last
            || self.archive.timelines[&restored.timeline] != self.slot(1).history
        {
            return Err(Violation::new(
                Property::Durability,
                format!("the final restore lacks index {last}"),
            ));
        }
        if !has(ArchiveEvent::ClockStep) {
            self.must_restore(Target::Time(EPOCH_MS + self.now() - 16 * TICK), choice)?;
        }
        self.recover_archive(choice, &restored)?;
        self.verify_archive(&timeline)
    }
}
