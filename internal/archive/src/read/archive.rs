//! The entry point for listing and restoring.
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use super::chain::Chain;
use super::history::{History, OUTVOTED_SUFFIX, group};
use super::summary::{HistorySummary, summarize};
use super::target::{Target, narrow};
use super::timeline::{Timeline, load_all, predecessors};
use crate::error::{ArchiveError, Result};
use crate::format::manifest::Writer;
use crate::repository::Repository;

/// The contents of an archive at the time it was opened.
#[derive(Debug)]
pub struct Archive {
    repository: Repository,
    histories: Vec<History>,
    /// Includes the timelines that have only a manifest, and so belong to no history.
    timelines: Vec<Arc<Timeline>>,
}

/// Whether an archive holds the data of a member whose directory is empty.
#[derive(Debug)]
#[non_exhaustive]
pub enum Ownership {
    /// It does not.
    Unrelated,
    /// The history with this name is the member's only current one.
    Own(String),
    /// It may.
    #[non_exhaustive]
    Unclear {
        /// The histories that may be the member's.
        histories: Vec<HistorySummary>,
        /// How long to watch for heartbeats that would attribute histories to other, running members.
        wait: Duration,
    },
}

impl Archive {
    /// Lists the unencrypted archive at `url`.
    pub fn open(url: &str) -> std::result::Result<Self, ArchiveError> {
        Self::read(Repository::for_reading(url)?)
    }

    /// Lists the archive in `repository`.
    pub fn read(repository: Repository) -> Result<Self> {
        let timelines = load_all(&repository)?;
        let histories = group(&repository, &timelines)?;
        Ok(Self {
            repository,
            histories,
            timelines,
        })
    }

    /// Describes all histories, superseded ones first.
    pub fn histories(&self) -> Vec<HistorySummary> {
        let mut histories: Vec<_> = self.histories.iter().map(summarize).collect();
        histories.sort_by_key(|history| (history.superseded_by.is_none(), history.name.clone()));
        histories
    }

    /// Fails if the keys cannot decrypt the newest base of a current history. Without the key, the timelines of one
    /// history can appear to be separate histories.
    pub fn check_keys(&self) -> Result<()> {
        self.histories
            .iter()
            .filter(|history| history.superseded_by.is_none())
            .try_for_each(|history| history.timelines[0].check_keys(&self.repository))
    }

    /// Plans a restore to `target`, in the history that contains `timeline` if one is given.
    ///
    /// Bases that a quorum has outvoted are used only if `timeline` is a [`TimelineSummary::outvoted`](crate::TimelineSummary::outvoted).
    ///
    /// # Errors
    /// [`ArchiveError::Ambiguous`] if several histories fit, and [`ArchiveError::TooEarly`] if no base precedes the
    /// target. Gaps and uncertain times are reported during the replay, which finds the nearest exact point.
    pub fn plan(&self, target: Target, timeline: Option<&str>) -> Result<Chain> {
        let accepted = timeline.and_then(|name| name.strip_suffix(OUTVOTED_SUFFIX));
        let timeline = accepted.or(timeline);
        let mut histories: Vec<_> = self.histories.iter().collect();
        if let Some(name) = timeline {
            histories.retain(|history| history.has(name));
            histories = narrow(&histories, |history| history.name() == name);
        } else {
            histories = narrow(&histories, |history| !history.is_overridden());
        }
        if let Some(name) = accepted {
            histories = self.continuing(name, &histories);
        }
        let (mut result, chosen) = match target.select(histories)[..] {
            [] => {
                let earliest = match timeline {
                    Some(name) => format!("timeline {name:?} does not exist or has no data"),
                    None => "no archive data was found: check that the URL is the one passed to --archive, \
                             and that a member has started archiving"
                        .to_owned(),
                };
                (
                    Err(ArchiveError::TooEarly {
                        path: self.repository.location(""),
                        earliest,
                    }),
                    "",
                )
            }
            [history] => {
                let accepting = accepted.map(|name| history.accepting(&self.timelines, name));
                let planned = accepting.as_ref().unwrap_or(history);
                (
                    Chain::plan(&self.repository, &self.timelines, planned, target),
                    history.name(),
                )
            }
            ref several => {
                self.check_keys()?;
                return Err(ArchiveError::Ambiguous {
                    histories: several
                        .iter()
                        .map(|history| summarize(history).to_string())
                        .collect(),
                });
            }
        };
        if let Err(ArchiveError::TooEarly { earliest, .. }) = &mut result {
            for other in self.histories().iter().filter(|other| other.name != chosen) {
                // Writing to a string cannot fail.
                let _infallible = write!(earliest, "\n  also available: --timeline {other}");
            }
        }
        result
    }

