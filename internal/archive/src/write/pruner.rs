//! Enforces retention. Deletes nothing without a verified base, and nothing that another current history needs.
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::activity::Activity;
use super::context::Context;
use crate::error::{ArchiveError, Pause, Result};
use crate::format::manifest::Policy;
use crate::format::name::{Kind, Name};
use crate::read::history::{History, group};
use crate::read::timeline::{Timeline, load_all, predecessors};
use crate::repository::Object;

/// Old heartbeats stay for a while, because a reader may have listed them.
const KEPT_HEARTBEATS: usize = 32;
const MAX_INTERVAL_MS: u64 = 60 * 60 * 1000;
/// The interval while archiving waits for space, as a multiple of the lag.
const SHORT_DISK_LAGS: u64 = 4;

#[derive(Debug, Default)]
pub(super) struct Pruner {
    due_ms: u64,
    /// When the next pass is due if archiving waits for space.
    short_due_ms: u64,
    last_base: Option<Name>,
    /// The number of competing histories at the last warning.
    competing: usize,
    activity: Activity,
}

impl Pruner {
    pub(super) fn step(&mut self, context: &Context) -> Result<()> {
        let (base, heartbeats) = {
            let mut handoff = context.handoff.lock();
            let old = handoff.heartbeats.len().saturating_sub(KEPT_HEARTBEATS);
            (
                handoff.verified_base,
                handoff.heartbeats.drain(..old).collect::<Vec<_>>(),
            )
        };
        // Heartbeats that cannot be deleted now, as in a bucket with a retention lock, expire with the data.
        let result = remove(context, heartbeats.iter().map(Object::path));
        let now_ms = context.monotonic_ms();
        // A base that was admitted in place of expired objects exceeds the limit before any upload is refused.
        let is_short = context.health.is_paused(Pause::DiskSpace)
            || context
                .check_space(Kind::Log, 0)
                .is_err_and(|error| error.pause().is_some());
        let is_due = now_ms >= self.due_ms || is_short && now_ms >= self.short_due_ms;
        if let Some(base) = base.filter(|_| is_due || base != self.last_base) {
            let interval_ms = match self.last_base {
                // The first pass spares the previous run's timeline, which could still be active.
                None => context
                    .policy
                    .heartbeat_timeout_ms()
                    .saturating_add(context.policy.lag_ms),
                Some(_) => (context.policy.keep_ms / 2).max(context.policy.lag_ms),
            };
            self.due_ms = now_ms + interval_ms.min(MAX_INTERVAL_MS);
            self.short_due_ms =
                now_ms.saturating_add(context.policy.lag_ms.saturating_mul(SHORT_DISK_LAGS));
            self.last_base = Some(base);
            self.prune(context, base, is_short)?;
        }
        result
    }

