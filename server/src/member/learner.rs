//! What a learner serves, and when a serving learner counts as stale.
use std::time::Duration;

use varve_raftnode::Node;

/// The lag, in election timeouts, at which a serving learner is stale. A partitioned follower ends its require-leader
/// streams after about as long.
const MAX_LAG: u32 = 4;

/// Whether this member is a learner with etcd's restrictions.
pub(crate) fn is_restricted(node: &Node) -> bool {
    !node.published().is_serving_learner() && node.status().is_learner
}

/// How long a serving learner remains fresh without further progress. Other members return `None`.
fn fresh_for(node: &Node, election_timeout: Duration) -> Option<Duration> {
    let lag = node.published().replication_lag()?;
    Some((MAX_LAG * election_timeout).saturating_sub(lag))
}

pub(crate) fn is_stale(node: &Node, election_timeout: Duration) -> bool {
    fresh_for(node, election_timeout) == Some(Duration::ZERO)
}

/// Returns once this member is a stale serving learner.
pub(crate) async fn stale(node: &Node, election_timeout: Duration) {
    loop {
        match fresh_for(node, election_timeout) {
            // A voter never becomes a learner again.
            None => return std::future::pending().await,
            Some(Duration::ZERO) => return,
            Some(time) => tokio::time::sleep(time).await,
        }
    }
}
