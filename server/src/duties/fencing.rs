//! Passes the [fence](crate::member::fence) on to the Raft node, the gRPC health service, the metrics and the log,
//! and removes the learners that an override has left with other data.
use std::sync::Arc;
use std::time::Duration;

use varve_diagnosis::advice;

use crate::member::core::Core;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn run(core: Arc<Core>) {
    let (mut verdict, mut was_fenced) = (core.fence().subscribe(), false);
    loop {
        let is_fenced = verdict.borrow_and_update().is_some();
        // The start has fenced the node, and a forced start may have ended that verdict already.
        core.node().set_fenced(is_fenced);
        if is_fenced != std::mem::replace(&mut was_fenced, is_fenced) {
            publish(&core, is_fenced);
        }
        let overridden = &core.metrics().faults().overridden;
        overridden.set(core.fence().was_overridden().into());
        if !is_fenced {
            remove_rejected_learners(&core).await;
        }
        if verdict.changed().await.is_err() {
            return;
        }
    }
}

/// Completes an override as a forced start does. These learners would serve the rejected data, and could be promoted.
async fn remove_rejected_learners(core: &Core) {
    for id in core.fence().rejected_members() {
        let is_listed = || {
            core.cluster()
                .read()
                .member(id)
                .is_some_and(|it| it.is_learner)
        };
        while is_listed() {
            let member = format!("{id:x}");
            match core.remove_member(id).await {
                Ok(_) => tracing::warn!(member, "removed a learner that has the rejected data"),
                Err(error) => {
                    tracing::warn!(
                        member,
                        ?error,
                        "failed to remove a learner that has the rejected data"
                    );
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }
}

fn publish(core: &Core, is_fenced: bool) {
    core.metrics().faults().outvoted.set(is_fenced.into());
    let count = |pauses: &mut u32| *pauses = if is_fenced { *pauses + 1 } else { *pauses - 1 };
    core.pauses().send_modify(count);
    if is_fenced {
        tracing::error!(
            advice = advice::SCRUB_DIFFERS.text,
            advice_code = advice::SCRUB_DIFFERS.code,
            "this member's data differs from a quorum's; it keeps its vote, but serves no clients and no snapshots"
        );
    } else {
        tracing::info!(
            on_terminal = tracing::field::Empty,
            "this member is no longer outvoted, and serves clients again"
        );
    }
}