    fn prune(&mut self, context: &Context, verified: Name, is_short: bool) -> Result<()> {
        let timelines = load_all(&context.repository)?;
        self.activity.observe(&timelines, context.monotonic_ms());
        let histories = group(&context.repository, &timelines)?;
        let Some(own) = histories
            .iter()
            .find(|history| history.has(&context.timeline))
        else {
            return Ok(());
        };
        // The timeline that rejected a member may expire before that member's timelines.
        if let Some(manifest) = context.manifest.get() {
            manifest.lock().rejected.extend(own.rejected_members());
        }
        let competing: Vec<_> = histories
            .iter()
            .filter(|other| other.superseded_by.is_none() && !other.has(&context.timeline))
            .collect();
        if std::mem::replace(&mut self.competing, competing.len()) < competing.len() {
            tracing::warn!(
                others = competing
                    .iter()
                    .map(|history| history.name())
                    .collect::<Vec<_>>()
                    .join(","),
                "the archive also contains other current histories; a restore will need --timeline"
            );
        }
        // Other clusters may share the archive.
        let current = timelines.iter().find(|it| *it.name == *context.timeline);
        let member_id = current.and_then(|it| it.member_id());
        let cluster_id = current.and_then(|it| it.cluster_id());
        let is_other_cluster = |other: &History| {
            other
                .timelines
                .iter()
                .all(|it| it.cluster_id() != cluster_id)
        };
        let foreign = competing.iter().filter(|it| is_other_cluster(it)).count() as u64;
        context.health.foreign.store(foreign, Ordering::Relaxed);
        let forks = competing.iter().filter(|other| {
            // A restore with a new token changes both IDs, but keeps the lineage.
            other.timelines.iter().any(|it| it.member_id() == member_id)
                || is_other_cluster(other) && other.is_related_to(own)
        });
        let forks = forks.count() as u64;
        context.health.competing.store(forks, Ordering::Relaxed);
        // No restore uses this member's bases, so they cannot replace older ones.
        if own.is_rejected(&context.timeline) {
            tracing::warn!(
                "an operator has rejected this member's data, so restores ignore its base snapshots and it prunes nothing; replace it"
            );
            return Ok(());
        }
        let scope = Scope::new(
            context,
            &self.activity,
            &timelines,
            &histories,
            own,
            &competing,
        );
        let Some(plan) = scope.plan(verified, is_short) else {
            return Ok(());
        };
        if !scope.preserve_ancestry(context, &plan) {
            self.due_ms = context.monotonic_ms() + context.policy.lag_ms;
            return Ok(());
        }
        for timeline in &plan.timelines {
            // Heartbeats sort last, so an interrupted deletion keeps the manifest.
            remove(
                context,
                timeline
                    .temporary
                    .iter()
                    .cloned()
                    .chain(timeline.objects.iter().map(Object::path)),
            )?;
            let directory = &timeline.objects[0].directory;
            let removed = context.repository.store.remove_empty_directory(directory);
            removed.map_err(ArchiveError::io(
                "delete",
                &context.repository.location(directory),
            ))?;
        }
        remove(context, plan.objects.iter().map(|object| object.path()))?;
        remove(
            context,
            scope
                .own
                .iter()
                .skip(1)
                .flat_map(|timeline| timeline.temporary.clone()),
        )?;
        if plan.bytes() > 0 {
            context.usage.lock().invalidate();
            tracing::info!(
                bytes = plan.bytes(),
                timelines = plan.timelines.len(),
                "pruned old archive files"
            );
        }
        Ok(())
    }
}

fn remove(context: &Context, mut paths: impl Iterator<Item = String>) -> Result<()> {
    paths.try_for_each(|path| {
        context
            .check_canceled()
            .and_then(|()| context.repository.remove(&path))
    })
}

/// The timelines that this member may prune.
struct Scope<'a> {
    history: &'a History,
    /// This data directory's timelines, newest first.
    own: Vec<&'a Arc<Timeline>>,
    /// Timelines of stopped members and of superseded histories. Their own retention settings apply as well.
    inactive: Vec<&'a Arc<Timeline>>,
    /// All timelines of superseded histories, including those that are not inactive.
    superseded: Vec<&'a Arc<Timeline>>,
    activity: &'a Activity,
    policy: Policy,
    now_ms: u64,
}

/// The deletions that make one base the earliest recovery point.
#[derive(Default)]
struct Plan<'a> {
    /// The index of that base.
    index: u64,
    timelines: Vec<&'a Arc<Timeline>>,
    objects: Vec<&'a Object>,
}

impl Plan<'_> {
    fn bytes(&self) -> u64 {
        self.timelines
            .iter()
            .map(|timeline| timeline.bytes())
            .chain(self.objects.iter().map(|object| object.bytes))
            .sum()
    }
}

