//! Recovery targets, and the choice of a history for one.
use super::history::History;
use super::timeline::Timeline;

/// A recovery target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Target {
    /// The state immediately after this revision.
    Revision(i64),
    /// The state immediately after this Raft index.
    Index(u64),
    /// The state at this Unix time in milliseconds.
    Time(u64),
    /// The newest archived state.
    Latest,
}

impl Target {
    fn is_reached_by(self, timeline: &Timeline) -> bool {
        match self {
            Self::Revision(revision) => revision <= timeline.tip.revision,
            Self::Index(index) => index <= timeline.tip.index,
            Self::Time(time_ms) => time_ms <= timeline.last_time_ms(),
            Self::Latest => false,
        }
    }

    fn predates(self, history: &History) -> bool {
        history
            .timelines
            .iter()
            .all(|timeline| match (self, timeline.start()) {
                (Self::Revision(revision), Some((start, _))) => revision <= start,
                (Self::Time(time_ms), Some((_, start))) => time_ms < start,
                _ => false,
            })
    }

    /// Returns the histories that the operator could mean. Several are returned only if their states may differ.
    ///
    /// A history is not ruled out because its archive ends early or has a gap: the cluster may have had the target.
    pub(super) fn select(self, histories: Vec<&History>) -> Vec<&History> {
        let current = narrow(&histories, |history| {
            history.superseded_by.is_none()
                || history
                    .timelines
                    .iter()
                    .any(|timeline| self.is_reached_by(timeline))
        });
        let mut fitting = narrow(&current, |history| {
            !self.predates(history)
                || !current
                    .iter()
                    .any(|other| !self.predates(other) && other.is_related_to(history))
        });
        let precedes_fork = fitting.first().is_some_and(|first| {
            first.timelines.iter().any(|timeline| {
                self.is_reached_by(timeline)
                    && fitting.iter().all(|other| other.has(&timeline.name))
            })
        });
        if precedes_fork {
            fitting.sort_by_key(|history| history.superseded_by.is_some());
            fitting.truncate(1);
        }
        fitting
    }
}

/// Filters `histories`, unless that would leave none.
pub(super) fn narrow<'a>(
    histories: &[&'a History],
    keep: impl Fn(&History) -> bool,
) -> Vec<&'a History> {
    let kept: Vec<_> = histories
        .iter()
        .copied()
        .filter(|history| keep(history))
        .collect();
    if kept.is_empty() {
        histories.to_vec()
    } else {
        kept
    }
}
