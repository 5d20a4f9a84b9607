//! Revokes leases that ran out, and tells the members how long others have left; only the leader does,
//! through the log.
//!
//! # Invariants
//! 1. A leader that stood still makes sure that it still leads before it revokes, and its revocations enter
//!    the log in its own term only: its successor may have renewed what ran out here.
//!
//! Source of the figures: etcd `server/lease/lessor.go` and `server/etcdserver/server.go`.
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::Fuse;
use tokio::task::JoinSet;
use tokio::time::Instant;
use varve_mvcc::store::Lessor;
use varve_proto::etcdserverpb::LeaseRevokeRequest;
use varve_proto::rpc::Code;
use varve_raftnode::Node;

use crate::member::core::Core;
use crate::member::handover::Handover;
use crate::member::work::Work;
use crate::observe::audit::Subject;
use crate::observe::metrics::Action;
use crate::peers::routes::{self, LeasesRequest};
use crate::seeded::RecoveryBug;

/// How often expired leases are looked for.
const INTERVAL: Duration = Duration::from_millis(500);
/// Leases revoked per look.
const BATCH: usize = 500;
/// Revokes under way at once.
const CONCURRENT: usize = 16;

/// Whose duty the leases are.
#[derive(Debug, Default)]
struct Duty {
    /// The term in which this member leads.
    led: Option<u64>,
    /// The last leader other than this member, and its term.
    other: (u64, u64),
}

impl Duty {
    /// Takes the leases over, or gives them up, as the leader as last heard of (its id and term) says.
    /// The term in which this member keeps them now.
    fn observe(
        &mut self,
        leader: (u64, u64),
        own: u64,
        (lessor, handover, node): (&Lessor, &Handover, &Node),
        extend: Duration,
    ) -> Option<u64> {
        let (id, term) = leader;
        let leads = (id == own).then_some(term);
        if leads != self.led {
            // Also when it leads again: another member kept the leases in between.
            match (leads, self.led) {
                (Some(_), _) => lessor.promote(extend),
                // After an election, clients may have been unable to renew, so their leases get their full time again.
                (None, Some(ended)) if node.published().transferred_leadership(ended) => {
                    handover.record(ended, lessor);
                }
                (None, _) => lessor.demote(),
            }
            self.led = leads;
        }
        if id != 0 && id != own {
            self.other = leader;
        }
        leads
    }

    /// The leader of the term immediately before the one that this member leads in, and that term.
    fn predecessor(&self) -> Option<(u64, u64)> {
        Some(self.other).filter(|(_, term)| Some(term + 1) == self.led)
    }
}

/// Tells what long leases have left, so that the next leader does not begin them anew.
async fn checkpoint(core: &Core, term: u64) {
    let commit = |request| core.process_in_term(request, term);
    let committed = core.checkpoints.commit_due(core.store().lessor(), commit);
    if let Err(error) = committed.await {
        tracing::warn!(%error, "failed to checkpoint leases");
    }
}

/// Revokes a lease that ran out.
async fn revoke(core: Arc<Core>, id: i64, term: u64) {
    let request = LeaseRevokeRequest { id };
    let mut work = Work::new(&core, Instant::now());
    let revoked = match core.propose_own_in_term(&request, term) {
        Ok(proposal) => {
            work.audit.subject = core.audit().map(|_| Subject::LeaseExpiry(id));
            work.apply(proposal).await
        }
        Err(status) => Err(status),
    };
    match revoked {
        Ok(_) => core.metrics().lease_expired(),
        // A client revoked it first.
        Err(error) if error.code() == Code::NotFound => {}
        // It comes up again after the lessor's retry time.
        Err(error) => {
            tracing::warn!(lease_id = %format_args!("{id:016x}"), %error,
                "failed to revoke an expired lease");
        }
    }
}

/// Fetches the remaining times from the previous leader, which has them only after a leadership transfer.
async fn fetch_remaining(core: &Core, (id, term): (u64, u64)) -> Option<Vec<(i64, Duration)>> {
    core.linearizable_read().await.ok()?;
    // Before the read, this member may not have applied the last grants.
    if core.store().lessor().counts().leases == 0 {
        return None;
    }
    let member = core.cluster().read().member(id).cloned()?;
    let body = LeasesRequest {
        term,
        index: core.raft_status().applied_index,
    };
    let mut request = routes::request(routes::LEASES, core.header().cluster_id, &body);
    let _ticket = core.peer_client().tickets.attach(&mut request);
    let leases: Vec<(i64, u64)> = core
        .peer_client()
        .call_member(&member, request, core.config().request_timeout())
        .await
        .ok()??;
    Some(
        leases
            .into_iter()
            .map(|(id, ms)| (id, Duration::from_millis(ms)))
            .collect(),
    )
}

fn adopt(core: &Core, remaining: &[(i64, Duration)]) {
    if !remaining.is_empty() {
        core.store().lessor().adopt(remaining);
        core.metrics().faults().count(Action::LeaseHandover);
        tracing::info!(
            leases = remaining.len(),
            "adopted the remaining lease times from the previous leader"
        );
    }
}

/// The duty.
pub(crate) async fn run(core: Arc<Core>) {
    let mut revoking = JoinSet::new();
    let mut leader = core.leader_watch();
    let mut duty = Duty::default();
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut fetching = std::pin::pin!(Fuse::terminated());
    loop {
        tokio::select! {
            biased;
            remaining = &mut fetching => adopt(&core, &Option::<Vec<_>>::unwrap_or_default(remaining)),
            changed = leader.changed() => if changed.is_err() { return },
            _ = ticks.tick() => {}
        }
        let now = *leader.borrow_and_update();
        let extend = core.config().election_timeout;
        let before = duty.led;
        let kept = duty.observe(
            now,
            core.member_id(),
            (core.store().lessor(), core.handover(), core.node()),
            extend,
        );
        if kept != before {
            // Times that were requested for an earlier promotion must not be adopted.
            let predecessor = duty
                .predecessor()
                .filter(|_| core.config().automation.lease_handover)
                .filter(|_| {
                    !RecoveryBug::LeasesCountedEarly.is_enabled()
                        || core.store().lessor().counts().leases > 0
                });
            #[cfg(feature = "stepped")]
            core.handover().predecessor.lock().clone_from(&predecessor);
            fetching.set(predecessor.map_or_else(Fuse::terminated, |predecessor| {
                fetch_remaining(&core, predecessor).fuse()
            }));
        }
        let Some(term) = kept else { continue };
        // The work can wait for a quorum until its timeout. The lessor must be demoted at once all the same.
        let mut next = leader.clone();
        tokio::select! {
            biased;
            _ = next.changed() => {}
            () = expire(&core, term, &mut revoking) => {}
        }
    }
}

/// Checkpoints the leases that are due, and begins to revoke those that have expired.
async fn expire(core: &Arc<Core>, term: u64, revoking: &mut JoinSet<()>) {
    // Revocations are bound to the term, so they need no recent quorum.
    let is_fresh = core.node().is_leader_fresh() || core.seeded().revokes_in_any_term();
    if !is_fresh && !core.ensure_leadership().await {
        return;
    }
    if core.config().lease_checkpoints.enabled {
        checkpoint(core, term).await;
    }
    for id in core.store().lessor().expired(BATCH) {
        if revoking.len() >= CONCURRENT {
            // `revoke` logs its own failures.
            drop(revoking.join_next().await);
        }
        revoking.spawn(revoke(Arc::clone(core), id, term));
    }
}
