//! Resets the write gate after each election.
//!
//! Writes that were lost with the previous leader hold their tickets until they time out, and would block new writes for
//! that long.
use std::sync::Arc;

use crate::member::core::Core;

pub(super) async fn run(core: Arc<Core>) {
    let mut leaders = core.leader_watch();
    while leaders.changed().await.is_ok() {
        let (leader, _) = *leaders.borrow_and_update();
        if leader != 0 {
            core.admission().writes.reset();
        }
    }
}
