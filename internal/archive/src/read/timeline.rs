//! A timeline: the objects that one server process wrote.
use std::collections::BTreeSet;
use std::sync::Arc;

use super::prefetch::Prefetch;
use crate::error::{ArchiveError, Result};
use crate::format::manifest::{BaseState, Manifest, Parent, Progress};
use crate::format::name::{Kind, Name, hex_suffix};
use crate::format::position::{Position, UNKNOWN, fingerprint};
use crate::repository::{Object, Repository};
use crate::store::directory::TEMPORARY_PREFIX;

#[derive(Clone, Debug)]
pub(crate) struct Timeline {
    pub(crate) name: String,
    /// Sorted by kind, then by index. Never empty.
    pub(crate) objects: Vec<Object>,
    /// The paths of unfinished files.
    pub(crate) temporary: Vec<String>,
    /// `None` for version 1, or if every heartbeat is lost.
    pub(crate) manifest: Option<Manifest>,
    /// The newest position that any object mentions. Its index is 0 if there is only a manifest.
    pub(crate) tip: Position,
    /// The sequence number of the last base that a verdict covers, whether its own or a later timeline's.
    pub(crate) outvoted_base: Option<u64>,
}

/// Lists all timelines, sorted by name.
pub(crate) fn load_all(repository: &Repository) -> Result<Vec<Arc<Timeline>>> {
    let directories = repository
        .store
        .directories()
        .map_err(ArchiveError::io("list", &repository.location("")))?;

    let mut jobs = Prefetch::new(repository.concurrency);
    for directory in directories {
        let repository = repository.clone();
        jobs.push(0, move || load(&repository, directory.into()));
    }
    let mut timelines = jobs.collect::<Result<Vec<_>>>()?.concat();
    timelines.sort_by(|a, b| a.name.cmp(&b.name));
    let covered: BTreeSet<_> = timelines
        .iter()
        .filter(|timeline| timeline.outvoted_base.is_some())
        .flat_map(|timeline| predecessors(&timelines, &timeline.name).skip(1))
        .map(|timeline| timeline.name.clone())
        .collect();
    for timeline in timelines.iter_mut().filter(|it| covered.contains(&it.name)) {
        Arc::make_mut(timeline).outvoted_base = Some(u64::MAX);
    }
    Ok(timelines)
}

/// The named timeline and the earlier ones of the same data directory, newest first.
pub(crate) fn predecessors<'a>(
    timelines: &'a [Arc<Timeline>],
    name: &str,
) -> impl Iterator<Item = &'a Arc<Timeline>> + use<'a> {
    let find = move |name: &str| {
        timelines
            .binary_search_by_key(&name, |timeline| &timeline.name)
            .ok()
            .map(|at| &timelines[at])
    };
    std::iter::successors(find(name), move |timeline| find(timeline.predecessor()?))
        .take(timelines.len())
}

/// Lists the timelines in one directory.
pub(crate) fn load(repository: &Repository, directory: Arc<str>) -> Result<Vec<Arc<Timeline>>> {
    let files = match repository.list(&directory, "") {
        // An unreadable foreign directory, such as lost+found.
        Err(_) if hex_suffix(&directory).is_none() => return Ok(Vec::new()),
        files => files?,
    };
    let (mut v1, mut v2, mut temporary) = (Vec::new(), Vec::new(), Vec::new());
    for (file, bytes) in files {
        if let Some(name) = Name::parse(&file) {
            let objects = if name.is_v1 { &mut v1 } else { &mut v2 };
            objects.push(Object {
                directory: Arc::clone(&directory),
                name,
                bytes,
            });
        } else if file
            .strip_prefix(TEMPORARY_PREFIX)
            .and_then(Name::parse)
            .is_some()
        {
            temporary.push(format!("{directory}/{file}"));
        }
    }
    // After a downgrade, an older release writes its own objects into the current directory.
    let v1_name = format!("{directory}{}", if v2.is_empty() { "" } else { ".v1" });
    let mut timelines = Vec::new();
    for (name, mut objects) in [(directory.to_string(), v2), (v1_name, v1)] {
        objects.sort_unstable_by_key(|Object { name, .. }| {
            (name.kind, name.end.index, name.first, name.time_ms)
        });
        let ends = objects.iter().map(|object| object.name.end);
        if let Some(tip) = ends.max_by_key(|end| (end.index, end.revision)) {
            let mut timeline = Timeline {
                name,
                objects,
                temporary: std::mem::take(&mut temporary),
                manifest: None,
                tip,
                outvoted_base: None,
            };
            timeline.manifest = timeline.read_manifest(repository)?;
            timeline.outvoted_base = timeline.manifest.as_ref().and_then(|it| it.outvoted_base);
            timelines.push(Arc::new(timeline));
        }
    }
    Ok(timelines)
}

impl Timeline {
    fn read_manifest(&self, repository: &Repository) -> Result<Option<Manifest>> {
        for heartbeat in self.of_kind(Kind::Heartbeat).iter().rev() {
            match repository.read_json(heartbeat) {
                Err(error) if error.is_data_loss() => {}
                result => return result.map(Some),
            }
        }
        Ok(None)
    }

