//! Groups timelines into histories. Timelines share a history only if their entries prove it.
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::timeline::{Timeline, predecessors};
use crate::error::{ArchiveError, Result};
use crate::format::manifest::{Checkpoint, Manifest};
use crate::format::name::{Kind, Name};
use crate::format::position::{Position, UNKNOWN};
use crate::repository::{Object, Repository};

/// After a timeline's name, this selects the data that a quorum has outvoted. The name alone only selects a history.
pub(super) const OUTVOTED_SUFFIX: &str = ".outvoted";

/// One Raft log. Each of its timelines holds a part of it; a timeline from before a fork belongs to both branches.
#[derive(Clone, Debug)]
pub(crate) struct History {
    /// Sorted by descending tip. Never empty.
    pub(crate) timelines: Vec<Arc<Timeline>>,
    /// A timeline of the history that replaced this one, by a restore, a rollback or an override.
    pub(crate) superseded_by: Option<String>,
    /// The [`Self::rejected_members`] of this history, and of those of its cluster that have replaced it.
    rejected: BTreeSet<u64>,
    /// The timeline whose outvoted data the operator has selected, and its predecessors. Otherwise empty.
    pub(crate) accepted: Vec<String>,
}

/// A base snapshot and its companion. Version 1 has no companion.
#[derive(Clone, Debug)]
pub(crate) struct BaseObjects {
    pub(crate) database: Object,
    pub(crate) state: Option<Object>,
}

/// Groups `timelines`. Segments encrypted with an unavailable key count as lost.
pub(crate) fn group(repository: &Repository, timelines: &[Arc<Timeline>]) -> Result<Vec<History>> {
    let mut sorted: Vec<_> = timelines
        .iter()
        .filter(|timeline| timeline.tip.index > 0)
        .collect();
    sorted.sort_by_key(|timeline| (Reverse(timeline.tip.index), timeline.is_v1()));
    let mut histories: Vec<History> = Vec::new();
    for timeline in sorted {
        let mut tip = timeline.tip;
        if timeline.is_v1() && !histories.is_empty() {
            tip.fingerprint = timeline.fingerprint_at(repository, tip.index)?;
        }
        let mut is_prefix = false;
        for history in &mut histories {
            let is_fork = history.forked_from(timeline) || history.is_excluded_by(timeline);
            if !is_fork && history.extends(repository, timeline, tip)? {
                history.timelines.push(Arc::clone(timeline));
                is_prefix = true;
            }
        }
        if !is_prefix {
            histories.push(History {
                timelines: vec![Arc::clone(timeline)],
                superseded_by: None,
                rejected: BTreeSet::new(),
                accepted: Vec::new(),
            });
        }
    }
    for at in 0..histories.len() {
        let history = &histories[at];
        let others = histories[..at].iter().chain(&histories[at + 1..]);
        let successors: Vec<_> = others.filter(|other| other.supersedes(history)).collect();
        let superseded_by = successors.first().map(|it| it.name().to_owned());
        let of_cluster = successors
            .into_iter()
            .filter(|it| it.timelines[0].cluster_id() == history.timelines[0].cluster_id());
        let rejected = of_cluster
            .chain([history])
            .flat_map(History::rejected_members)
            .collect();
        histories[at].superseded_by = superseded_by;
        histories[at].withdraw(rejected);
    }
    Ok(histories)
}

impl History {
    /// The name of the timeline that reaches furthest.
    pub(crate) fn name(&self) -> &str {
        &self.timelines[0].name
    }

    /// The IDs of the members whose data an operator has rejected in favor of an outvoted member's.
    pub(crate) fn rejected_members(&self) -> BTreeSet<u64> {
        let rejected = self.manifests().flat_map(|manifest| &manifest.rejected);
        rejected.copied().collect()
    }

    /// Whether the timeline `name` was written by a member whose data an operator has rejected.
    pub(crate) fn is_rejected(&self, name: &str) -> bool {
        let timeline = self.timelines.iter().find(|it| it.name == name);
        let writer = timeline.and_then(|it| it.member_id());
        writer.is_some_and(|id| self.rejected.contains(&id))
    }

    /// Whether an override on another branch has replaced this history.
    pub(super) fn is_overridden(&self) -> bool {
        self.rejected != self.rejected_members()
    }

    /// Treats the rejected members as outvoted, but only in this history: they may continue on another branch.
    fn withdraw(&mut self, rejected: BTreeSet<u64>) {
        for timeline in &mut self.timelines {
            if timeline
                .member_id()
                .is_some_and(|id| rejected.contains(&id))
            {
                Arc::make_mut(timeline).outvoted_base = Some(u64::MAX);
            }
        }
        self.rejected = rejected;
    }

