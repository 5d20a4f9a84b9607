//! Lease checkpoints, which tell the next leader how long a lease has left, and the renewals that make them obsolete.
//!
//! `commit` proposes a `LeaseCheckpointRequest` in the leader's term, and waits until it is applied.
use std::collections::BTreeSet;

use tokio::sync::watch;
use varve_machine::apply::Applied;
use varve_mvcc::store::Lessor;
use varve_proto::etcdserverpb::{LeaseCheckpoint, LeaseCheckpointRequest};
use varve_proto::rpc::Status;

use crate::seeded::RecoveryBug;

/// Checkpoints in one entry.
const BATCH: usize = 1000;

#[derive(Debug, Default)]
pub(crate) struct Checkpoints {
    /// The leases whose checkpoints are being proposed.
    in_flight: watch::Sender<BTreeSet<i64>>,
}

/// Releases the waiting renewals, even if the commit is canceled.
struct ClearOnDrop<'a>(&'a watch::Sender<BTreeSet<i64>>);

impl Drop for ClearOnDrop<'_> {
    fn drop(&mut self) {
        self.0.send_modify(BTreeSet::clear);
    }
}

impl Checkpoints {
    /// Commits the checkpoints that are due. Only one call may run at a time.
    pub(crate) async fn commit_due<F: Future<Output = Result<Applied, Status>>>(
        &self,
        lessor: &Lessor,
        commit: impl FnOnce(LeaseCheckpointRequest) -> F,
    ) -> Result<(), Status> {
        let mut due = Vec::new();
        self.in_flight.send_if_modified(|in_flight| {
            due = lessor.due_checkpoints(BATCH);
            in_flight.extend(due.iter().map(|lease| lease.id));
            false
        });
        if due.is_empty() {
            return Ok(());
        }
        let request = request_for(due.iter().map(|lease| (lease.id, lease.remaining_ttl)));
        let _clear = ClearOnDrop(&self.in_flight);
        commit(request).await.map(drop)
    }

    /// Renews a lease, and returns once no checkpoint in the log can shorten it under the next leader.
    pub(crate) async fn renew<F: Future<Output = Result<Applied, Status>>>(
        &self,
        lessor: &Lessor,
        id: i64,
        commit: impl Fn(LeaseCheckpointRequest) -> F,
    ) -> Result<varve_mvcc::Result<i64>, Status> {
        if RecoveryBug::RenewalKeepsCheckpoint.is_enabled() {
            return Ok(lessor.renew(id));
        }
        loop {
            if lessor.has_checkpoint(id) && lessor.is_primary() {
                commit(request_for([(id, 0)])).await?;
            }
            let renewed = lessor.renew(id);
            let is_in_flight = self.in_flight.borrow().contains(&id);
            if renewed.is_err() || !is_in_flight && !lessor.has_checkpoint(id) {
                return Ok(renewed);
            }
            let mut in_flight = self.in_flight.subscribe();
            drop(in_flight.wait_for(|ids| !ids.contains(&id)).await);
        }
    }
}

fn request_for(remaining: impl IntoIterator<Item = (i64, i64)>) -> LeaseCheckpointRequest {
    let checkpoint = |(id, remaining_ttl)| LeaseCheckpoint { id, remaining_ttl };
    let checkpoints = remaining.into_iter().map(checkpoint).collect();
    LeaseCheckpointRequest { checkpoints }
}

#[cfg(test)]
mod tests;
