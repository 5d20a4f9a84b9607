//! Checks that no source was changed or deleted.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher as _};
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::Check;
use super::cluster::Cluster;
use crate::files;

/// The paths of files, with hashes of their contents.
#[derive(Debug)]
pub(super) struct Contents(BTreeSet<(PathBuf, u64)>);

impl Contents {
    fn of<'a>(dirs: impl IntoIterator<Item = &'a Path>) -> Self {
        let hash = |path: PathBuf| {
            let mut hasher = DefaultHasher::new();
            hasher.write(&files::read(&path));
            (path, hasher.finish())
        };
        Self(dirs.into_iter().flat_map(files::list).map(hash).collect())
    }

    pub(super) fn of_member(cluster: &Cluster, at: usize) -> Self {
        Self::of([&*cluster.members[at].disk.root])
    }

    /// The members' volumes, the archive, the snapshot and the copies.
    pub(super) fn of_all(cluster: &Cluster) -> Self {
        Self::of(
            cluster
                .members
                .iter()
                .map(|it| &*it.disk.root)
                .chain([&*cluster.scratch]),
        )
    }

    /// Only the files of the member `recovered` may have moved.
    pub(super) fn require_unchanged(
        &self,
        cluster: &Cluster,
        recovered: Option<usize>,
    ) -> Result<()> {
        let (now, root) = (
            Self::of_all(cluster),
            recovered.map(|at| &cluster.members[at].disk.root),
        );
        let is_own = |path: &Path| root.is_some_and(|root| path.starts_with(root));
        let changed: Vec<_> = self
            .0
            .symmetric_difference(&now.0)
            .filter(|it| !is_own(&it.0))
            .collect();
        Check::Sources.require(
            changed.is_empty(),
            format!("these files changed: {changed:?}"),
        )?;
        let own = |all: &Self| Self(all.0.iter().filter(|it| is_own(&it.0)).cloned().collect());
        own(self).require_kept(&own(&now))
    }

    /// Each file must be somewhere in `now`, with its name and its contents.
    pub(super) fn require_kept(&self, now: &Self) -> Result<()> {
        let kept: BTreeSet<_> = now
            .0
            .iter()
            .map(|(path, hash)| (path.file_name(), hash))
            .collect();
        let lost: Vec<_> = self
            .0
            .iter()
            .filter(|(path, hash)| !kept.contains(&(path.file_name(), hash)))
            .collect();
        Check::Sources.require(
            lost.is_empty(),
            format!("these files were changed or deleted: {lost:?}"),
        )
    }
}
