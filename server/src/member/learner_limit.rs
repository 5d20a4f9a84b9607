//! Validates a conf change before it is proposed, and chooses the learner limit that it carries.
use std::time::Duration;

use futures_util::future::join_all;
use varve_machine::apply::conf_change::{adds_learner, check, with_limit};
use varve_proto::raftpb::ConfChange;
use varve_proto::rpc::Status;

use crate::member::core::Core;
use crate::peers::routes::{self, LimitRequest};
use crate::seeded::RecoveryBug;

const LIMIT_TIMEOUT: Duration = Duration::from_secs(1);

impl Core {
    /// Returns the change to propose. Applying checks it again, because another one may be committed first.
    pub(super) async fn validate_change(&self, change: ConfChange) -> Result<ConfChange, Status> {
        let has_etcd = adds_learner(&change) && self.has_etcd_peer().await;
        let limited = with_limit(change.clone(), self.config().max_learners);
        if check(&self.cluster().read(), &limited).is_err() {
            // This member may be behind.
            self.linearizable_read().await?;
            check(&self.cluster().read(), &limited)?;
        }
        // etcd's limit is unknown. Without one in the entry, all members follow etcd's verdict.
        let is_local = has_etcd || RecoveryBug::LocalLearnerLimit.is_enabled();
        Ok(if is_local { change } else { limited })
    }

    /// Whether a peer responds that it has no route for its limit.
    async fn has_etcd_peer(&self) -> bool {
        let mut peers = self.other_members();
        peers.retain(|peer| peer.is_started() || self.links().is_connected(peer.id));
        let body = LimitRequest {
            when_applying: true,
        };
        let responses = join_all(peers.iter().map(|peer| {
            let request = routes::request(routes::MAX_LEARNERS, self.header().cluster_id, &body);
            self.peer_client()
                .call_member::<usize>(peer, request, LIMIT_TIMEOUT)
        }));
        responses.await.iter().any(|it| matches!(it, Ok(None)))
    }
}
