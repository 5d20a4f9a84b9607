//! Receipts: flow control for a follower whose disk is slow.
//!
//! A receipt is a `MsgHeartbeatResp` with a nonzero `index`. It reports that the follower holds the leader's entries up
//! to that index in memory. The leader then continues to replicate, but never counts those entries towards a quorum.
//! Followers send receipts only to a leader that has announced the extensions in its heartbeats.

use varve_proto::raftpb::{Message, MessageType};

use crate::error::Error;
use crate::ids::{Index, NodeId, Term};
use crate::message::message;
use crate::raft::Raft;
use crate::storage::Storage;

/// The `reject_hint` of a heartbeat that announces the extensions. etcd ignores the field.
const ANNOUNCEMENT: u64 = 1;

/// The state of the protocol extensions.
#[derive(Debug, Default)]
pub(crate) struct Extensions {
    pub(crate) enabled: bool,
    pub(crate) sends_receipts: bool,
    /// The last term whose leader announced them. A term has one leader, and that leader is one process.
    announced_in: Option<Term>,
}

impl Extensions {
    /// The `reject_hint` for this leader's heartbeats.
    pub(super) fn announcement(&self) -> u64 {
        if self.enabled { ANNOUNCEMENT } else { 0 }
    }

    pub(super) fn observe_heartbeat(&mut self, heartbeat: &Message, term: Term) {
        if self.enabled && heartbeat.reject_hint == ANNOUNCEMENT {
            self.announced_in = Some(term);
        }
    }
}

impl<S: Storage> Raft<S> {
    pub(crate) fn leader_has_extensions(&self) -> bool {
        self.role.leader().is_some() || self.extensions.announced_in == Some(self.term)
    }

    fn sends_receipts(&self) -> bool {
        self.extensions.sends_receipts && self.leader_has_extensions()
    }

    /// Acknowledges entries once they are durable, and sends a receipt for them now.
    pub(super) fn acknowledge(&mut self, leader: NodeId, index: Index) {
        let index = index.get();
        self.send(Message {
            index,
            ..message(MessageType::MsgAppResp, leader)
        });
        if index > 0 && self.sends_receipts() {
            self.send(Message {
                index,
                ..message(MessageType::MsgHeartbeatResp, leader)
            });
        }
    }

    /// A rejection only moves the leader's next index back, so it need not wait for a slow disk.
    pub(super) fn reject_append(&mut self, rejection: Message) {
        if self.sends_receipts() {
            self.messages.push(Message {
                from: self.id.get(),
                term: self.term.get(),
                ..rejection
            });
        } else {
            self.send(rejection);
        }
    }

    pub(super) fn handle_receipt(&mut self, from: NodeId, index: Index) -> Result<(), Error> {
        let last = self.log.last_index();
        if let Some(progress) = self.tracker.progress.get_mut(from) {
            progress.recent_active = true;
            progress.record_receipt(index.min(last));
        }
        // An empty append would only trigger another receipt.
        while self.maybe_send_append(from, false)? {}
        Ok(())
    }
}
