//! What a promotion found and created.
use serde::{Deserialize, Serialize};

/// How recent a standby's data is. Of two standbys, the one with the higher `(term, index)` is more recent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Recency {
    /// The primary cluster's ID.
    pub cluster_id: u64,
    /// The standby's ID in that cluster.
    pub member_id: u64,
    /// The Raft term of the last entry that is included.
    pub term: u64,
    /// The index of that entry.
    pub index: u64,
    /// The revision after that entry.
    pub revision: i64,
    /// The last index that is known to be committed. The primary may have discarded later entries.
    pub committed_index: u64,
    /// The revision at that index.
    pub committed_revision: i64,
    /// Limits of the data that the operator must know.
    pub warnings: Vec<String>,
}

/// The new cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Promoted {
    /// The data that it starts with.
    pub source: Recency,
    /// Its ID.
    pub cluster_id: u64,
    /// The ID of its only member.
    pub member_id: u64,
    /// That member's name.
    pub name: String,
    /// That member's peer URLs.
    pub peer_urls: Vec<String>,
    /// The bumped revision. All earlier ones are compacted.
    pub revision: i64,
    /// Whether an earlier run had created the directory, so that this one changed nothing.
    #[serde(skip)]
    pub already_existed: bool,
}
