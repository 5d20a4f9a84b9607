//! What a recovery or a restore was made from.
//!
//! A recovery resets the cluster ID, the log position and the membership. Until it has served, those say nothing about
//! what clients have seen, so the record keeps the earlier ones.
use serde::{Deserialize, Serialize};
use varve_raftnode::membership::{Cluster, Member};
use varve_vfs::DynFs;

use crate::layout::DataDir;
use crate::side_file::{Contents, SideFile};

/// The part that the recovered member reports, so that the others can tell what joining it loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// The recovered cluster, and its first revision.
    pub cluster_id: u64,
    pub revision: i64,
    /// A snapshot does not name its cluster.
    pub source_cluster_id: Option<u64>,
    /// The term and the index of the source's last entry.
    pub source_end: (u64, u64),
    /// The last revision that the source has served.
    #[serde(default)]
    pub source_revision: i64,
    /// Set by a restore that lists several members. It is equal for members that were restored from the same data, with
    /// the same members and token, whatever their revisions.
    #[serde(default)]
    pub restore_id: Option<u64>,
}

/// The contents of `member/recovered`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Recovery {
    #[serde(flatten)]
    pub(super) provenance: Provenance,
    /// The membership in the source.
    #[serde(default, with = "members")]
    pub(super) source_members: Option<Cluster>,
    /// The membership in the files that the recovery replaced.
    #[serde(default, with = "members")]
    pub(super) replaced_members: Option<Cluster>,
    /// The last revision that the source or the replaced files have served.
    #[serde(default)]
    pub(super) served_revision: i64,
    /// Whether the cluster ID is derived, so that other clusters can have it too.
    #[serde(default)]
    pub(super) is_restore: bool,
    /// The member IDs in the source, unless the token is new.
    #[serde(default)]
    pub(super) former_ids: Vec<u64>,
}

impl Provenance {
    /// Returns `None` unless a recovery or a restore created the cluster `cluster_id` in this directory.
    pub fn read(fs: &DynFs, dir: &DataDir, cluster_id: u64) -> Option<Self> {
        let found = Recovery::read(fs, dir).found()?.provenance;
        (found.cluster_id == cluster_id).then_some(found)
    }

    /// Whether a restore, and not a recovery, created the cluster `cluster_id` in this directory.
    pub fn is_restore(fs: &DynFs, dir: &DataDir, cluster_id: u64) -> bool {
        let found = Recovery::read(fs, dir).found();
        found.is_some_and(|it| it.is_restore && it.provenance.cluster_id == cluster_id)
    }

    /// The member IDs in the data that this directory was made from, unless the token is new.
    pub fn former_ids(fs: &DynFs, dir: &DataDir) -> Vec<u64> {
        let found = Recovery::read(fs, dir).found();
        found.map_or_default(|it| it.former_ids)
    }
}

impl Recovery {
    pub(super) fn read(fs: &DynFs, dir: &DataDir) -> Contents<Self> {
        SideFile::PROVENANCE.read(fs, dir).unwrap_or(Contents::Lost)
    }
}

/// Stores a cluster as the list of its members.
mod members {
    use serde::{Deserializer, Serializer};

    use super::{Cluster, Deserialize as _, Member, Serialize as _};

    #[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
    pub(super) fn serialize<S: Serializer>(it: &Option<Cluster>, to: S) -> Result<S::Ok, S::Error> {
        let list = it.as_ref().map(|it| it.members().collect::<Vec<_>>());
        list.serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Cluster>, D::Error> {
        let Some(list) = Option::<Vec<Member>>::deserialize(from)? else {
            return Ok(None);
        };
        let mut cluster = Cluster::new(0, 0);
        for member in list {
            cluster.restore_member(member);
        }
        Ok(Some(cluster))
    }
}
