//! Requests that cannot go on yet, and when they are given up.
//!
//! Part of the [`Driver`], on the raft thread. A request waits while no leader is known, and while this leader
//! hands over: what it took then would be lost. A change of membership also waits until this leader has applied
//! the one before. Most of them stand in the mailbox, which is left alone meanwhile; here is what was taken out
//! before that was known.
//!
//! # Invariants
//! 1. What waits ends with its request: once a client was told that its request failed, or has gone, the request
//!    cannot take effect. Nobody tells when another member's client has gone, so what was passed on here ends
//!    when its time must be over.
//! 2. What waits has never been in a log or on its way to one, so it can go anywhere later.
use varve_proto::raftpb::{EntryType, Message};
use varve_raft::NONE;

use super::Driver;
use crate::event::Event;

/// Whether a peer's proposal is a change of membership.
fn changes_members(proposal: &Message) -> bool {
    let is_change = |kind| kind != EntryType::EntryNormal as i32;
    proposal.entries.iter().any(|entry| is_change(entry.r#type))
}

impl Driver {
    /// Whether there is a leader for requests to go to.
    pub(crate) fn takes_requests(&self) -> bool {
        let status = self.raw.basic_status();
        status.lead != NONE && status.lead_transferee == NONE
    }

    /// Whether a request has to wait; `is_open` says what [`takes_requests`](Self::takes_requests) does.
    pub(super) fn must_wait(&self, event: &Event, is_open: bool) -> bool {
        match event {
            // Refused if it comes too late.
            Event::ProposeInTerm { .. } => false,
            Event::ProposeConfChange { .. } => !is_open || self.raw.is_applying_conf_change(),
            Event::PassedOn { message, .. } if is_open => {
                changes_members(message) && self.raw.is_applying_conf_change()
            }
            _ => !is_open,
        }
    }

    /// Takes out what has waited, if it may go on.
    pub(super) fn waited(&mut self, is_open: bool) -> Vec<Event> {
        if self.waiting.is_empty() || !is_open {
            return Vec::new();
        }
        self.forget_abandoned();
        std::mem::take(&mut self.waiting)
    }

    /// Whether the next turn gets on with something that has waited.
    pub(crate) fn has_waited(&self) -> bool {
        if self.waiting.is_empty() {
            return false;
        }
        let is_open = self.takes_requests();
        self.waiting.iter().any(|e| !self.must_wait(e, is_open))
    }

    /// Drops what nobody waits for.
    pub(super) fn forget_abandoned(&mut self) {
        if self.waiting.is_empty() {
            return;
        }
        let mut waiting = std::mem::take(&mut self.waiting);
        waiting.retain_mut(|event| self.is_awaited(event));
        self.waiting = waiting;
    }

    /// Whether somebody waits for a request that had to wait here.
    pub(crate) fn is_awaited(&self, event: &mut Event) -> bool {
        match event {
            Event::Propose { id, .. } => self.observer.is_awaited(*id),
            Event::ProposeConfChange { change, .. } => self.observer.is_awaited(change.id),
            Event::ReadIndex { since, .. } | Event::PassedOn { since, .. } => {
                let since = *since.get_or_insert(self.now);
                self.now < since.saturating_add(self.limits.request_timeout)
            }
            _ => true,
        }
    }
}
