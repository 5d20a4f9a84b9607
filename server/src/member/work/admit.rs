//! Takes a request through the rate limit, the gates and the prefix quotas.
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use varve_proto::etcdserverpb::PutRequest;
use varve_proto::rpc::{RpcError, Status};

use super::Work;
use crate::admission::cost::{Demand, READ_SLOT};
use crate::admission::gate::{Claim, Gate, Permit};
use crate::member::core::Core;
use crate::observe::load::Client;
use crate::observe::metrics::Limit;

impl Work {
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
            let _waiting = self.core.metrics().admission().waiting();
            self.audit.is_waiting = true;
            Box::pin(self.timing.queue(tokio::time::sleep(delay))).await;
            self.audit.is_waiting = false;
        }
        Ok(())
    }

    /// Applies the prefix quotas.
    pub(crate) async fn reserve(&mut self, covered: Vec<PutRequest>) -> Result<(), Status> {
        let reservations = self.core.reserve_prefixes(covered).await;
        self.reservations = reservations.inspect_err(|_| self.reject(Limit::PrefixQuota))?;
        Ok(())
    }

    /// Waits until a write may be proposed.
    pub(crate) async fn admit_write(&mut self, demand: Demand) -> Result<(), Status> {
        self.demand = demand;
        let cost = demand.cost();
        self.announce(cost);
        self.release();
        self.audit.is_waiting = true;
        self.ticket = self.core.admission().writes.try_enter(cost);
        if self.ticket.is_none() {
            let queued = self.queue(|core| &core.admission().writes, cost, cost);
            self.ticket = Box::pin(queued).await?.into_ticket();
        }
        self.audit.is_waiting = false;
        Ok(())
    }

    /// Whether the request has waited, so that earlier checks may be out of date.
    pub(crate) fn has_queued(&self) -> bool {
        !self.timing.queued.is_zero()
    }

    /// Takes the write permit, for a call that continues long after its write.
    pub(crate) fn take_permit(&mut self) -> Option<Permit> {
        let ticket = self.ticket.take()?;
        Some(self.core.admission().writes.permit(ticket))
    }

    /// Tells the write window that the client depends on the log.
    pub(super) fn announce(&self, cost: u64) {
        if let (Some(window), Some(client)) = (&self.core.admission().window, &self.client) {
            window.arrived(self.timing.admitted(), &client.recent_write_cost, cost);
        }
    }

    /// Keeps an expensive write's permit for a while. Its response is not delayed.
    pub(super) fn pause(&mut self, waited: Duration, ran: Duration) {
        if let Some(window) = &self.core.admission().window
            && let Some(pause) = window.pause(waited, ran)
            && let Some(permit) = self.take_permit()
        {
            tokio::spawn(async move {
                tokio::time::sleep(pause).await;
                drop(permit);
            });
        }
    }

    pub(super) fn release(&mut self) {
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

    /// Waits until a read may use the disk. As with etcd, a slow disk fails it only if its client gives up.
    pub(crate) async fn admit_disk_read(&self) -> Result<Permit, Status> {
        let rows = self.demand.read_keys.max(1);
        let mut rest = self.continuation();
        rest.request_bytes = self.request_bytes;
        rest.pass(|core| core.admission().disk_reads(rows), 1, rows)
            .await
    }

    /// Waits until a large response, or a part of one, may be built.
    pub(crate) async fn admit_large_response(&mut self, cost: u64) -> Result<Permit, Status> {
        self.pass(|core| &core.admission().large_responses, READ_SLOT, cost)
            .await
    }

    async fn pass(
        &mut self,
        gate: impl Fn(&Core) -> &Arc<Gate>,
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
        gate: impl Fn(&Core) -> &Arc<Gate>,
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
        let waiting = self.core.metrics().admission().waiting();
        let queued = gate.acquire(&client.principal, client.connection, claim);
        let queued = self.timing.queue(queued);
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
}
