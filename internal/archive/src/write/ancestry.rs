//! Works out where a new timeline comes from, and which timelines it replaces.
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use varve_vfs::durable;
use varve_wal::outline::Outline;

use super::context::Context;
use super::recorder::Confirmed;
use crate::error::{ArchiveError, Result};
use crate::format::manifest::{self, Manifest, ORIGIN_FILE, Origin, Parent, Progress};
use crate::format::name::Kind;
use crate::read::history::{History, group};
use crate::read::timeline::{Timeline, load_all, predecessors};

/// The file in the member's directory that names its latest timeline.
pub(super) const TIMELINE_FILE: &str = "archive";

/// What a listing of the archive showed about a timeline that is about to be created.
#[derive(Debug)]
pub(super) struct Discovery {
    pub(super) manifest: Manifest,
    /// The last index that earlier timelines seem to have archived.
    ///
    /// It is only a hint for filling the gap from the WAL. Readers join timelines by their fingerprints.
    pub(super) archived: Option<u64>,
    /// The name and last index of each timeline with this cluster's ID that was ahead of this member.
    ahead: Vec<(String, u64)>,
    listed_ms: u64,
}

impl Discovery {
    pub(super) fn new(context: &Context, started: Confirmed) -> Result<Self> {
        let timelines = load_all(&context.repository)?;
        let listed_ms = context.monotonic_ms();
        context
            .key_check
            .lock()
            .check(&context.repository, &context.timeline, &timelines)?;
        context.inherit_verdict()?;
        let (mut manifest, archived) = discover(context, started, &timelines)?;
        if follows_override(context, &manifest, &timelines)
            || follows_bump(context, &manifest, &timelines)
        {
            let histories = group(&context.repository, &timelines)?;
            let replaced = leading_of_cluster(&histories, manifest.writer.cluster_id);
            manifest.supersedes.extend(replaced);
        }
        let ahead = timelines.iter().filter(|timeline| {
            timeline.cluster_id() == Some(manifest.writer.cluster_id)
                && timeline.tip.index > started.position.index
        });
        Ok(Self {
            ahead: ahead
                .map(|timeline| (timeline.name.clone(), timeline.tip.index))
                .collect(),
            manifest,
            archived,
            listed_ms,
        })
    }

    /// Decides which of the timelines that were ahead are on another branch. Returns false if `latest` is too old.
    ///
    /// A commit index never decreases, so a timeline that was beyond a later confirmation is not this cluster's.
    /// Fingerprints cannot show that if the cluster has only held elections since it was rolled back.
    pub(super) fn exclude_branches(&mut self, latest: Option<Confirmed>) -> bool {
        if let Some(latest) = latest.filter(|latest| latest.time.monotonic_ms > self.listed_ms) {
            let branches = self
                .ahead
                .drain(..)
                .filter(|(_, index)| *index > latest.position.index);
            self.manifest
                .excludes
                .extend(branches.map(|(name, _)| name));
        }
        self.ahead.is_empty()
    }
}

/// Whether this data directory has never been archived.
pub(super) fn is_first_timeline(context: &Context) -> bool {
    matches!(read_local(context, TIMELINE_FILE), Ok(None))
}

