//! One client request on its way through admission, Raft and the store, for any API.
//!
//! Dropping it charges the client. If the caller leaves after the proposal, the request keeps its permit and its audit
//! record until it is applied, so that cancelling evades neither.
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use varve_archive::unix_ms;
use varve_diagnosis::reports::{SlowEntry, Usage};
use varve_proto::etcdserverpb::PutRequest;
use varve_rpc::{Code, RpcError, Status};
use varve_state::apply::waiters::ApplyTrace;
use varve_state::apply::{Applied, OpApplied};

use super::core::Core;
use super::proposal::Proposal;
use super::turn::Turn;
use crate::admission::cost::{Demand, MAX_WRITE_WINDOW, MIN_WRITE_WINDOW, READ_SLOT};
use crate::admission::gate::{Claim, Gate, Permit, Ticket};
use crate::admission::prefix_quota::Reservation;
use crate::admission::window::Window;
use crate::observe::audit::{Outcome, Record, Subject};
use crate::observe::load::Client;
use crate::observe::metrics::{Limit, micros};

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
    /// What the audit log will record. It is set only if there is one.
    pub(crate) audit: Option<Subject>,
    /// The revision that the request created.
    pub(crate) revision: Option<i64>,
    arrived: Instant,
    queued: Duration,
    /// Whether it is waiting for admission. It stays set if the caller leaves meanwhile.
    is_waiting: bool,
    is_rejected: bool,
    /// Whether another `Work` has been charged for this request.
    is_continuation: bool,
    /// When it started to wait for Raft, and the total WAL sync time by then.
    raft_began: Option<(Instant, u64)>,
    /// When that wait ended, and the time in the queue by then.
    raft_ended: Option<(Instant, Duration)>,
    /// When its entry had been applied.
    applied: Option<Instant>,
    /// Its share of the write gate.
    ticket: Option<Ticket>,
    reservations: Vec<Reservation>,
    proposal: Option<Proposal>,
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
            audit: None,
            revision: None,
            arrived,
            queued: Duration::ZERO,
            is_waiting: false,
            is_rejected: false,
            is_continuation: false,
            raft_began: None,
            raft_ended: None,
            applied: None,
            ticket: None,
            reservations: Vec::new(),
            proposal: None,
        }
    }

    /// Returns a handle for the part of this request that outlives its call. It is not charged again.
    pub(crate) fn continuation(&self) -> Self {
        let mut rest = Self::new(&self.core, self.arrived);
        rest.client.clone_from(&self.client);
        rest.is_continuation = true;
        rest
    }

    /// Names the caller, and applies its rate limit.
    pub(crate) async fn enter(&mut self, client: Arc<Client>) -> Result<(), Status> {
        let client = self.client.insert(client);
        let rates = &self.core.admission().rates;
        if rates.is_empty() {
            return Ok(());
        }
        let delay = rates.delay(&client.principal, Instant::now());
        let delay = delay.inspect_err(|_| self.reject(Limit::UserRate))?;
        if !delay.is_zero() {
            let _waiting = Waiting::begin(&self.core, &mut self.queued);
            self.is_waiting = true;
            Box::pin(tokio::time::sleep(delay)).await;
            self.is_waiting = false;
        }
        Ok(())
    }

    /// Applies the prefix quotas.
    pub(crate) fn reserve<'a>(
        &mut self,
        puts: &(impl Iterator<Item = &'a PutRequest> + Clone),
    ) -> Result<(), Status> {
        let reservations = self
            .core
            .admission()
            .prefixes
            .reserve(self.core.store(), puts);
        self.reservations = reservations.inspect_err(|_| self.reject(Limit::PrefixQuota))?;
        Ok(())
    }

    /// Waits until a write may be proposed.
    pub(crate) async fn admit_write(&mut self, demand: Demand) -> Result<(), Status> {
        self.demand = demand;
        let window = self.core.admission().window.as_ref();
        let weight = demand.write_weight(window.is_some_and(Window::is_exclusive));
        self.release();
        self.is_waiting = true;
        self.ticket = self.core.admission().writes.try_enter(weight);
        if self.ticket.is_none() {
            let queued = self.queue(|core| &core.admission().writes, weight, demand.cost());
            self.ticket = Box::pin(queued).await?.into_ticket();
        }
        if demand.execution_cost() >= MAX_WRITE_WINDOW
            && let Some(window) = &self.core.admission().window
            && window.needs_turn(Instant::now())
            && let Some(turn) = Turn::of(&self.core)
        {
            let _waiting = Waiting::begin(&self.core, &mut self.queued);
            Box::pin(turn.wait(&self.core)).await;
        }
        self.is_waiting = false;
        Ok(())
    }

    /// Whether the request has waited, so that earlier checks may be out of date.
    pub(crate) fn has_queued(&self) -> bool {
        !self.queued.is_zero()
    }

    /// Takes the write permit, for a call that continues long after its write.
    pub(crate) fn take_permit(&mut self) -> Option<Permit> {
        let ticket = self.ticket.take()?;
        Some(self.core.admission().writes.permit(ticket))
    }

    fn release(&mut self) {
        if let Some(ticket) = self.ticket.take() {
            self.core.admission().writes.release(ticket);
        }
    }

    /// Waits until the store may be read. The thread that reads should own the permit, which then outlasts a cancellation.
    pub(crate) async fn admit_read(&mut self, demand: Demand) -> Result<Permit, Status> {
        self.demand = demand;
        self.pass(
            |core| &core.admission().reads,
            demand.read_weight(),
            demand.cost(),
        )
        .await
    }

    /// Waits until a large response, or a part of one, may be built.
    pub(crate) async fn admit_large_response(&mut self, cost: u64) -> Result<Permit, Status> {
        self.pass(|core| &core.admission().large_responses, READ_SLOT, cost)
            .await
    }

    async fn pass(
        &mut self,
        gate: fn(&Core) -> &Arc<Gate>,
        weight: u64,
        cost: u64,
    ) -> Result<Permit, Status> {
        if let Some(permit) = gate(&self.core).try_acquire(weight) {
            return Ok(permit);
        }
        Box::pin(self.queue(gate, weight, cost)).await
    }

    /// Waits at a gate. Callers box this future, so that the future of a request that does not queue stays small.
    async fn queue(
        &mut self,
        gate: fn(&Core) -> &Arc<Gate>,
        weight: u64,
        cost: u64,
    ) -> Result<Permit, Status> {
        let gate = gate(&self.core);
        let claim = Claim {
            weight,
            cost,
            bytes: self.request_bytes,
        };
        let client = self
            .client
            .get_or_insert_with(|| self.core.ledger().transient_client(&[], None));
        let waiting = Waiting::begin(&self.core, &mut self.queued);
        let queued = gate.acquire(&client.principal, client.connection, claim);
        let outcome = if self.is_continuation {
            // A response that has already started waits for as long as its client does.
            Ok(queued.await)
        } else {
            tokio::time::timeout(self.core.request_timeout(), queued).await
        };
        drop(waiting);
        match outcome {
            Ok(Some(permit)) => Ok(permit),
            // The queue did not move because the cluster is down, not because of load.
            Err(_) if !self.core.has_leader() => Err(RpcError::Timeout.into()),
            Ok(None) | Err(_) => {
                self.reject(Limit::Queue);
                Err(RpcError::TooManyRequests.into())
            }
        }
    }

    fn reject(&mut self, limit: Limit) {
        self.is_rejected = true;
        self.core.metrics().admission().reject(limit);
    }

    /// When the request left the queues, estimated without reading the clock.
    fn admitted(&self) -> Instant {
        if self.has_queued() {
            self.arrived + self.queued
        } else {
            self.arrived
        }
    }

    /// Waits until a read of the applied state is linearizable.
    pub(crate) async fn linearizable_read(&mut self) -> Result<(), Status> {
        if self.core.node().published().reads_are_linearizable() {
            return Ok(());
        }
        self.raft_began = Some((self.admitted(), self.core.metrics().wal_sync_micros()));
        self.core.linearizable_read().await?;
        self.raft_ended = Some((Instant::now(), self.queued));
        Ok(())
    }

    /// Waits until this request's proposal is applied.
    pub(crate) async fn apply(&mut self, proposal: Proposal) -> Result<Applied, Status> {
        let began = proposal.began;
        self.raft_began
            .get_or_insert((began, self.core.metrics().wal_sync_micros()));
        let (outcome, trace) = self.core.outcome(self.proposal.insert(proposal)).await;
        if let Some(proposal) = self.proposal.take() {
            self.core.forget(&proposal);
        }
        self.reservations.clear();
        if let Some(trace) = trace {
            self.revision = trace.revision;
            let queued = trace.queued.max(began);
            self.raft_ended = Some((queued, self.queued));
            self.applied = Some(trace.began + trace.took);
            if self.demand.execution_cost() >= MIN_WRITE_WINDOW {
                self.pause(&trace, queued);
            }
        }
        self.release();
        if self.audit.is_some() {
            self.record(match &outcome {
                Ok(Applied::Txn(txn)) => {
                    let nested = txn.responses.iter().filter_map(|op| match op {
                        OpApplied::Txn { succeeded, .. } => Some(*succeeded),
                        _ => None,
                    });
                    Outcome::Txn(txn.succeeded, nested.collect())
                }
                // The cause of a v2 error can quote values.
                Ok(Applied::V2(Err(error))) => {
                    Outcome::Failed(Status::unknown(error.code.message()))
                }
                Ok(_) => Outcome::Ok,
                Err(status) => failure(status),
            });
        }
        outcome
    }

    /// Keeps an expensive write's share of the gate while the other members run one each.
    fn pause(&mut self, trace: &ApplyTrace, queued: Instant) {
        let window = self.core.admission().window.as_ref();
        let half_turns = if window.is_some_and(Window::is_contended) {
            // The state machine is then idle at times, so that no queue can last.
            3
        } else if self.demand.execution_cost() >= MAX_WRITE_WINDOW
            && trace.began.duration_since(queued) > trace.took / 4
        {
            // Another member may have a light client.
            2
        } else {
            return;
        };
        if let Some(turn) = Turn::of(&self.core)
            && let Some(permit) = self.take_permit()
        {
            turn.pause(trace.took * half_turns / 2, permit);
        }
    }

    /// Records the outcome of a request that [`apply`](Self::apply) has not recorded.
    pub(crate) fn finish(&mut self, error: Option<&Status>) {
        if self.audit.is_some() {
            self.record(error.map_or(Outcome::Ok, failure));
        }
    }

    fn record(&mut self, outcome: Outcome) {
        if let Some((subject, log)) = self.audit.take().zip(self.core.audit()) {
            let record = Record {
                client: self.client.as_deref(),
                subject,
                revision: self.revision,
                outcome,
            };
            log.record(unix_ms(), &record);
        }
    }

    /// Describes a request that ended `total` after it arrived.
    pub(crate) fn slow_entry(&self, total: Duration) -> SlowEntry {
        let mut entry = SlowEntry::default();
        (entry.user, entry.address) = self
            .client
            .as_ref()
            .map(|client| client.labels())
            .unwrap_or_default();
        entry.time_ms = unix_ms();
        entry.request_bytes = self.request_bytes as u64;
        entry.response_bytes = self.response_bytes as u64;
        entry.response_count = self.response_count.unsigned_abs();
        entry.total_micros = micros(total);
        entry.queue_micros = micros(self.queued);
        let end = self.arrived + total;
        let (ended, queued) = match self.raft_began {
            Some((began, synced)) => {
                let (ended, queued) = self.raft_ended.unwrap_or((end, self.queued));
                let raft = micros(ended.duration_since(began));
                entry.fsync_micros = (self.core.metrics().wal_sync_micros() - synced).min(raft);
                entry.raft_micros = raft - entry.fsync_micros;
                (ended, queued)
            }
            None => (self.arrived, Duration::ZERO),
        };
        entry.apply_micros = micros(
            end.duration_since(ended)
                .saturating_sub(self.queued.saturating_sub(queued)),
        );
        entry
    }

    /// Moves a proposal whose caller has left to a task of its own.
    fn detach(&mut self, proposal: Proposal) {
        let runtime = tokio::runtime::Handle::try_current().ok();
        let Some(runtime) = runtime.filter(|_| !self.is_continuation) else {
            return self.core.forget(&proposal);
        };
        let mut rest = self.continuation();
        (rest.demand, rest.audit, rest.ticket) =
            (self.demand, self.audit.take(), self.ticket.take());
        rest.reservations = std::mem::take(&mut self.reservations);
        rest.proposal = Some(proposal);
        runtime.spawn(async move {
            if let Some(proposal) = rest.proposal.take() {
                drop(rest.apply(proposal).await);
            }
        });
    }

    /// Reports a write, or a read that waited for Raft, to the write window.
    fn report_to_window(&self, client: &Client) {
        let is_write = self.demand.written_bytes > 0 && !self.is_rejected;
        if !is_write && self.raft_began.is_none() {
            return;
        }
        let Some(window) = &self.core.admission().window else {
            return;
        };
        let cost = if is_write { self.demand.cost() } else { 0 };
        let latency = (self.applied.zip(self.raft_began))
            .map(|(applied, (began, _))| applied.duration_since(began));
        let now = self.applied.unwrap_or_else(|| self.admitted());
        let foreign_writes = || self.core.waiters().unawaited();
        window.record(
            now,
            &client.recent_write_cost,
            cost,
            latency,
            foreign_writes,
        );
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
        usage.queue_micros = micros(self.queued);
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
        if self.audit.is_some() {
            self.record(if self.is_waiting {
                Outcome::Failed(Status::new(
                    Code::Canceled,
                    "canceled before it was admitted",
                ))
            } else {
                Outcome::Unknown
            });
        }
        if let Some(client) = &self.client {
            // Only the continuation knows the latency of a write whose caller has left.
            self.report_to_window(client);
            if !self.is_continuation {
                client.charge(self.admitted(), &self.key, self.usage());
            }
        }
    }
}

fn failure(status: &Status) -> Outcome {
    match status.code() {
        Code::Unavailable | Code::DeadlineExceeded | Code::Canceled => Outcome::Unknown,
        _ => Outcome::Failed(status.clone()),
    }
}

/// Counts a request that waits, and adds the wait to its total however it ends.
struct Waiting<'a> {
    core: &'a Core,
    total: &'a mut Duration,
    began: Instant,
}

impl<'a> Waiting<'a> {
    fn begin(core: &'a Core, total: &'a mut Duration) -> Self {
        core.metrics().admission().queued.inc();
        Self {
            core,
            total,
            began: Instant::now(),
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let (metrics, waited) = (self.core.metrics().admission(), self.began.elapsed());
        metrics.queued.dec();
        metrics.wait_seconds.inc_by(waited.as_secs_f64());
        *self.total += waited;
    }
}
