//! The sources of a restore. The operator has chosen the data, so only the build reads it, and checks it on the way.
use std::cell::RefCell;
use std::fmt;
use std::path::Path;

use sha2::{Digest as _, Sha256};
use varve_archive::Position;
use varve_backend::{Direction, KeyRange, Snapshot};
use varve_machine::StartError;
use varve_mvcc::schema;
use varve_mvcc::store::RowKey;
use varve_raftnode::Fatal;
use varve_vfs::DynFs;
use varve_wal::outline::{End, Outline};

use super::{Failure, Source};
use crate::evidence::Files;
use crate::layout::DataDir;
use crate::new_cluster::MemberPlace;
use crate::read_only::ReadOnlyFs;
use crate::recover::provenance::Recovery;
use crate::replay::RollForward;

type CopyTo = dyn FnMut(&Path) -> Result<(), Fatal>;

pub(in crate::recover) struct GivenSnapshot {
    pub(in crate::recover) copy: Box<CopyTo>,
    pub(in crate::recover) wal: Option<RollForward>,
}

impl fmt::Debug for GivenSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GivenSnapshot").finish_non_exhaustive()
    }
}

/// The last entry and the revision of a database, which need not be intact. Clones share both, so the fingerprint is a
/// hash of the newest row.
pub(in crate::recover) fn last_position(snapshot: &dyn Snapshot) -> Result<Position, StartError> {
    let mut rows = snapshot.scan(schema::KEY, &KeyRange::all(), Direction::Backward)?;
    let (key, value) = rows.next()?.unwrap_or_default();
    let meta = |name: &str| {
        let value = snapshot.get(schema::META, name.as_bytes());
        value.map(Option::unwrap_or_default)
    };
    let mut position = Position::from_words([
        number(&meta(schema::META_CONSISTENT_INDEX)?),
        number(&meta(schema::META_TERM)?),
        number(&Sha256::digest(&value)),
    ]);
    // A compaction can remove the newest row.
    let revisions = [key, meta(schema::META_SCHEDULED_COMPACT)?];
    let revisions = revisions.iter().flat_map(|it| RowKey::decode(it));
    position.revision = revisions.map(|it| it.revision.main).fold(1, i64::max);
    Ok(position)
}

/// A hash of the replicated rows that a restore keeps. It does not depend on the engine or the file's layout.
pub(in crate::recover) fn hash_contents(snapshot: &dyn Snapshot) -> Result<u64, StartError> {
    use schema::{ALARM, AUTH, AUTH_ROLES, AUTH_USERS, CLUSTER, KEY, LEASE};
    let mut hasher = Sha256::new();
    let mut add = |field: &[u8]| {
        hasher.update((field.len() as u64).to_be_bytes());
        hasher.update(field);
    };
    for bucket in [KEY, LEASE, AUTH, AUTH_USERS, AUTH_ROLES, ALARM, CLUSTER] {
        let mut rows = snapshot.scan(bucket, &KeyRange::all(), Direction::Forward)?;
        while let Some((key, value)) = rows.next()? {
            add(&key);
            add(&value);
        }
        // No key is empty, so this ends the bucket.
        add(&[]);
    }
    Ok(number(&hasher.finalize()))
}

fn number(bytes: &[u8]) -> u64 {
    bytes.first_chunk().map_or(0, |it| u64::from_be_bytes(*it))
}

impl Source {
    /// A snapshot, which `copy` checks and writes to the given path as a B+tree file, and the WAL that continues it.
    pub fn snapshot(
        name: String,
        copy: impl FnMut(&Path) -> Result<(), Fatal> + 'static,
        wal: Option<RollForward>,
    ) -> Self {
        let mut source = Self::new(name);
        if let Some(RollForward { log, database, .. }) = &wal {
            let outline = &log.outline;
            source.cluster_id = outline.has_metadata.then_some(outline.metadata.cluster_id);
            source.known_revision = database.as_ref().map_or(0, |it| it.revision);
        }
        let copy = Box::new(copy);
        source.snapshot = Some(RefCell::new(GivenSnapshot { copy, wal }));
        source
    }

    /// The member that a restore into `place` replaces. It may be running or corrupt, and only supplies a revision.
    pub(in crate::recover) fn replaced_by(fs: &DynFs, place: &MemberPlace) -> Self {
        let mut source = Self::default();
        let Some(root) = place.predecessor(fs) else {
            return source;
        };
        let fs = ReadOnlyFs::new(fs.clone()).shared();
        let mut files = Files::new(fs, DataDir::new(&root, None));
        files.options.lsm.mmap = false;
        let stored = || -> Result<i64, Failure> {
            let engine = files.database()?.inspect()?.ok_or("it is missing")?;
            Ok(last_position(&*engine.snapshot()?)?.revision)
        };
        source.known_revision = stored().unwrap_or_else(|error| {
            let (revision, is_bound) = logged_revision(&files);
            source.warnings.extend((!is_bound).then(|| format!(
                "failed to read the database in {}: {error}. If its revision was above the new one, restore again with a \
                 --bump-revision that exceeds it",
                root.display()
            )));
            revision
        });
        source
    }
}

/// The cluster's first revision plus one for each entry, and whether the files show both, so that no revision was higher.
fn logged_revision(Files { fs, dir, .. }: &Files) -> (i64, bool) {
    let recorded = Recovery::read(fs, dir).found();
    let first = recorded.map(|it| it.provenance.revision);
    let Ok((log, end)) = Outline::read(fs, &dir.wal) else {
        return (first.unwrap_or(0), false);
    };
    let first = first.or(log.starts_at_creation().then_some(1));
    let revision = first.unwrap_or(0).saturating_add_unsigned(log.last_index());
    let is_whole = log.has_metadata && matches!(end, End::Clean | End::Torn(_));
    (revision, first.is_some() && is_whole)
}
