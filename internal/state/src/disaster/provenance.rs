//! What a recovery was made from. The recovered member reports it, so that the others can tell what joining it loses.
use serde::{Deserialize, Serialize};
use varve_vfs::DynFs;

use crate::layout::DataDir;
use crate::side_file::SideFile;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// The recovered cluster, and its first revision.
    pub cluster_id: u64,
    pub revision: i64,
    /// A snapshot does not name its cluster.
    pub source_cluster_id: Option<u64>,
    /// The term and the index of the source's last entry.
    pub source_end: (u64, u64),
}

impl Provenance {
    /// Returns `None` unless `varve recover` created the cluster `cluster_id` in this directory.
    pub fn read(fs: &DynFs, dir: &DataDir, cluster_id: u64) -> Option<Self> {
        let found: Self = SideFile::PROVENANCE.read(fs, dir).ok()?.found()?;
        (found.cluster_id == cluster_id).then_some(found)
    }
}