    /// The histories on which the data directory that wrote the timeline `name` continued.
    ///
    /// A timeline from before a fork is in both branches, but its outvoted data is only in its own member's.
    fn continuing<'a>(&self, name: &str, histories: &[&'a History]) -> Vec<&'a History> {
        let descendants = |history: &History| -> BTreeSet<String> {
            let names = history.timelines.iter().map(|it| &it.name);
            let descends =
                |own: &&String| predecessors(&self.timelines, own).any(|it| it.name == name);
            names.filter(descends).cloned().collect()
        };
        let all: Vec<_> = histories.iter().map(|it| descendants(it)).collect();
        narrow(histories, |history| {
            let own = descendants(history);
            !all.iter()
                .any(|other| own != *other && own.is_subset(other))
        })
    }

    /// Decides whether this archive may hold the data of `member`. `earlier` is an earlier listing.
    ///
    /// Names and addresses change, so a history is ruled out only if the cluster token differs too, or if other
    /// members are still writing it.
    pub fn ownership(&self, member: &Writer, earlier: &Self) -> Ownership {
        let has_id = |timeline: &Timeline| timeline.member_id() == Some(member.member_id);
        let has_name = |timeline: &Timeline| {
            timeline
                .manifest
                .as_ref()
                .is_some_and(|manifest| manifest.writer.name == member.name)
        };
        let has_written = |history: &History| {
            history
                .timelines
                .iter()
                .any(|timeline| has_id(timeline) || has_name(timeline))
        };
        let (mut candidates, mut wait_ms) = (Vec::new(), 0);
        for history in Target::Latest.select(self.histories.iter().collect()) {
            let mut relatives = self
                .histories
                .iter()
                .filter(|other| other.is_related_to(history));
            if !relatives.any(has_written) {
                let has_other_token = history.timelines.iter().all(|timeline| {
                    timeline
                        .manifest
                        .as_ref()
                        .is_some_and(|manifest| manifest.writer.token_hash != member.token_hash)
                });
                if has_other_token || earlier.is_behind(history) {
                    continue;
                }
                wait_ms = history
                    .manifests()
                    .map(|manifest| manifest.policy.heartbeat_timeout_ms())
                    .fold(wait_ms, u64::max);
            }
            candidates.push(history);
        }
        match candidates[..] {
            [] => Ownership::Unrelated,
            [history]
                if history.leading().any(|timeline| {
                    has_id(timeline) && (has_name(timeline) || timeline.is_v1())
                }) =>
            {
                Ownership::Own(history.name().to_owned())
            }
            _ => Ownership::Unclear {
                histories: candidates.into_iter().map(summarize).collect(),
                wait: Duration::from_millis(wait_ms),
            },
        }
    }

    /// Whether `history`, from a later listing, has grown since this one.
    fn is_behind(&self, history: &History) -> bool {
        history.timelines.iter().any(|now| {
            let mut known = self.histories.iter().flat_map(|history| &history.timelines);
            known
                .find(|then| then.name == now.name)
                .is_none_or(|then| now.progress().exceeds(then.progress()))
        })
    }
}
