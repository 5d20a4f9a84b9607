//! What the transport needs of its member.
use std::path::Path;
use std::time::Duration;

use varve_proto::raftpb::Message;

/// Callbacks from the transport to the local member.
///
/// They run on tokio tasks and on sending threads. They must not block or call [`Peers`](super::Peers), because the
/// sender holds its lock.
pub trait PeerHost: Send + Sync + 'static {
    /// Delivers a message from a peer (etcd's `Process`).
    fn receive(&self, message: Message) -> Result<(), ReceiveError>;

    /// Whether member `id` was removed. Its stream requests get a 410 response, which makes it stop.
    fn is_removed(&self, id: u64) -> bool;

    /// Whether to call [`report_foreign`](Self::report_foreign). Otherwise, another cluster's messages are not read.
    fn watches_foreign(&self) -> bool {
        false
    }

    /// Called with a message that is rejected because it comes from the other cluster `cluster_id`.
    fn report_foreign(&self, _cluster_id: u64, _message: &Message) {}

    /// Called when a peer becomes reachable. Forwarding this to the node speeds up a new cluster's first election.
    fn report_reached(&self, _id: u64) {}

    /// Called when a member of this cluster that was not added to the transport asks for a stream.
    fn report_unknown(&self, _id: u64) {}

    /// Called when a peer's stream has closed and its port refuses connections. Forward this to
    /// [`Node::report_down`](crate::Node::report_down).
    fn report_down(&self, _id: u64) {}

    /// Called when a message to member `id` was dropped or could not be sent.
    fn report_unreachable(&self, id: u64);

    /// The local applied index. Snapshot transfers are throttled while it advances.
    fn applied(&self) -> u64;

    /// [`Published::appended_bytes`](crate::Published::appended_bytes). Snapshots are never throttled to less than four
    /// times the rate at which this grows.
    fn appended_bytes(&self) -> u64 {
        0
    }

    /// Called with the outcome of a snapshot transfer. Replication to that member is paused until then.
    fn report_snapshot(&self, id: u64, sent: bool);

    /// Validates a received database before Raft sees its snapshot. An error rejects the snapshot. This method may
    /// block.
    fn check_database(&self, _path: &Path) -> Result<(), String> {
        Ok(())
    }

    /// Called when a received database is durable, with the total transfer time and the time of the final sync.
    fn database_received(&self, _took: Duration, _sync: Duration) {}

    /// Called when the peer `id` reports that this member was removed. It repeats its report at each connection attempt.
    fn removed_by(&self, id: u64);
}

/// Why an incoming message was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReceiveError {
    /// The sender was removed. The response is 403, which makes it stop.
    #[error("cannot process message from removed member")]
    Removed,
    /// The message is for another member. The response is 403, which makes an etcd sender stop.
    #[error("cannot process message to mismatch member")]
    NotForUs,
    /// The queue is full, or the member is not ready.
    #[error("the message queue is full")]
    Busy,
    /// Anything else.
    #[error("{0}")]
    Other(String),
}
