//! Proposals: into the log of a leader, or on to the leader.
//!
//! Part of the [`Driver`], on the raft thread.
use bytes::Bytes;
use varve_proto::raftpb::ConfChange;
use varve_raft::{Error as RaftError, StateRole};

use super::Driver;
use crate::error::RequestError;

/// Payload bytes of proposals that a follower passes on in one message.
const FORWARD_BYTES: usize = 1 << 20;

impl Driver {
    pub(super) fn propose(&mut self, ids: &[u64], batch: &[Bytes]) {
        if batch.is_empty() {
            return;
        }
        if self.raw.basic_status().role != StateRole::Leader {
            return self.forward(ids, batch);
        }
        // A batch is refused whole (the bound on uncommitted bytes); each entry then tries alone.
        if batch.len() > 1 && self.submit(ids, batch) {
            return;
        }
        for (id, data) in ids.chunks(1).zip(batch.chunks(1)) {
            self.submit_or_drop(id, data);
        }
    }

    /// Forwards proposals to the leader in messages of bounded size. Only `retries` may send one again.
    fn forward(&mut self, ids: &[u64], batch: &[Bytes]) {
        let (mut begin, mut bytes) = (0, 0);
        for (at, data) in batch.iter().enumerate() {
            if bytes + data.len() > FORWARD_BYTES && at > begin {
                self.submit_or_drop(&ids[begin..at], &batch[begin..at]);
                (begin, bytes) = (at, 0);
            }
            bytes += data.len();
        }
        self.submit_or_drop(&ids[begin..], &batch[begin..]);
    }

    fn submit_or_drop(&mut self, ids: &[u64], batch: &[Bytes]) {
        if !self.submit(ids, batch) {
            for id in ids {
                self.observer.proposal_dropped(*id);
            }
        }
    }

    pub(super) fn propose_conf_change(&mut self, change: &ConfChange) -> Result<(), RequestError> {
        self.raw
            .propose_conf_change(change)
            .map_err(|error| match error {
                RaftError::ProposalDropped => RequestError::Dropped,
                _ => RequestError::LeaderChanged,
            })
    }

    /// Whether this member leads in this term.
    pub(super) fn leads_in(&self, term: u64) -> bool {
        let status = self.raw.basic_status();
        status.role == StateRole::Leader && status.term == term
    }
}