    /// This history with the outvoted bases of the timeline `name` and its predecessors, instead of the sound ones.
    pub(super) fn accepting(&self, timelines: &[Arc<Timeline>], name: &str) -> Self {
        let accepted = predecessors(timelines, name).map(|timeline| timeline.name.clone());
        Self {
            accepted: accepted.collect(),
            ..self.clone()
        }
    }

    /// Whether the revision and the hash that `timeline` recorded at `index` describe the data in [`Self::bases`].
    fn describes_data(&self, timeline: &Timeline, index: u64) -> bool {
        if self.accepted.is_empty() {
            index >= timeline.sound_from()
        } else {
            self.accepted.contains(&timeline.name) && index < timeline.sound_from()
        }
    }

    /// Whether a replay must reproduce the revisions in `segment`. Its entries are valid either way.
    pub(super) fn trusts_revisions(&self, segment: &Object) -> bool {
        let Object {
            directory, name, ..
        } = segment;
        let mut timelines = self.timelines.iter();
        let writer =
            timelines.find(|it| it.objects[0].directory == *directory && it.is_v1() == name.is_v1);
        writer.is_some_and(|it| {
            self.describes_data(it, name.first) && self.describes_data(it, name.end.index)
        })
    }

    /// The recent hashes of the data in [`Self::bases`].
    pub(super) fn checkpoints(&self) -> impl Iterator<Item = Checkpoint> {
        self.timelines
            .iter()
            .filter(|timeline| self.describes_data(timeline, timeline.tip.index))
            .filter_map(|timeline| timeline.manifest.as_ref()?.checkpoint)
    }

    pub(crate) fn tip(&self) -> Position {
        let revision = self
            .timelines
            .iter()
            .map(|timeline| timeline.tip.revision)
            .max()
            .unwrap_or(0);
        Position {
            revision,
            ..self.timelines[0].tip
        }
    }

    /// The timelines that reach the tip.
    pub(crate) fn leading(&self) -> impl Iterator<Item = &Arc<Timeline>> {
        self.timelines
            .iter()
            .take_while(|timeline| timeline.tip.index == self.timelines[0].tip.index)
    }

    /// The latest time at which the tip was known to be current.
    pub(crate) fn tip_time_ms(&self) -> u64 {
        let latest = |timeline: &Arc<Timeline>| {
            // A member without a quorum still renews its base, so that time is used only if there is no other.
            let is_evidence = |name: &Name| {
                name.is_v1
                    || (matches!(name.kind, Kind::Log | Kind::Heartbeat)
                        && name.end.index == timeline.tip.index)
            };
            timeline
                .names()
                .map(|name| (is_evidence(name), name.clock_steps, name.time_ms))
                .max()
        };
        self.leading()
            .filter_map(latest)
            .map(|(is_evidence, _, time_ms)| (is_evidence, time_ms))
            .max()
            .map_or(0, |(_, time_ms)| time_ms)
    }

    /// The time to report for the state in `base`.
    pub(crate) fn base_time_ms(&self, base: Name) -> u64 {
        if base.end.index == self.tip().index {
            base.time_ms.min(self.tip_time_ms())
        } else {
            base.time_ms
        }
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.timelines.iter().any(|timeline| timeline.name == name)
    }

    pub(crate) fn has_lineage(&self, lineage: &str) -> bool {
        self.timelines
            .iter()
            .any(|timeline| timeline.lineage() == lineage)
    }

    pub(crate) fn is_related_to(&self, other: &Self) -> bool {
        other
            .timelines
            .iter()
            .any(|timeline| self.has_lineage(&timeline.lineage()))
    }

    pub(crate) fn manifests(&self) -> impl Iterator<Item = &Manifest> {
        self.timelines
            .iter()
            .filter_map(|timeline| timeline.manifest.as_ref())
    }

