//! Raises the NOSPACE alarm when an applied entry went beyond this member's quota: a follower's database
//! may be full while nobody asks that member for anything.
//!
//! Those who wait for such an entry are told after the alarm stands in the log, so that nobody is
//! refused at one member and served at another afterwards (etcd does the same in its apply loop).
use std::sync::Arc;

use varve_machine::apply::waiters::Held;

use crate::member::core::Core;

/// The duty.
pub(crate) async fn run(core: Arc<Core>) {
    loop {
        let held = core.waiters().exceeded().await;
        if !core.is_out_of_space() && !core.is_passive_learner() && !makes_room(&core).await {
            core.log_quota_exceeded();
            if let Err(status) = core.raise_no_space().await {
                // The next entry beyond the quota tries again.
                tracing::warn!(error = %status, "failed to raise the NOSPACE alarm");
            }
        }
        held.into_iter().for_each(Held::tell);
    }
}

/// Whether the database is within its quota once it is compressed. If that fails, only the alarm keeps other members'
/// writes from filling the disk.
async fn makes_room(core: &Core) -> bool {
    let quota = core.config().quota_bytes().unwrap_or(u64::MAX);
    let used = core.compress_database().await;
    used.is_some_and(|used| used < quota)
}
