//! What a member tells its peers about its history without reading its WAL.
use varve_raftnode::membership::{Cluster, Member};

use super::core::Core;
use crate::peers::routes::Summary;

impl Core {
    /// Returns `None` until the member's tasks run.
    pub(crate) async fn summary(&self, checks_quorum: bool) -> Option<Summary> {
        let is_current = checks_quorum && self.has_leader() && self.has_quorum().await;
        let (lineage, had_run) = (*self.lineage.lock())?;
        let published = self.node().published();
        let status = published.status();
        Some(Summary {
            id: self.member_id(),
            lineage,
            has_run: had_run || self.leader_elected().is_some(),
            started: started(self.cluster().read().members()),
            applied: status.applied,
            applied_term: published.applied_term(),
            term: status.term,
            leader: status.leader,
            is_current,
        })
    }
}

/// The IDs of the members that have published their client URLs.
pub(crate) fn started<'a>(members: impl Iterator<Item = &'a Member>) -> Vec<u64> {
    let started = members.filter(|member| !member.client_urls.is_empty());
    started.map(|member| member.id).collect()
}

/// Whether the local member was the sole voter, and has added a second one that has not started. It has no quorum then,
/// but nothing can change without it.
pub(crate) fn is_growing(cluster: &Cluster) -> bool {
    cluster.voters().count() == 2 && started(cluster.voters()) == [cluster.local_id]
}