    /// The complete bases that a restore may use, oldest first.
    pub(crate) fn bases(&self) -> Vec<BaseObjects> {
        let mut bases = Vec::new();
        for timeline in &self.timelines {
            let is_usable = |base: &&Object| {
                if timeline.is_outvoted(base) {
                    self.accepted.contains(&timeline.name)
                } else {
                    self.accepted.is_empty()
                }
            };
            for database in timeline.of_kind(Kind::Base).iter().filter(is_usable) {
                let name = Name {
                    kind: Kind::State,
                    ..database.name
                };
                let state = timeline
                    .of_kind(Kind::State)
                    .iter()
                    .find(|state| state.name == name);
                if state.is_some() || name.is_v1 {
                    bases.push(BaseObjects {
                        database: database.clone(),
                        state: state.cloned(),
                    });
                }
            }
        }
        bases.sort_by_key(|base| (base.database.name.end.index, !base.database.name.is_v1));
        bases
    }

    /// The segments of all timelines, sorted by first index.
    pub(crate) fn segments(&self) -> Vec<Object> {
        let mut segments: Vec<_> = self
            .timelines
            .iter()
            .flat_map(|timeline| timeline.of_kind(Kind::Log))
            .cloned()
            .collect();
        segments.sort_by_key(|segment| segment.name.first);
        segments
    }

    /// Fails if two timelines have different revisions at a position that `is_relevant` accepts. The members had then
    /// diverged, and a restore would return the state of an arbitrary one.
    pub(crate) fn check_agreement(&self, is_relevant: impl Fn(Position) -> bool) -> Result<()> {
        let mut revisions = BTreeMap::new();
        for timeline in self.timelines.iter().filter(|timeline| !timeline.is_v1()) {
            for end in timeline.names().map(|name| name.end) {
                if end.revision == 0 || !self.describes_data(timeline, end.index) {
                    continue;
                }
                let (name, known) = *revisions.entry(end.index).or_insert((&timeline.name, end));
                if known.revision != end.revision && (is_relevant(known) || is_relevant(end)) {
                    return Err(ArchiveError::Diverged {
                        index: end.index,
                        first: (name.clone(), known.revision),
                        second: (timeline.name.clone(), end.revision),
                    });
                }
            }
        }
        Ok(())
    }

    /// Whether this history's log includes `tip`, the end of `timeline`.
    fn extends(&self, repository: &Repository, timeline: &Timeline, tip: Position) -> Result<bool> {
        let mut proofs = self
            .manifests()
            .filter_map(|manifest| manifest.includes.get(&timeline.name));
        if proofs.any(|proven| proven.index >= tip.index)
            || self.timelines.iter().rev().any(|own| own.mentions(tip))
        {
            return Ok(true);
        }
        for own in &self.timelines {
            let is_other_cluster = own
                .cluster_id()
                .zip(timeline.cluster_id())
                .is_some_and(|(a, b)| a != b);
            if is_other_cluster || tip.fingerprint == UNKNOWN {
                break;
            }
            match own.fingerprint_at(repository, tip.index) {
                Ok(UNKNOWN) | Err(ArchiveError::Key { .. }) => {}
                found => return Ok(found? == tip.fingerprint),
            }
        }
        Ok(false)
    }

    /// Whether this history started from a copy of `timeline`'s data directory while the original kept running.
    fn forked_from(&self, timeline: &Timeline) -> bool {
        let children = self
            .timelines
            .iter()
            .filter(|own| own.predecessor() == Some(&timeline.name));
        let mut observed =
            children.filter_map(|child| child.manifest.as_ref()?.supersedes.get(&timeline.name));
        observed.any(|observed| timeline.progress().exceeds(*observed))
    }

    /// Whether `timeline`'s cluster was still behind this history after it had been written.
    fn is_excluded_by(&self, timeline: &Timeline) -> bool {
        timeline
            .manifest
            .as_ref()
            .is_some_and(|manifest| manifest.excludes.iter().any(|name| self.has(name)))
    }

    /// Whether this history replaced `other`, and `other` has written nothing since.
    fn supersedes(&self, other: &Self) -> bool {
        other.leading().all(|timeline| {
            let mut observed = self
                .manifests()
                .filter_map(|manifest| manifest.supersedes.get(&timeline.name));
            observed.any(|observed| !timeline.progress().exceeds(*observed))
        })
    }
}

/// Picks the fewest of the sorted `segments` that continue from index `after` up to the first gap.
pub(crate) fn contiguous(segments: &[Object], mut after: u64) -> impl Iterator<Item = &Object> {
    let mut rest = segments;
    std::iter::from_fn(move || {
        let candidates;
        (candidates, rest) =
            rest.split_at(rest.partition_point(|segment| segment.name.first <= after + 1));
        let best = candidates
            .iter()
            .max_by_key(|segment| segment.name.end.index)
            .filter(|best| best.name.end.index > after)?;
        after = best.name.end.index;
        Some(best)
    })
}
