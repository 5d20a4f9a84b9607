//! A restore in progress: a base snapshot, then the entries up to the target.
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use varve_proto::raftpb::Entry;
use varve_vfs::{DynFs, OpenOptions};

use super::history::{BaseObjects, History, contiguous};
use super::prefetch::Prefetch;
use super::summary::{HistorySummary, summarize};
use super::target::Target;
use super::timeline::Timeline;
use super::{base, time};
use crate::clock::format_time;
use crate::error::{ArchiveError, Result};
use crate::format::manifest::{BaseState, Checkpoint, Origin, Parent};
use crate::format::name::Name;
use crate::format::position::{Position, UNKNOWN, fingerprint};
use crate::format::segment::Batch;
use crate::repository::{Object, Repository};

/// Entries that were applied together.
#[derive(Clone, Debug)]
pub struct Frame {
    /// The apply time in Unix milliseconds.
    pub time_ms: u64,
    /// The entries in log order.
    pub entries: Vec<Entry>,
}

/// A downloaded base snapshot.
#[derive(Debug)]
#[non_exhaustive]
pub struct Base {
    /// The last entry that it includes.
    pub position: Position,
    /// The state outside the database; `None` in a version 1 archive.
    pub extra: Option<String>,
    /// Hashes of the live store at the base and later.
    pub checkpoints: Vec<Checkpoint>,
}

/// A base snapshot and the entries that lead from it to a target.
///
/// Copy the base, apply frames until the target revision or the last frame, and then call [`Chain::finish`].
/// An unreadable object is replaced by another member's copy or an older base if possible.
#[derive(Debug)]
pub struct Chain {
    repository: Repository,
    /// The timelines of all histories.
    timelines: Vec<Arc<Timeline>>,
    history: History,
    target: Target,
    /// The last entry to replay.
    last_index: u64,
    doubt: Option<&'static str>,
    /// The usable bases, best first. Never empty.
    bases: Vec<BaseObjects>,
    segments: Vec<Object>,
    cursor: Mutex<Cursor>,
}

#[derive(Debug, Default)]
struct Cursor {
    base: usize,
    position: Position,
    batches: VecDeque<Batch>,
    downloads: Option<Prefetch<(Object, Result<Vec<Batch>>)>>,
    downloaded_bytes: u64,
    /// Failed reads, with the last index of each object.
    failures: Vec<(u64, ArchiveError)>,
}

impl Chain {
    pub(super) fn plan(
        repository: &Repository,
        timelines: &[Arc<Timeline>],
        history: &History,
        target: Target,
    ) -> Result<Self> {
        let (last_index, doubt) = match target {
            Target::Time(time_ms) => {
                let resolution = time::resolve(repository, history, time_ms)?;
                (resolution.index, resolution.doubt)
            }
            Target::Index(index) => (index, None),
            Target::Revision(_) | Target::Latest => (history.tip().index, None),
        };
        let (mut bases, segments) = (history.bases(), history.segments());
        let earliest = bases.first().map(|base| base.database.name);
        bases.retain(|base| base.database.name.end.index <= last_index);
        bases.reverse();
        if let Target::Revision(revision) = target {
            order_for_revision(&mut bases, &segments, revision);
        }
        let Some(base) = bases.first() else {
            return Err(ArchiveError::TooEarly {
                path: repository.location(history.name()),
                earliest: describe_earliest(history, earliest),
            });
        };
        history.check_agreement(|position| {
            (base.database.name.end.index..=last_index).contains(&position.index)
                && !matches!(target, Target::Revision(revision) if position.revision > revision)
        })?;
        let cursor = Mutex::new(Cursor {
            position: base.database.name.end,
            ..Cursor::default()
        });
        Ok(Self {
            repository: repository.clone(),
            timelines: timelines.to_vec(),
            history: history.clone(),
            target,
            last_index,
            doubt,
            bases,
            segments,
            cursor,
        })
    }

    /// The target.
    pub fn target(&self) -> Target {
        self.target
    }

    /// Starts from the oldest base instead of the best one, so that the replay covers all retained entries.
    pub fn use_oldest_base(&mut self) {
        self.bases.sort_by_key(|base| base.database.name.end.index);
        *self.cursor.get_mut() = Cursor {
            position: self.bases[0].database.name.end,
            ..Cursor::default()
        };
    }

    /// Describes the history that is being restored.
    pub fn history(&self) -> HistorySummary {
        summarize(&self.history)
    }

