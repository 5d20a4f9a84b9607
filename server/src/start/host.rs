//! The member as its peer transport sees it.
//!
//! Called on tokio tasks; nothing here blocks but the check of a received database, which has a thread for it.
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use varve_machine::apply::stored_cluster::ClusterView;
use varve_proto::raftpb::{Message, MessageType};
use varve_raftnode::transport::{PeerHost, ReceiveError};
use varve_raftnode::{Node, RequestError};
use varve_vfs::DynFs;

use crate::duties::fork_check::ForkCheck;
use crate::member::copy;
use crate::member::events::Ending;
use crate::member::summary::is_growing;
use crate::observe::metrics::Metrics;
use crate::peers::callers::is_from_leader;
use crate::seeded::RecoveryBug;

/// Hands messages to the raft thread, and knows who was removed.
pub(crate) struct MemberHost {
    node: Node,
    cluster: ClusterView,
    local_id: u64,
    ending: watch::Sender<Option<Ending>>,
    metrics: Arc<Metrics>,
    fs: DynFs,
    elects_early: bool,
    fork_check: Arc<ForkCheck>,
}

impl MemberHost {
    pub(crate) fn new(
        node: Node,
        cluster: ClusterView,
        ending: watch::Sender<Option<Ending>>,
        metrics: Arc<Metrics>,
        fs: DynFs,
        elects_early: bool,
        fork_check: Arc<ForkCheck>,
    ) -> Self {
        let local_id = cluster.read().local_id;
        Self {
            node,
            cluster,
            local_id,
            ending,
            metrics,
            fs,
            elects_early,
            fork_check,
        }
    }

    /// The only voter is in every quorum, so any second leader proves a second cluster, which Raft notices only at some
    /// indexes and terms. A member that merely replays an early membership does not lead.
    fn leads_alone(&self) -> bool {
        self.node.status().leader == self.local_id
            && (self.cluster.read().voters()).all(|it| it.id == self.local_id)
    }

    /// Whether `message` proves that a second cluster is serving.
    fn is_other_leader(&self, message: &Message) -> bool {
        if !is_from_leader(message) || RecoveryBug::OtherLeaderIgnored.is_enabled() {
            return false;
        }
        // The removals of a forced start may be about to end that leader's quorum.
        let etcd_stops = message.r#type() == MessageType::MsgHeartbeat
            && message.commit > self.node.status().commit;
        self.leads_alone() && (etcd_stops || !self.fork_check.is_forced)
            || self.fork_check.is_lasting_leader(message.from)
    }
}

impl PeerHost for MemberHost {
    fn receive(&self, message: Message) -> Result<(), ReceiveError> {
        if self.cluster.read().is_removed(message.from) {
            return Err(ReceiveError::Removed);
        }
        if self.is_other_leader(&message) {
            Ending::OtherLeader(message.from).report(&self.ending);
            return Ok(());
        }
        if message.to != self.local_id {
            return Err(ReceiveError::NotForUs);
        }
        if !self.fork_check.admits(&message) {
            return Ok(());
        }
        self.node.receive(message).map_err(|error| match error {
            RequestError::TooMany => ReceiveError::Busy,
            other => ReceiveError::Other(other.to_string()),
        })
    }

    fn is_removed(&self, id: u64) -> bool {
        self.cluster.read().is_removed(id)
    }

    /// A restore has changed the cluster ID, so the cluster that this member belonged to counts as another one. A member
    /// that cannot serve is no second cluster: it may be a leftover, or about to adopt the sender's cluster ID.
    fn watches_foreign(&self) -> bool {
        self.fork_check.restored.is_some()
            && (self.node.status().leader != 0 || is_growing(&self.cluster.read()))
    }

    /// A removal does not count here, because the sender can be from a later restore or recovery that revived its ID.
    fn report_foreign(&self, cluster_id: u64, message: &Message) {
        let restored = self.fork_check.restored.as_ref();
        let is_claimed = restored.is_some_and(|it| it.is_claimed(cluster_id, Some(message.to)));
        if !is_claimed || !is_from_leader(message) {
            return;
        }
        if self.is_other_leader(message) {
            tracing::error!(
                local_cluster_id = %format_args!("{:x}", self.cluster.read().cluster_id),
                remote_cluster_id = %format_args!("{cluster_id:x}"),
                "a cluster with another ID has a leader, and lists this restored member"
            );
            Ending::OtherLeader(message.from).report(&self.ending);
        } else {
            self.fork_check.note_other_leader(message.from);
        }
    }

    fn report_reached(&self, id: u64) {
        self.node.report_reached(id);
    }

    fn report_down(&self, id: u64) {
        if self.elects_early {
            self.node.report_down(id);
        }
    }

    fn report_unreachable(&self, id: u64) {
        self.node.report_unreachable(id);
    }

    fn applied(&self) -> u64 {
        self.node.published().applied().get()
    }

    fn appended_bytes(&self) -> u64 {
        self.node.published().appended_bytes()
    }

    fn report_snapshot(&self, id: u64, sent: bool) {
        self.node.report_snapshot(id, sent);
    }

    fn check_database(&self, path: &Path) -> Result<(), String> {
        copy::accept(&self.fs, path)
    }

    fn database_received(&self, took: Duration, sync: Duration) {
        self.metrics.observe_received_database(took, sync);
    }

    fn removed_by(&self, id: u64) {
        if self.fork_check.accepts_removal(id) {
            Ending::Removed.report(&self.ending);
        }
    }
}
