//! Passes the [fence](crate::member::fence) on to the Raft node, the gRPC health service, the metrics and the log.
use std::sync::Arc;

use varve_diagnosis::advice;

use crate::member::core::Core;

pub(crate) async fn run(core: Arc<Core>) {
    let mut verdict = core.fence().subscribe();
    while verdict.wait_for(Option::is_some).await.is_ok() {
        publish(&core, true);
        tracing::error!(
            advice = advice::SCRUB_DIFFERS.text,
            advice_code = advice::SCRUB_DIFFERS.code,
            "this member's data differs from a quorum's; it keeps its vote, but serves no clients and no snapshots"
        );
        drop(verdict.wait_for(Option::is_none).await);
        publish(&core, false);
        tracing::info!(
            on_terminal = tracing::field::Empty,
            "this member is no longer outvoted, and serves clients again"
        );
    }
}

fn publish(core: &Core, is_fenced: bool) {
    core.node().set_fenced(is_fenced);
    core.metrics().faults().outvoted.set(is_fenced.into());
    let count = |pauses: &mut u32| *pauses = if is_fenced { *pauses + 1 } else { *pauses - 1 };
    core.pauses().send_modify(count);
}