fn discover(
    context: &Context,
    started: Confirmed,
    timelines: &[Arc<Timeline>],
) -> Result<(Manifest, Option<u64>)> {
    let initial = context.recorder.initial;
    let mut manifest = Manifest {
        lineage: format!("{:016x}", context.local.nonce),
        writer: context.local.writer.clone(),
        policy: context.policy,
        parent: None,
        started_ms: started.time.wall_ms,
        started_index: started.position.index,
        started_revision: initial.revision,
        supersedes: BTreeMap::new(),
        includes: BTreeMap::new(),
        excludes: BTreeSet::new(),
        checkpoint: None,
        key_id: context
            .repository
            .keys
            .as_ref()
            .map(|keys| keys.id().to_owned()),
        outvoted_base: None,
        rejected: BTreeSet::new(),
    };
    let previous = read_local(context, TIMELINE_FILE)?
        .map(|name| String::from_utf8_lossy(&name).trim().to_owned());
    let ancestors: Vec<_> = previous
        .iter()
        .flat_map(|name| predecessors(timelines, name))
        .collect();
    let observe = |timeline: &Arc<Timeline>| (timeline.name.clone(), timeline.progress());

    if let Some(parent) = ancestors.iter().find(|timeline| timeline.tip.index > 0) {
        manifest.lineage = parent.lineage();
        manifest.parent = Some(Parent {
            timeline: parent.name.clone(),
            index: initial.index,
            revision: initial.revision,
            restored: false,
        });
        // The parent has other descendants if this directory was rolled back. Version 1 recorded no ancestry.
        let replaced = timelines.iter().filter(|other| {
            predecessors(timelines, other.name.trim_end_matches(".v1"))
                .any(|ancestor| ancestor.name == parent.name)
                || (parent.is_v1() && other.is_v1() && other.lineage() == manifest.lineage)
        });
        manifest.supersedes = replaced.map(observe).collect();
        let last_segment = ancestors
            .iter()
            .find_map(|timeline| timeline.of_kind(Kind::Log).last());
        return Ok((
            manifest,
            Some(last_segment.map_or(parent.tip.index, |segment| segment.name.end.index)),
        ));
    }

    // A stale copy whose timelines have expired must not replace anything.
    let is_first = previous.is_none()
        || ancestors
            .last()
            .and_then(|oldest| oldest.parent())
            .is_some_and(|parent| parent.restored);
    if is_first && let Some(bytes) = read_local(context, ORIGIN_FILE)? {
        let origin: Origin = manifest::decode(&context.local.member_dir.join(ORIGIN_FILE), &bytes)?;
        let histories = group(&context.repository, timelines)?;
        let is_replaced = |timeline: &Arc<Timeline>| {
            origin.replaces_all && timeline.cluster_id() != Some(manifest.writer.cluster_id)
        };
        let related = histories.iter().filter(|history| {
            history.has_lineage(&origin.lineage) || history.leading().any(is_replaced)
        });
        manifest.supersedes = related.flat_map(History::leading).map(observe).collect();
        manifest.lineage = origin.lineage;
        manifest.parent = Some(origin.parent);
    } else if previous.is_none()
        && Outline::beginning(&context.local.fs, &context.local.wal_dir)
            .is_ok_and(|wal| wal.restored_at().is_some())
    {
        // A snapshot does not say which history it is from. Without a bump, the restore has that cluster's ID. With one,
        // only the token connects them.
        let histories = group(&context.repository, timelines)?;
        let has_token = |it: &Manifest| it.writer.token_hash == manifest.writer.token_hash;
        let earlier = histories.iter().filter(|history| {
            history.tip().revision < initial.revision && history.manifests().any(has_token)
        });
        let replaced = earlier.flat_map(History::leading).map(observe);
        manifest.supersedes = replaced
            .chain(leading_of_cluster(&histories, manifest.writer.cluster_id))
            .collect();
    }
    let peers = timelines
        .iter()
        .filter(|timeline| timeline.cluster_id() == Some(manifest.writer.cluster_id));
    let archived = peers
        .map(|timeline| timeline.tip.index)
        .filter(|index| (1..=started.position.index).contains(index))
        .max();
    Ok((manifest, archived))
}

/// Whether this is the first timeline after an override. It replaces the cluster's histories, which the member may be behind.
///
/// Later timelines do not repeat that, because a branch that has continued since has writes that no operator has rejected.
fn follows_override(context: &Context, manifest: &Manifest, timelines: &[Arc<Timeline>]) -> bool {
    let parent = manifest.parent.as_ref().filter(|parent| !parent.restored);
    let parent = parent.and_then(|parent| predecessors(timelines, &parent.timeline).next());
    let reported = parent.and_then(|parent| parent.manifest.as_ref());
    let is_reported = |id: &u64| reported.is_some_and(|it| it.rejected.contains(id));
    !context.source.rejected_members().iter().all(is_reported)
}

/// Like [`follows_override`], for a bump. A forced member keeps its cluster ID, but no entry links it to the old history.
fn follows_bump(context: &Context, manifest: &Manifest, timelines: &[Arc<Timeline>]) -> bool {
    let Some(bumped) = context.source.bumped_revision() else {
        return false;
    };
    !timelines.iter().any(|timeline| {
        timeline.cluster_id() == Some(manifest.writer.cluster_id) && timeline.tip.revision >= bumped
    })
}

/// The timelines with this cluster ID that reach the tip of a history, and their progress.
fn leading_of_cluster(
    histories: &[History],
    cluster_id: u64,
) -> impl Iterator<Item = (String, Progress)> {
    let leading = histories.iter().flat_map(History::leading);
    leading
        .filter(move |timeline| timeline.cluster_id() == Some(cluster_id))
        .map(|timeline| (timeline.name.clone(), timeline.progress()))
}

/// Makes the new timeline the parent of this directory's next one.
pub(super) fn remember(context: &Context) -> Result<()> {
    let path = context.local.member_dir.join(TIMELINE_FILE);
    durable::write_file(
        &*context.local.fs,
        &path,
        context.timeline.as_bytes(),
        0o600,
    )
    .map_err(ArchiveError::io("write", &path))
}

fn read_local(context: &Context, name: &str) -> Result<Option<Vec<u8>>> {
    let path = context.local.member_dir.join(name);
    match context.local.fs.read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some).map_err(ArchiveError::io("read", &path)),
    }
}
