//! Translates a target time into a Raft index.
//!
//! An apply time proves that an entry was committed by then. Only a quorum confirmation proves that an entry was not
//! committed yet. A target is exact if one timeline has both proofs and no other timeline contradicts them.
use super::history::History;
use super::timeline::Timeline;
use crate::clock::TIME_RESOLUTION_MS;
use crate::error::Result;
use crate::format::name::Kind;
use crate::format::segment::Batch;
use crate::repository::Repository;

const UNOBSERVED: &str = "no archiving member recorded that period with a quorum (downtime, a partition, an archive outage or lost objects)";
const STEPPED: &str = "the member's clock stepped while it was archiving";
const CONTRADICTED: &str = "the timelines' timestamps contradict each other, so a clock was wrong";

/// The last entry committed by a time.
#[derive(Debug)]
pub(super) struct Resolution {
    /// 0 if the time precedes the archive.
    pub(super) index: u64,
    /// Why later entries might also have been committed by then.
    pub(super) doubt: Option<&'static str>,
}

/// One timeline's knowledge of the commit index at a time.
#[derive(Debug)]
struct Bounds {
    lower: u64,
    upper: u64,
    is_exact: bool,
}

pub(super) fn resolve(
    repository: &Repository,
    history: &History,
    time_ms: u64,
) -> Result<Resolution> {
    let (mut index, mut is_exact, mut stepped_index) = (0, false, None);
    let (mut at_least, mut at_most) = (0, u64::MAX);
    for timeline in &history.timelines {
        let found = bounds(repository, timeline, time_ms)?;
        if !has_steady_clock(timeline, time_ms) {
            stepped_index = stepped_index.max(Some(found.lower));
            continue;
        }
        index = index.max(found.lower);
        is_exact |= found.is_exact;
        if history.timelines.len() > 1 {
            at_least = at_least.max(
                bounds(
                    repository,
                    timeline,
                    time_ms.saturating_sub(TIME_RESOLUTION_MS),
                )?
                .lower,
            );
            at_most = at_most.min(
                bounds(
                    repository,
                    timeline,
                    time_ms.saturating_add(TIME_RESOLUTION_MS),
                )?
                .upper,
            );
        }
    }
    let (index, doubt) = match stepped_index {
        _ if at_least > at_most => (index, Some(CONTRADICTED)),
        _ if is_exact => (index, None),
        Some(stepped_index) => (index.max(stepped_index), Some(STEPPED)),
        None => (index, Some(UNOBSERVED)),
    };
    Ok(Resolution { index, doubt })
}

/// It is unknown which side of a clock step was right, so a step taints a timeline until it has been pruned.
fn has_steady_clock(timeline: &Timeline, time_ms: u64) -> bool {
    let steps = timeline.objects[0].name.clock_steps;
    let follows_base = || {
        timeline
            .of_kind(Kind::Base)
            .iter()
            .any(|base| base.name.time_ms <= time_ms)
    };
    !timeline.has_clock_step() && (steps == 0 || follows_base())
}

fn bounds(repository: &Repository, timeline: &Timeline, time_ms: u64) -> Result<Bounds> {
    let applied = timeline
        .names()
        .filter(|name| name.kind != Kind::Heartbeat && name.time_ms <= time_ms);
    let mut lower = applied.map(|name| name.end.index).max().unwrap_or(0);
    let confirmed = timeline.names().filter(|name| {
        name.kind == Kind::Heartbeat && name.end.index > 0 && name.time_ms >= time_ms
    });
    let mut upper = confirmed
        .map(|name| name.end.index)
        .min()
        .unwrap_or(u64::MAX);
    if let Some(manifest) = timeline
        .manifest
        .as_ref()
        .filter(|manifest| time_ms < manifest.started_ms)
    {
        return Ok(Bounds {
            lower,
            upper: manifest.started_index,
            is_exact: false,
        });
    }

    let mut later = Vec::new();
    let segments = timeline.of_kind(Kind::Log).iter();
    for segment in segments
        .skip_while(|segment| segment.name.time_ms <= time_ms)
        .take(2)
    {
        match repository.read_segment(segment) {
            Err(error) if error.is_data_loss() => {}
            batches => later.extend(batches?),
        }
    }
    let applied = later.iter().take_while(|batch| batch.applied_ms <= time_ms);
    lower = applied.map(Batch::last_index).fold(lower, u64::max);
    later.retain(|batch| batch.last_index() > lower);
    if let Some(batch) = later.iter().find(|batch| batch.earliest_ms >= time_ms) {
        upper = upper.min(batch.first_index() - 1);
    }
    let is_exact = match later.first().filter(|next| next.first_index() <= lower + 1) {
        _ if lower == upper => true,
        Some(next) if timeline.is_v1() => !follows_restart(next, &later),
        Some(next) => next.applied_ms.abs_diff(next.earliest_ms) <= TIME_RESOLUTION_MS,
        None => {
            timeline.is_v1()
                && timeline.names().any(|name| {
                    name.kind != Kind::Log && name.end.index == lower && name.time_ms >= time_ms
                })
        }
    };
    Ok(Bounds {
        lower,
        upper,
        is_exact,
    })
}

/// Version 1 stamped entries recovered from the WAL with the restart time. Their only trace is the election right
/// after them.
fn follows_restart(next: &Batch, later: &[Batch]) -> bool {
    let soon = later
        .iter()
        .take_while(|batch| batch.applied_ms <= next.applied_ms.saturating_add(TIME_RESOLUTION_MS));
    let mut terms = soon
        .flat_map(|batch| &batch.entries)
        .map(|entry| entry.term);
    let first = terms.next();
    terms.any(|term| Some(term) != first)
}
