//! The cluster version and downgrades, by the rules of a server's duty.
use std::sync::Arc;

use varve_backend::View;
use varve_proto::membershippb::DowngradeInfoSetRequest;
use varve_rpc::{RpcError, Status};
use varve_state::apply::compat::{Minor, minor, one_below};
use varve_state::apply::downgrade::Downgrade;
use varve_state::apply::stored_versions::storage_version;

use super::Shared;
use super::call::Look;
use crate::config::CompatVersion;
use crate::duties::publish::version_entry;
use crate::duties::versions::decision::Servers;
use crate::duties::versions::{Leader, downgrade_is_over, text, version_change};

/// Decides once, if the member leads.
pub(super) fn look(shared: &Arc<Shared>, releases: Option<Vec<CompatVersion>>) -> Look {
    let shared = Arc::clone(shared);
    let releases = releases.unwrap_or_default();
    let releases = releases.iter().filter_map(|r| minor(r.server_version()));
    let servers = Servers::of(releases);
    Box::pin(async move {
        let status = shared.node.status();
        if !status.is_leader {
            return;
        }
        // Whatever is refused comes up again with the next look.
        if let Ok(Some(change)) = version_change(&*shared, servers).await {
            let id = shared.request_ids.next_id();
            let proposal = version_entry(id, &text(change.to), &shared.context());
            let _rejected =
                proposal.and_then(|proposal| proposal.submit(&shared.node, Some(status.term)));
        }
        if let Ok(true) = downgrade_is_over(&*shared, servers).await {
            let request = DowngradeInfoSetRequest::default();
            shared.propose_as_leader(&request, status.term);
        }
    })
}

/// Whether the storage has gone back: `etcdctl endpoint status` shows 3.5.0.
pub(super) fn is_ready_to_downgrade(view: &View) -> varve_backend::Result<bool> {
    Ok(storage_version(view)?.is_none())
}

/// Where the cluster is being downgraded to.
pub(super) fn downgrade_target(view: &View) -> Result<Option<Minor>, Status> {
    let downgrade = Downgrade::load(view).map_err(|e| Status::unknown(e.to_string()))?;
    Ok(downgrade.target().and_then(minor))
}

impl Shared {
    /// Asks for a downgrade by one release.
    pub(super) async fn downgrade(&self) -> Result<(), Status> {
        self.linearizable_read().await?;
        let target = self.agreed().and_then(one_below);
        let target = target.ok_or(RpcError::ClusterVersionUnavailable)?;
        if self.downgrade_target()?.is_some() {
            return Err(RpcError::DowngradeInProcess.into());
        }
        let request = DowngradeInfoSetRequest {
            enabled: true,
            ver: text(target),
        };
        self.process(&request).await.map(drop)
    }
}

impl Leader for Shared {
    fn compat(&self) -> CompatVersion {
        self.compat
    }

    fn agreed(&self) -> Option<Minor> {
        self.cluster.read().version().and_then(minor)
    }

    fn downgrade_target(&self) -> Result<Option<Minor>, Status> {
        let target = downgrade_target(&self.store.backend().view())?;
        let forgets = self.seeded.forgets_downgrades() && target == self.agreed();
        Ok(target.filter(|_| !forgets))
    }

    fn read_round(&self) -> impl Future<Output = Result<(), Status>> + Send {
        self.linearizable_read()
    }
}