impl<'a> Scope<'a> {
    fn new(
        context: &Context,
        activity: &'a Activity,
        timelines: &'a [Arc<Timeline>],
        histories: &[History],
        history: &'a History,
        competing: &[&History],
    ) -> Self {
        // A clock that steps ahead must not expire everything.
        let now = context.recorder.now();
        let started = context
            .recorder
            .first_confirmed()
            .map_or(now, |first| first.time);
        let now_ms = now
            .wall_ms
            .min(started.wall_ms + (now.monotonic_ms - started.monotonic_ms));

        let is_needed =
            |timeline: &Timeline| competing.iter().any(|other| other.has(&timeline.name));
        // A running member writes heartbeats. It may be the original of which this member is a copy.
        let is_silent = |timeline: &Timeline| {
            activity.idle_ms(timeline, now_ms)
                > policy_of(timeline, context.policy).heartbeat_timeout_ms()
        };
        let own: Vec<_> = predecessors(timelines, &context.timeline)
            .take_while(|timeline| {
                history.has(&timeline.name)
                    && !is_needed(timeline)
                    && (*timeline.name == *context.timeline || is_silent(timeline))
            })
            .collect();
        let mut replaced = vec![history];
        for _ in histories {
            let is_next = |other: &&History| {
                replaced.iter().all(|known| known.name() != other.name())
                    && replaced
                        .iter()
                        .any(|known| other.superseded_by.as_deref() == Some(known.name()))
            };
            replaced.extend(histories.iter().find(is_next));
        }
        let names: BTreeSet<_> = replaced
            .iter()
            .flat_map(|history| &history.timelines)
            .map(|timeline| &timeline.name)
            .collect();
        let inactive = timelines.iter().filter(|timeline| {
            let is_related = names.contains(&timeline.name)
                || (timeline.tip.index == 0 && history.has_lineage(&timeline.lineage()));
            is_related
                && !is_needed(timeline)
                && own.iter().all(|own| own.name != timeline.name)
                && is_silent(timeline)
        });
        let superseded = timelines.iter().filter(|timeline| {
            names.contains(&timeline.name) && !history.has(&timeline.name) && !is_needed(timeline)
        });
        Self {
            history,
            superseded: superseded.collect(),
            activity,
            inactive: inactive.collect(),
            own,
            policy: context.policy,
            now_ms,
        }
    }