    /// What the operator has overridden by selecting the data, if anything.
    pub fn doubt(&self) -> Option<String> {
        let name = self.history.accepted.first()?;
        let objection = if self.history.is_rejected(name) {
            "an operator rejected the data of"
        } else {
            "a quorum had different data than"
        };
        let name = varve_syntax::escape(name);
        Some(format!("{objection} the member that wrote timeline {name}"))
    }

    /// The location of the history's newest timeline.
    pub fn timeline(&self) -> PathBuf {
        self.repository.location(self.history.name())
    }

    fn base(&self) -> &Object {
        &self.bases[self.cursor.lock().base].database
    }

    /// The revision and Unix time of the base snapshot.
    pub fn base_moment(&self) -> (i64, u64) {
        let base = self.base().name;
        (base.end.revision, self.history.base_time_ms(base))
    }

    /// The size of the base snapshot.
    pub fn base_bytes(&self) -> u64 {
        self.base().bytes
    }

    /// The expected size of all downloads.
    pub fn total_bytes(&self) -> u64 {
        self.base_bytes()
            + self
                .needed(self.base().name.end.index)
                .map(|segment| segment.bytes)
                .sum::<u64>()
    }

    /// The size of the segments read so far.
    pub fn replayed_bytes(&self) -> u64 {
        self.cursor.lock().downloaded_bytes
    }

    /// Downloads the database to a new file and syncs it. `copied` receives the size of each block.
    pub fn fetch_base(&self, fs: &DynFs, to: &Path, copied: &mut dyn FnMut(u64)) -> Result<Base> {
        let file = fs
            .open(to, OpenOptions::create_new().with_mode(0o600))
            .map_err(ArchiveError::io("create", to))?;
        let mut failures = Vec::new();
        for (at, BaseObjects { database, state }) in self.bases.iter().enumerate() {
            let mut fetch = || {
                let state: Option<BaseState> = state
                    .as_ref()
                    .map(|state| self.repository.read_json(state))
                    .transpose()?;
                base::download(&self.repository, database, (&*file, to), copied).map(|()| state)
            };
            let position = database.name.end;
            match fetch() {
                Ok(state) => {
                    *self.cursor.lock() = Cursor {
                        base: at,
                        position,
                        failures,
                        ..Cursor::default()
                    };
                    let recent = self.history.checkpoints();
                    let mut checkpoints: Vec<_> = recent
                        .chain(state.as_ref().and_then(|state| state.checkpoint))
                        .collect();
                    checkpoints.retain(|checkpoint| checkpoint.revision >= position.revision);
                    checkpoints.sort_unstable();
                    checkpoints.dedup();
                    return Ok(Base {
                        position,
                        extra: state.map(|state| state.extra),
                        checkpoints,
                    });
                }
                Err(error @ ArchiveError::Io { op: "write", .. }) => return Err(error),
                Err(error) => failures.push((position.index, error)),
            }
            // During an outage, trying every base would only multiply the retry timeout.
            if failures
                .iter()
                .filter(|(_, error)| is_request_failure(error))
                .count()
                == 3
            {
                break;
            }
        }
        Err(failures.swap_remove(0).1)
    }

