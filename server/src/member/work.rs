//! One client request on its way through admission, Raft and the store, for any API.
//!
//! Dropping it charges the client. If the caller leaves after the proposal, the request keeps its permit and its audit
//! record until it is applied, so that cancelling evades neither.
mod admit;
mod audit;
mod timing;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;
use varve_diagnosis::reports::{SlowEntry, Usage};
use varve_machine::apply::Applied;
use varve_proto::rpc::Status;

use super::core::Core;
use super::proposal::Pending;
use crate::admission::cost::Demand;
use crate::admission::gate::Ticket;
use crate::admission::policy::LogState;
use crate::admission::prefix_quota::Reservation;
use crate::admission::window::WriteTimes;
use crate::observe::load::Client;
use crate::observe::metrics::micros;
use crate::runtime::unix_ms;
use audit::{Audit, End};
use timing::Timing;

#[derive(Debug)]
pub(crate) struct Work {
    pub(crate) core: Arc<Core>,
    pub(crate) client: Option<Arc<Client>>,
    /// The key whose prefix is charged.
    pub(crate) key: Bytes,
    pub(crate) demand: Demand,
    pub(crate) request_bytes: usize,
    pub(crate) response_bytes: usize,
    /// The keys that matched or were deleted.
    pub(crate) response_count: i64,
    pub(crate) audit: Audit,
    timing: Timing,
    is_rejected: bool,
    /// Whether another `Work` has been charged for this request.
    is_continuation: bool,
    /// Its share of the write gate.
    ticket: Option<Ticket>,
    reservations: Vec<Reservation>,
    proposal: Option<Pending>,
}

impl Work {
    pub(crate) fn new(core: &Arc<Core>, arrived: Instant) -> Self {
        Self {
            core: Arc::clone(core),
            client: None,
            key: Bytes::new(),
            demand: Demand::default(),
            request_bytes: 0,
            response_bytes: 0,
            response_count: 0,
            audit: Audit::default(),
            timing: Timing::new(arrived),
            is_rejected: false,
            is_continuation: false,
            ticket: None,
            reservations: Vec::new(),
            proposal: None,
        }
    }

    /// Returns a handle for the part of this request that outlives its call. It is not charged again.
    pub(crate) fn continuation(&self) -> Self {
        let mut rest = Self::new(&self.core, self.timing.arrived);
        rest.client.clone_from(&self.client);
        rest.is_continuation = true;
        rest
    }

    /// Waits until a read of the applied state is linearizable.
    pub(crate) async fn linearizable_read(&mut self) -> Result<(), Status> {
        if self.core.node().published().reads_are_linearizable() {
            return Ok(());
        }
        self.announce(0);
        let synced = self.core.metrics().wal_sync_micros();
        self.timing.begin_raft(self.timing.admitted(), synced);
        self.core.linearizable_read().await?;
        self.timing.end_raft(Instant::now());
        Ok(())
    }

    /// Waits until this request's proposal is applied. One that seems lost gives up its ticket, so that it blocks no writes.
    pub(crate) async fn apply(&mut self, proposal: Pending) -> Result<Applied, Status> {
        let (proposed, blocked_before) = (proposal.began, self.core.waiters().blocked());
        self.timing
            .begin_raft(proposed, self.core.metrics().wal_sync_micros());
        let release = || {
            if let Some(ticket) = self.ticket.take() {
                self.core.admission().writes.release(ticket);
            }
        };
        let proposal = self.proposal.insert(proposal);
        let (outcome, trace) = self.core.outcome(proposal, release).await;
        if let Some(proposal) = self.proposal.take() {
            self.core.forget(&proposal);
        }
        self.reservations.clear();
        if let Some(trace) = trace {
            self.audit.revision = trace.revision;
            // The trace looks back only one batch.
            let others = self
                .core
                .waiters()
                .blocked()
                .saturating_sub(blocked_before + trace.took);
            let unblocked = trace.began.checked_sub(others).unwrap_or(proposed);
            let committed = trace.queued.min(unblocked).max(proposed);
            self.timing.end_raft(committed);
            self.report(proposed, committed, trace.began + trace.took);
            self.pause(trace.began.duration_since(committed), trace.took);
        } else if proposed.elapsed() >= self.core.request_timeout() {
            self.report(proposed, proposed, Instant::now());
        }
        self.release();
        self.record(outcome.as_ref().map_or_else(End::Failed, End::Applied));
        outcome
    }

    fn report(&self, proposed: Instant, committed: Instant, applied: Instant) {
        if let Some(window) = &self.core.admission().window {
            let times = WriteTimes {
                proposed,
                committed,
                applied,
            };
            window.ended(times, || LogState {
                leader: self.core.node().status().leader,
                members: self.core.cluster().read().members().map(|_| 1).sum(),
                appended_bytes: self.core.metrics().wal_bytes(),
            });
        }
    }

    /// Records the outcome of a request that [`apply`](Self::apply) has not recorded.
    pub(crate) fn finish(&mut self, error: Option<&Status>) {
        self.record(error.map_or(End::Succeeded, End::Failed));
    }

    fn record(&mut self, end: End<'_>) {
        self.audit.record(&self.core, self.client.as_deref(), end);
    }

    /// Describes a request that ended `total` after it arrived.
    pub(crate) fn slow_entry(&self, total: Duration) -> SlowEntry {
        let mut entry = self
            .timing
            .phases(total, self.core.metrics().wal_sync_micros());
        (entry.user, entry.address) = self
            .client
            .as_ref()
            .map_or_default(|client| client.labels());
        entry.time_ms = unix_ms();
        entry.request_bytes = self.request_bytes as u64;
        entry.response_bytes = self.response_bytes as u64;
        entry.response_count = self.response_count.unsigned_abs();
        entry
    }

    /// Moves a proposal whose caller has left to a task of its own, which keeps its ticket. It is not sent to a later leader.
    fn detach(&mut self, proposal: Pending) {
        let runtime = tokio::runtime::Handle::try_current().ok();
        let Some(runtime) = runtime.filter(|_| !self.is_continuation) else {
            return self.core.forget(&proposal);
        };
        self.core.abandon(&proposal);
        let mut rest = self.continuation();
        (rest.audit, rest.ticket) = (std::mem::take(&mut self.audit), self.ticket.take());
        rest.reservations = std::mem::take(&mut self.reservations);
        rest.proposal = Some(proposal);
        runtime.spawn(async move {
            if let Some(proposal) = rest.proposal.take() {
                drop(rest.apply(proposal).await);
            }
        });
    }

    fn usage(&self) -> Usage {
        let demand = if self.is_rejected {
            Demand::default()
        } else {
            self.demand
        };
        let mut usage = Usage::default();
        usage.requests = 1;
        usage.request_bytes = self.request_bytes as u64;
        usage.response_bytes = self.response_bytes as u64;
        usage.keys = demand.keys();
        usage.cost = Demand {
            read_bytes: demand.read_bytes.max(usage.response_bytes),
            ..demand
        }
        .cost();
        usage.queue_micros = micros(self.timing.queued);
        usage.rejected = u64::from(self.is_rejected);
        usage
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        if let Some(proposal) = self.proposal.take() {
            self.detach(proposal);
        }
        self.release();
        self.record(End::Dropped);
        if let Some(client) = self.client.as_ref().filter(|_| !self.is_continuation) {
            client.charge(self.timing.admitted(), &self.key, self.usage());
        }
    }
}