    /// Keeps the newest base from before the retention period, or a later one if the size limit requires it.
    ///
    /// If the disk `is_short`, that base stays only as long as a write in the retention period needs it.
    fn plan(&self, verified: Name, is_short: bool) -> Option<Plan<'a>> {
        let mut bases: Vec<Name> = self
            .own
            .iter()
            .rev()
            .flat_map(|timeline| timeline.sound_bases())
            .map(|base| base.name)
            .collect();
        bases.truncate(bases.iter().position(|base| *base == verified)? + 1);
        // A base from a clock that was ahead has an unknown age. It expires together with a later one.
        let expired = (1..)
            .zip(&bases)
            .filter(|(_, base)| base.time_ms <= self.now_ms || self.policy.keep_ms == 0)
            .take_while(|(_, base)| self.now_ms.saturating_sub(base.time_ms) >= self.policy.keep_ms)
            .last()
            .map_or(0, |(count, _)| count);
        let total: u64 = self
            .own
            .iter()
            .chain(&self.inactive)
            .map(|timeline| timeline.bytes())
            .sum();
        let mut plan = match expired {
            0 => Plan::default(),
            _ => self.before(bases[expired - 1], 0),
        };
        if is_short {
            let later = bases[expired..].iter().map(|base| self.before(*base, 0));
            if let Some(later) = later.take_while(|it| self.has_expired(it)).last() {
                plan = later;
            }
        }
        for base in &bases[expired.saturating_sub(1)..] {
            if total - plan.bytes() > self.policy.max_bytes {
                plan = self.before(*base, total);
            }
        }
        Some(plan)
    }

    /// Whether `plan` deletes no write from the retention period that can be restored. Segments need a base for that.
    fn has_expired(&self, plan: &Plan<'_>) -> bool {
        let whole = plan.timelines.iter().flat_map(|it| &it.objects);
        let mut names = whole
            .chain(plan.objects.iter().copied())
            .map(|object| object.name)
            .filter(|name| matches!(name.kind, Kind::Base | Kind::Log));
        let has_other_base = || {
            let others = self.history.timelines.iter();
            others
                .filter(|it| self.own.iter().all(|own| own.name != it.name))
                .flat_map(|it| it.of_kind(Kind::Base))
                .any(|base| base.name.end.index < plan.index)
        };
        names.clone().all(|name| name.kind == Kind::Log) && !has_other_base()
            || names.all(|name| self.now_ms.saturating_sub(name.time_ms) >= self.policy.keep_ms)
    }

    /// Plans to delete what precedes `base`. `total_bytes` is nonzero if the archive is over its size limit.
    fn before(&self, base: Name, total_bytes: u64) -> Plan<'a> {
        let mut timelines = self.inactive.clone();
        timelines.retain(|timeline| {
            let policy = policy_of(timeline, self.policy);
            let is_expired = self.activity.idle_ms(timeline, self.now_ms)
                >= policy.keep_ms.max(self.policy.keep_ms);
            let is_redundant =
                !self.history.has(&timeline.name) || timeline.tip.index <= base.end.index;
            is_redundant && (is_expired || total_bytes > policy.max_bytes)
        });
        let mut objects = Vec::new();
        for timeline in self.own.iter().rev() {
            if timeline.names().all(|name| *name != base) {
                timelines.push(timeline);
                continue;
            }
            let newest_heartbeat = timeline.progress().heartbeat;
            objects.extend(
                timeline
                    .objects
                    .iter()
                    .filter(|Object { name, .. }| match name.kind {
                        Kind::Base | Kind::State => {
                            (name.end.index, name.first) < (base.end.index, base.first)
                        }
                        Kind::Log => name.end.index <= base.end.index,
                        Kind::Idle => false,
                        Kind::Heartbeat => {
                            name.time_ms < base.time_ms
                                && name.first + (KEPT_HEARTBEATS as u64) < newest_heartbeat
                        }
                    }),
            );
            break;
        }
        Plan {
            index: base.end.index,
            timelines,
            objects,
        }
    }

    /// Records how the surviving timelines relate to this history, because the plan may delete the evidence.
    ///
    /// Returns false until a heartbeat has stored that record in the archive.
    fn preserve_ancestry(&self, context: &Context, plan: &Plan<'_>) -> bool {
        let (Some(manifest), Some(newest)) = (context.manifest.get(), self.own.first()) else {
            return true;
        };
        if plan.bytes() == 0 {
            return true;
        }
        let earlier = self
            .history
            .timelines
            .iter()
            .filter(|timeline| timeline.tip.index < newest.tip.index);
        let mut manifest = manifest.lock();
        manifest.includes = earlier
            .clone()
            .map(|timeline| (timeline.name.clone(), timeline.progress()))
            .collect();
        for timeline in &self.superseded {
            manifest
                .supersedes
                .entry(timeline.name.clone())
                .or_insert(timeline.progress());
        }

        let survives = |timeline: &&Arc<Timeline>| {
            plan.timelines
                .iter()
                .all(|deleted| deleted.name != timeline.name)
        };
        newest.manifest.as_ref().is_some_and(|stored| {
            let is_included = |timeline: &Arc<Timeline>| {
                let proven = stored.includes.get(&timeline.name);
                timeline.tip.index > plan.index
                    || proven.is_some_and(|proven| proven.index >= timeline.tip.index)
            };
            let mut superseded = self.superseded.iter().copied().filter(survives);
            earlier.filter(survives).all(is_included)
                && superseded.all(|timeline| stored.supersedes.contains_key(&timeline.name))
        })
    }
}

fn policy_of(timeline: &Timeline, default: Policy) -> Policy {
    timeline
        .manifest
        .as_ref()
        .map_or(default, |manifest| manifest.policy)
}
