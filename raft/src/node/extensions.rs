//! Optional behavior that hides a slow disk or a failed leader from clients, or that makes a lost log safe. All of it is off by default.

use std::ops::ControlFlow;

use bytes::Bytes;
use varve_proto::raftpb::{Entry, Message, MessageType};

use super::RawNode;
use crate::error::Error;
use crate::ids::{Index, Term};
use crate::message::{local, proposal};
use crate::raft::Abstention;
use crate::storage::{Storage, StorageResult};

impl<S: Storage> RawNode<S> {
    /// Enables receipts and term-bound proposals. A leader announces them in a heartbeat field that etcd ignores, and a
    /// follower uses them only with a leader that did.
    pub fn enable_extensions(&mut self) {
        self.raft.extensions.enabled = true;
    }

    /// Whether this node is the leader, or the leader of the current term has announced the extensions.
    pub fn leader_has_extensions(&self) -> bool {
        self.raft.leader_has_extensions()
    }

    /// Begins, changes or ends an abstention. At its end, the node's vote in this term goes to the leader.
    pub fn set_abstention(&mut self, abstention: Option<Abstention>) {
        self.raft.set_abstention(abstention);
    }

    /// The current abstention, which a restart keeps.
    pub fn abstention(&self) -> Option<Abstention> {
        self.raft.abstention
    }

    /// How many voters, including this one, have every committed entry between them. If they would be a quorum by themselves,
    /// or a pending conf change leaves the number open, it is at least the number of voters.
    pub fn witnesses_needed(&self) -> u64 {
        self.raft.witnesses_needed()
    }

    /// The term and the index of the last entry, which may not be durable yet. The term is 0 if it cannot be read.
    pub fn last_position(&self) -> (u64, u64) {
        let log = &self.raft.log;
        let last = log.last_index();
        (log.term(last).map_or(0, Term::get), last.get())
    }

    /// Makes this follower report entries that it has received but not yet synced, so that the leader keeps sending.
    /// The leader never counts a receipt towards a quorum. Turn this off to bound the memory of unsynced entries.
    pub fn set_send_receipts(&mut self, enabled: bool) {
        self.raft.extensions.sends_receipts = enabled;
    }

    /// With asynchronous writes, hands out committed entries before the local write has finished, up to the next
    /// configuration change. The application must not persist their effects beyond [`RawNode::durable_commit`].
    pub fn set_apply_unsynced(&mut self, enabled: bool) {
        self.raft.log.applies_unsynced = enabled;
    }

    /// The highest index that is both committed and durable here; `None` while a snapshot is being saved.
    pub fn durable_commit(&self) -> Option<u64> {
        self.raft.log.durable_commit().map(Index::get)
    }

    /// The term of the last committed entry, if it can be read.
    pub fn committed_term(&self) -> Option<u64> {
        self.raft
            .log
            .term(self.raft.log.committed())
            .ok()
            .map(Term::get)
    }

    /// Like [`RawNode::propose_batch`], but the entries enter the log in the current term or never. If they are not in
    /// the log by the time [`RawNode::committed_term`] is higher, they can be proposed again without risk of a duplicate.
    ///
    /// # Errors
    /// [`Error::ProposalDropped`], also unless [`RawNode::leader_has_extensions`].
    pub fn propose_in_current_term(&mut self, batch: Vec<Bytes>) -> Result<(), Error> {
        if batch.is_empty() {
            return Ok(());
        }
        if !self.leader_has_extensions() {
            return Err(Error::ProposalDropped);
        }
        self.step_checked(Message {
            from: self.raft.id.get(),
            term: self.raft.term.get(),
            entries: batch.into_iter().map(proposal).collect(),
            ..local(MessageType::MsgProp)
        })
    }

    /// Calls `visit` with each committed entry after the index `after`.
    ///
    /// # Errors
    /// Those of the storage, for example if the entries were compacted.
    pub fn visit_committed(&self, after: u64, mut visit: impl FnMut(&Entry)) -> StorageResult<()> {
        let log = &self.raft.log;
        log.scan(
            Index::new(after).next()..log.committed().next(),
            log.max_applying_size(),
            |entries| {
                entries.iter().for_each(&mut visit);
                ControlFlow::Continue(())
            },
        )
    }
}