    /// Fails only if the newest base is encrypted and the keys cannot decrypt it.
    pub(crate) fn check_keys(&self, repository: &Repository) -> Result<()> {
        if let Some(state) = self.of_kind(Kind::State).last()
            && state.name.is_encrypted
            && let Err(error @ ArchiveError::Key { .. }) = repository.read_json::<BaseState>(state)
        {
            return Err(error);
        }
        Ok(())
    }

    pub(crate) fn of_kind(&self, kind: Kind) -> &[Object] {
        let start = self
            .objects
            .partition_point(|object| object.name.kind < kind);
        &self.objects[start
            ..self
                .objects
                .partition_point(|object| object.name.kind <= kind)]
    }

    /// Whether `base` may have data that a quorum has outvoted.
    pub(crate) fn is_outvoted(&self, base: &Object) -> bool {
        Some(base.name.first) <= self.outvoted_base
    }

    pub(crate) fn has_outvoted_base(&self) -> bool {
        let mut bases = self.of_kind(Kind::Base).iter();
        bases.any(|base| self.is_outvoted(base))
    }

    /// The bases that no verdict covers.
    pub(crate) fn sound_bases(&self) -> impl Iterator<Item = &Object> {
        let bases = self.of_kind(Kind::Base).iter();
        bases.filter(|base| !self.is_outvoted(base))
    }

    /// The first index from which no verdict covers the writer's state.
    pub(crate) fn sound_from(&self) -> u64 {
        match self.outvoted_base {
            None => 0,
            Some(_) => self
                .sound_bases()
                .next()
                .map_or(u64::MAX, |base| base.name.end.index),
        }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Name> {
        self.objects.iter().map(|object| &object.name)
    }

    pub(crate) fn is_v1(&self) -> bool {
        self.objects[0].name.is_v1
    }

    /// Whether the wall clock stepped between two of the objects.
    pub(crate) fn has_clock_step(&self) -> bool {
        let steps = self.objects[0].name.clock_steps;
        self.names().any(|name| name.clock_steps != steps)
    }

    pub(crate) fn parent(&self) -> Option<&Parent> {
        self.manifest.as_ref()?.parent.as_ref()
    }

    /// The previous timeline of the same data directory.
    pub(crate) fn predecessor(&self) -> Option<&str> {
        self.parent()
            .filter(|parent| !parent.restored)
            .map(|parent| &*parent.timeline)
    }

    pub(crate) fn member_id(&self) -> Option<u64> {
        match &self.manifest {
            Some(manifest) => Some(manifest.writer.member_id),
            None => hex_suffix(&self.name).filter(|_| self.is_v1()),
        }
    }

    pub(crate) fn cluster_id(&self) -> Option<u64> {
        Some(self.manifest.as_ref()?.writer.cluster_id)
    }

    pub(crate) fn lineage(&self) -> String {
        match (&self.manifest, self.member_id()) {
            (Some(manifest), _) => manifest.lineage.clone(),
            (None, Some(member_id)) => format!("v1-{member_id:016x}"),
            (None, None) => self.name.clone(),
        }
    }

    pub(crate) fn progress(&self) -> Progress {
        let heartbeat = match self.of_kind(Kind::Heartbeat).last() {
            Some(heartbeat) => heartbeat.name.first,
            None if self.is_v1() => self.last_time_ms(),
            None => 0,
        };
        Progress {
            index: self.tip.index,
            heartbeat,
        }
    }

    pub(crate) fn last_time_ms(&self) -> u64 {
        self.names().map(|name| name.time_ms).max().unwrap_or(0)
    }

    /// The revision and time at which the writer started, if known.
    pub(crate) fn start(&self) -> Option<(i64, u64)> {
        match &self.manifest {
            Some(manifest) => Some((manifest.started_revision, manifest.started_ms)),
            None => {
                let base = self.of_kind(Kind::Base).first().filter(|_| self.is_v1())?;
                Some((base.name.end.revision, base.name.time_ms))
            }
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.objects.iter().map(|object| object.bytes).sum()
    }

    /// Whether the object names alone prove that this timeline's log includes `position`.
    pub(crate) fn mentions(&self, position: Position) -> bool {
        position.fingerprint != UNKNOWN
            && self
                .names()
                .any(|name| [name.end.fingerprint, name.previous].contains(&position.fingerprint))
    }

    /// The first segment that ends at or after `index`, if it contains that entry.
    pub(crate) fn segment_with(&self, index: u64) -> Option<&Object> {
        let segments = self.of_kind(Kind::Log);
        let at = segments.partition_point(|segment| segment.name.end.index < index);
        segments
            .get(at)
            .filter(|segment| segment.name.contains(index))
    }

    /// Downloads the entry at `index` and returns its fingerprint, which is unknown if the entry is lost.
    pub(crate) fn fingerprint_at(&self, repository: &Repository, mut index: u64) -> Result<u64> {
        let mut entries = Vec::new();
        // Version 1 names have no fingerprints, so the last request may be several segments back.
        while let Some(segment) = self.segment_with(index) {
            let batches = match repository.read_segment(segment) {
                Err(error) if error.is_data_loss() => break,
                batches => batches?,
            };
            entries.splice(
                ..0,
                batches
                    .into_iter()
                    .flat_map(|batch| batch.entries)
                    .filter(|entry| entry.index <= index),
            );
            match fingerprint(segment.name.previous, &entries) {
                UNKNOWN => index = segment.name.first - 1,
                known => return Ok(known),
            }
        }
        Ok(UNKNOWN)
    }
}
