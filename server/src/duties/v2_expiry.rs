//! Deletes keys of the v2 API whose time is over. Only the leader does, through the log, so that all members delete
//! the same keys in the same order.
//!
//! Keys expire on every member whether or not it serves the v2 API: others may.
//!
//! Source: etcd 3.4 `etcdserver/server.go` (sync).
use std::sync::Arc;
use std::time::Duration;

use varve_machine::propose::Proposal;
use varve_v2store::{Request, Store, Time};

use crate::member::core::Core;
use crate::runtime::system_time;

/// How often expired keys are looked for.
const INTERVAL: Duration = Duration::from_millis(500);

/// The duty.
pub(crate) async fn run(core: Arc<Core>) {
    let leader = core.leader_watch();
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let (id, term) = *leader.borrow();
        let due = due(&core.v2().read(), system_time().into());
        let Some(mut request) = due.filter(|_| id == core.member_id()) else {
            continue;
        };
        request.id = core.next_request_id();
        // From 3.6 on, v2 keys are unreachable and stay as they are.
        let Ok(proposal) = Proposal::v2(&request, core.cluster_version().as_deref()) else {
            continue;
        };
        if let Err(error) = core.replicate(proposal, Some(term)).await {
            tracing::warn!(%error, "failed to delete expired v2 keys");
        }
    }
}

/// The request that deletes what has expired by now, without an id; `None` while there is nothing.
///
/// etcd's leader proposes it as soon as any key has a TTL, which fills the log and deletes nothing sooner.
fn due(store: &Store, now: Time) -> Option<Request> {
    let next = store.next_expiry()?;
    (next <= now).then(|| Request {
        method: "SYNC".into(),
        time: now.unix_nanos(),
        ..Request::default()
    })
}
