//! Descriptions of histories for operators. They rely on object names and do not prove that the objects are intact.
use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;

use super::history::{History, OUTVOTED_SUFFIX, contiguous};
use super::timeline::Timeline;
use crate::clock::format_time;
use crate::format::manifest::Parent;
use crate::format::name::Name;

/// One Raft log in an archive.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct HistorySummary {
    /// The name of the timeline that reaches furthest, which selects this history. For a restore of outvoted data, it is
    /// the name that selects that data.
    pub name: String,
    /// The cluster ID in hexadecimal, if recorded.
    pub cluster_id: Option<String>,
    /// The history that replaced this one after a restore, a rollback or an override.
    pub superseded_by: Option<String>,
    /// The point from which this cluster was restored.
    pub restored_from: Option<Parent>,
    /// The newest point known to have existed.
    pub latest: Point,
    /// The restorable ranges, oldest first.
    pub ranges: Vec<RestorableRange>,
    /// The points after the first base that cannot be restored.
    pub gaps: Vec<Gap>,
    /// The timelines that hold this history.
    pub timelines: Vec<TimelineSummary>,
}

/// A point in a history.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Point {
    /// The Raft index.
    pub index: u64,
    /// The revision; a lower bound for entries recovered from the WAL and in version 1.
    pub revision: i64,
    /// The time in RFC 3339 format.
    pub time: String,
}

/// A base snapshot and the entries that follow it without a gap.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct RestorableRange {
    /// The first restorable point.
    pub from: Point,
    /// The last restorable point.
    pub to: Point,
}

/// Raft indexes that cannot be restored.
#[derive(Clone, Copy, Debug, Serialize)]
#[non_exhaustive]
pub struct Gap {
    /// The first one.
    pub first_index: u64,
    /// The last one.
    pub last_index: u64,
}

/// The objects that one server process wrote.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct TimelineSummary {
    /// The directory name.
    pub name: String,
    /// The member's name, or its ID in version 1.
    pub member: String,
    /// The random identifier shared with its ancestors.
    pub lineage: String,
    /// The timeline and point from which it started.
    pub parent: Option<Parent>,
    /// The format version.
    pub version: u32,
    /// Whether its data is encrypted.
    pub encrypted: bool,
    /// Whether the member's clock stepped, so that a restore by time cannot use this timeline.
    pub clock_stepped: bool,
    /// Set if it has base snapshots with data that a quorum has outvoted: the only name that selects them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outvoted: Option<String>,
    /// The number of objects.
    pub objects: usize,
    /// Their total size.
    pub bytes: u64,
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "revision {} at {} (index {})",
            self.revision, self.time, self.index
        )
    }
}

impl fmt::Display for HistorySummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members: BTreeSet<_> = self
            .timelines
            .iter()
            .map(|timeline| varve_syntax::escape(&timeline.member))
            .collect();
        let cluster = self.cluster_id.as_deref().unwrap_or("unknown");
        write!(
            f,
            "{}: cluster {cluster}, written by {}, up to {}",
            varve_syntax::escape(&self.name),
            Vec::from_iter(members).join(" and "),
            self.latest
        )?;
        if let Some(parent) = &self.restored_from {
            write!(
                f,
                ", restored from revision {} of {}",
                parent.revision,
                varve_syntax::escape(&parent.timeline)
            )?;
        }
        if let Some(successor) = &self.superseded_by {
            write!(f, ", superseded by {}", varve_syntax::escape(successor))?;
        }
        Ok(())
    }
}

pub(super) fn summarize(history: &History) -> HistorySummary {
    let tip = history.tip();
    let latest = Point {
        index: tip.index,
        revision: tip.revision,
        time: format_time(history.tip_time_ms()),
    };
    let ranges = ranges(history, &latest);
    let resumptions = ranges
        .iter()
        .skip(1)
        .map(|range| range.from.index)
        .chain([tip.index + 1]);
    let gaps = ranges.iter().zip(resumptions).map(|(range, next)| Gap {
        first_index: range.to.index + 1,
        last_index: next - 1,
    });
    let timelines = || history.timelines.iter();
    HistorySummary {
        name: match history.accepted.first() {
            Some(name) => format!("{name}{OUTVOTED_SUFFIX}"),
            None => history.name().to_owned(),
        },
        cluster_id: timelines()
            .find_map(|timeline| timeline.cluster_id())
            .map(|id| format!("{id:x}")),
        superseded_by: history.superseded_by.clone(),
        restored_from: timelines()
            .filter_map(|timeline| timeline.parent())
            .find(|parent| parent.restored)
            .cloned(),
        latest,
        gaps: gaps
            .filter(|gap| gap.first_index <= gap.last_index)
            .collect(),
        ranges,
        timelines: timelines()
            .rev()
            .map(|timeline| describe(timeline))
            .collect(),
    }
}

fn ranges(history: &History, latest: &Point) -> Vec<RestorableRange> {
    let point = |name: Name| Point {
        index: name.end.index,
        revision: name.end.revision,
        time: format_time(name.time_ms),
    };
    let segments = history.segments();
    let mut ranges: Vec<RestorableRange> = Vec::new();
    for base in history.bases().iter().map(|base| base.database.name) {
        if ranges
            .last()
            .is_none_or(|range| range.to.index < base.end.index)
        {
            let last = contiguous(&segments, base.end.index).fold(base, |previous, segment| {
                let mut name = segment.name;
                name.end.revision = name.end.revision.max(previous.end.revision);
                name
            });
            let to = if last.end.index == latest.index {
                latest.clone()
            } else {
                point(last)
            };
            ranges.push(RestorableRange {
                from: point(Name {
                    time_ms: history.base_time_ms(base),
                    ..base
                }),
                to,
            });
        }
    }
    ranges
}

fn describe(timeline: &Timeline) -> TimelineSummary {
    TimelineSummary {
        name: timeline.name.clone(),
        member: match (&timeline.manifest, timeline.member_id()) {
            (Some(manifest), _) => manifest.writer.name.clone(),
            (None, Some(id)) => format!("{id:x}"),
            (None, None) => "unknown".to_owned(),
        },
        lineage: timeline.lineage(),
        parent: timeline.parent().cloned(),
        version: if timeline.is_v1() { 1 } else { 2 },
        encrypted: timeline.names().any(|name| name.is_encrypted),
        clock_stepped: timeline.has_clock_step(),
        outvoted: timeline
            .has_outvoted_base()
            .then(|| format!("{}{OUTVOTED_SUFFIX}", timeline.name)),
        objects: timeline.objects.len(),
        bytes: timeline.bytes(),
    }
}