    /// Like [`fetch_base`](Self::fetch_base), but reads only [`Base::extra`].
    pub fn fetch_extra(&mut self) -> Result<Option<String>> {
        let mut failure = None;
        for (at, BaseObjects { database, state }) in self.bases.iter().enumerate() {
            let read = |state| self.repository.read_json::<BaseState>(state);
            match state.as_ref().map(read).transpose() {
                Ok(state) => {
                    *self.cursor.get_mut() = Cursor {
                        base: at,
                        position: database.name.end,
                        ..Cursor::default()
                    };
                    return Ok(state.map(|state| state.extra));
                }
                Err(error) if is_request_failure(&error) => return Err(error),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Err(failure.expect("a chain has a base"))
    }

    /// Returns the next entries, or `None` at the target, a gap or the end of the archive.
    pub fn next_frame(&mut self) -> std::result::Result<Option<Frame>, ArchiveError> {
        loop {
            let cursor = self.cursor.get_mut();
            let applied = cursor.position.index;
            if applied >= self.last_index {
                return Ok(None);
            }
            let Some(mut batch) = cursor.batches.pop_front() else {
                if self.load_segment()? {
                    continue;
                }
                return Ok(None);
            };
            let revision = if batch.last_index() <= self.last_index {
                batch.revision
            } else {
                0
            };
            batch
                .entries
                .retain(|entry| (applied + 1..=self.last_index).contains(&entry.index));
            if !batch.entries.is_empty() {
                cursor.position = cursor.position.after(&batch.entries, revision);
                return Ok(Some(Frame {
                    time_ms: batch.applied_ms,
                    entries: batch.entries,
                }));
            }
        }
    }

    fn needed(&self, after: u64) -> impl Iterator<Item = &Object> {
        let mut is_done = after >= self.last_index;
        contiguous(&self.segments, after).take_while(move |segment| {
            let name = segment.name;
            // A version 1 name may overstate the revision of entries recovered from the WAL.
            let has_revision = matches!(self.target, Target::Revision(revision) if !name.is_v1 && name.end.revision >= revision);
            let has_revision = has_revision && self.history.trusts_revisions(segment);
            !std::mem::replace(&mut is_done, has_revision || name.end.index >= self.last_index)
        })
    }

    /// Loads the segment with the next entry. Returns false if there is none.
    fn load_segment(&mut self) -> Result<bool> {
        let mut cursor = self.cursor.lock();
        let position = cursor.position;
        loop {
            let downloads = cursor.downloads.get_or_insert_with(|| {
                let mut downloads = Prefetch::new(self.repository.concurrency);
                for segment in self.needed(position.index).cloned() {
                    let repository = self.repository.clone();
                    downloads.push(segment.bytes, move || {
                        let batches = repository.read_segment(&segment);
                        Ok((segment, batches))
                    });
                }
                downloads
            });
            let Some((segment, batches)) = downloads.next().transpose()? else {
                // If a retry could get past this point, report that instead of data loss.
                cursor
                    .failures
                    .sort_by_key(|(index, error)| (*index > position.index, !error.is_data_loss()));
                return cursor
                    .failures
                    .pop_if(|(index, _)| *index > position.index)
                    .map_or(Ok(false), |(_, error)| Err(error));
            };
            let error = match batches {
                Ok(mut batches) if continues(position, &segment, &batches) => {
                    if !self.history.trusts_revisions(&segment) {
                        for batch in &mut batches {
                            batch.revision = 0;
                        }
                    }
                    cursor.downloaded_bytes += segment.bytes;
                    cursor.batches = batches.into();
                    return Ok(true);
                }
                Ok(_) => {
                    self.repository
                        .corrupt(&segment, 0, "the segment belongs to another history")
                }
                Err(error) => error,
            };
            cursor.failures.push((segment.name.end.index, error));
            cursor.downloads = None;
            self.segments.retain(|other| *other != segment);
        }
    }

    /// The position after the last frame, with the revision that the live member had there, if it was recorded.
    pub fn position(&self) -> Position {
        self.cursor.lock().position
    }

    /// Whether this history's log includes `position`. `None` if the archive lacks the evidence.
    pub fn includes(&self, position: Position) -> Result<Option<bool>> {
        let timelines = &self.history.timelines;
        if timelines.iter().any(|timeline| timeline.mentions(position)) {
            return Ok(Some(true));
        }
        for timeline in timelines.iter().filter(|_| position.has_fingerprint()) {
            match timeline.fingerprint_at(&self.repository, position.index)? {
                UNKNOWN => {}
                found => return Ok(Some(found == position.fingerprint)),
            }
        }
        Ok(None)
    }

    /// Describes the unreadable objects for which the restore used a substitute.
    pub fn skipped(&self) -> Vec<String> {
        self.cursor
            .lock()
            .failures
            .iter()
            .map(|(_, error)| error.to_string())
            .collect()
    }

    /// The latest Unix time at which the position is known to have been current, or 0 if there is none.
    pub fn idle_until_ms(&self) -> u64 {
        let index = self.position().index;
        match self.target {
            Target::Time(time_ms) if index == self.last_index && self.doubt.is_none() => time_ms,
            _ if index == self.history.tip().index => self.history.tip_time_ms(),
            _ => 0,
        }
    }

    /// After the last frame, checks that the target was reached exactly. A revision target was not: the caller would
    /// have stopped at it.
    pub fn finish(&self) -> Result<()> {
        let target = self.target;
        let (index, tip) = (self.position().index, self.history.tip().index);
        let is_reached = match (target, self.doubt) {
            (Target::Time(time_ms), Some(reason))
                if index == self.last_index
                    && (index < tip || time_ms <= self.history.tip_time_ms()) =>
            {
                return Err(ArchiveError::UncertainTime { time_ms, reason });
            }
            (Target::Time(time_ms), _) => time_ms <= self.idle_until_ms(),
            (Target::Index(target), _) => index == target,
            (Target::Latest, _) => index == tip,
            (Target::Revision(_), _) => false,
        };
        if is_reached {
            Ok(())
        } else {
            Err(ArchiveError::Missing {
                path: self.timeline(),
                index: index + 1,
            })
        }
    }

    /// Fails if the archive shows that a member with these IDs has run before.
    ///
    /// Two restores of a cluster to one point derive the same IDs and reuse the same terms. Raft cannot tell their
    /// logs apart, so a member left over from the first would join the second with different data.
    pub fn check_identity_is_new(&self, cluster_id: u64, member_id: u64) -> Result<()> {
        let earlier = self.timelines.iter().find(|timeline| {
            timeline.cluster_id() == Some(cluster_id) && timeline.member_id() == Some(member_id)
        });
        earlier.map_or(Ok(()), |timeline| {
            Err(ArchiveError::IdentityInUse {
                timeline: timeline.name.clone(),
            })
        })
    }

    /// The origin of a data directory restored to `position`.
    pub fn origin(&self, position: Position) -> Origin {
        // Each member that joins begins its own lineage. Only the one that other histories share lets a later restore
        // from one of them supersede this one.
        let others = self
            .timelines
            .iter()
            .filter(|it| it.tip.index > 0 && !self.history.has(&it.name));
        let shared = others
            .map(|it| it.lineage())
            .find(|it| self.history.has_lineage(it));
        Origin {
            lineage: shared.unwrap_or_else(|| self.history.timelines[0].lineage()),
            parent: Parent {
                timeline: self.history.name().to_owned(),
                index: position.index,
                revision: position.revision,
                restored: true,
            },
            replaces_all: false,
        }
    }
}

/// `earliest` is the oldest base that a restore may use.
fn describe_earliest(history: &History, earliest: Option<Name>) -> String {
    let mut timelines = summarize(history).timelines;
    timelines.retain(|timeline| !history.is_rejected(&timeline.name));
    let outvoted = timelines.into_iter().rev().find_map(|it| it.outvoted);
    let outvoted = outvoted.filter(|_| history.accepted.is_empty());
    let text = match earliest {
        Some(base) => format!(
            "the earliest recovery point is revision {} at {}",
            base.end.revision,
            format_time(history.base_time_ms(base))
        ),
        None if outvoted.is_some() => "this history has no usable base snapshot".to_owned(),
        None if history.accepted.is_empty() => {
            "this history has no complete base snapshot".to_owned()
        }
        None => "that timeline has no outvoted base snapshot".to_owned(),
    };
    match outvoted {
        Some(name) => format!(
            "{text}. It has base snapshots of a member whose data differed from a quorum's; to accept that data, pass \
             --timeline {}",
            varve_syntax::escape(&name)
        ),
        None => text,
    }
}

fn is_request_failure(error: &ArchiveError) -> bool {
    matches!(error, ArchiveError::Io { .. }) && !error.is_data_loss()
}

/// Orders `bases`, given newest first. A base at the target revision may include later lease and user changes, so it
/// is preferred only if a gap separates it from the earlier bases.
fn order_for_revision(bases: &mut Vec<BaseObjects>, segments: &[Object], revision: i64) {
    let end = |base: &BaseObjects| base.database.name.end;
    bases.retain(|base| end(base).revision <= revision);
    let exact = bases.partition_point(|base| end(base).revision == revision);
    bases[..exact].reverse();
    if let Some(earlier) = bases.get(exact)
        && contiguous(segments, end(earlier).index).any(|Object { name, .. }| {
            name.end.index >= end(&bases[0]).index || name.end.revision >= revision
        })
    {
        bases.rotate_left(exact);
    }
}

/// Whether the segment's own record of the entry at `position` matches.
fn continues(position: Position, segment: &Object, batches: &[Batch]) -> bool {
    let found = batches
        .iter()
        .fold(segment.name.previous, |previous, batch| {
            let overlap = batch
                .entries
                .partition_point(|entry| entry.index <= position.index);
            fingerprint(previous, &batch.entries[..overlap])
        });
    found == position.fingerprint || found == UNKNOWN || position.fingerprint == UNKNOWN
}
