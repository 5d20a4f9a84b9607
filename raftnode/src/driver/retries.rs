//! Retries proposals that were lost with their leader, without ever applying one twice.
//!
//! A tracked proposal can enter the log only in the term it was sent in. Once an entry of a later term is committed, the
//! committed log holds every entry of that term that will ever be applied. If the proposal is not among them, it is lost.
//! If that part of the log is not available, the outcome is unknown and the request times out.
use std::collections::HashSet;

use bytes::Bytes;

use super::Driver;
use crate::event::Event;
use crate::state_machine::Mitigation;

/// Bounds the time that the raft role spends searching the log.
const MAX_SEARCHED_ENTRIES: u64 = 1 << 16;

#[derive(Debug)]
struct Sent {
    id: u64,
    data: Bytes,
    term: u64,
    /// The commit index when it was sent. Its entry can only come later.
    after: u64,
}

/// Proposals that a client may still wait for, in the order of their terms.
#[derive(Debug, Default)]
pub(super) struct Retries(Vec<Sent>);

impl Driver {
    /// Whether proposals are bound to the current term and tracked.
    pub(super) fn tracks_proposals(&self) -> bool {
        !self.is_sole_voter()
            && self.raw.leader_has_extensions()
            && self.observer.retries_proposals()
    }

    /// Proposes a batch, all of it or nothing, and returns whether it was accepted.
    pub(super) fn submit(&mut self, ids: &[u64], batch: &[Bytes]) -> bool {
        if !self.tracks_proposals() {
            return self.raw.propose_batch(batch.to_vec()).is_ok();
        }
        let status = self.raw.basic_status();
        if self.raw.propose_in_current_term(batch.to_vec()).is_err() {
            return false;
        }
        let sent = ids.iter().zip(batch).map(|(id, data)| Sent {
            id: *id,
            data: data.clone(),
            term: status.term,
            after: status.commit,
        });
        self.retries.0.extend(sent);
        true
    }

    pub(super) fn forget_completed_proposals(&mut self) {
        self.retries
            .0
            .retain(|sent| self.observer.is_awaited(sent.id));
    }

    pub(super) fn retry_lost_proposals(&mut self) {
        let Some(oldest) = self.retries.0.first() else {
            return;
        };
        let status = self.raw.basic_status();
        if oldest.term == status.term {
            return;
        }
        let Some(committed_term) = self.raw.committed_term().filter(|term| *term > oldest.term)
        else {
            return;
        };
        let first_index = varve_raft::Storage::first_index(&self.log).unwrap_or(u64::MAX);
        let floor = status
            .commit
            .saturating_sub(MAX_SEARCHED_ENTRIES)
            .max(first_index - 1);
        let decided: Vec<Sent> = self
            .retries
            .0
            .extract_if(.., |sent| sent.term < committed_term)
            .filter(|sent| sent.after >= floor && self.observer.is_awaited(sent.id))
            .collect();
        let Some(after) = decided.iter().map(|sent| sent.after).min() else {
            return;
        };
        let mut lost: HashSet<&[u8]> = decided.iter().map(|sent| &sent.data[..]).collect();
        let searched = self.raw.visit_committed(after, |entry| {
            lost.remove(entry.data.as_deref().unwrap_or_default());
        });
        if searched.is_err() || lost.is_empty() {
            return;
        }
        tracing::info!(
            node = self.id,
            proposals = lost.len(),
            "retrying proposals that were lost with the previous leader"
        );
        for sent in decided.iter().filter(|sent| lost.contains(&sent.data[..])) {
            self.observer.mitigated(Mitigation::ProposalRetry);
            self.waiting.push(Event::Propose {
                id: sent.id,
                data: sent.data.clone(),
            });
        }
    }
}
