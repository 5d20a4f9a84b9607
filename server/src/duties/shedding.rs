//! Makes the gRPC health service report `NOT_SERVING` while the disk is stuck.
use std::sync::Arc;

use crate::member::core::Core;

pub(crate) async fn run(core: Arc<Core>) {
    let mut shedding = core.shedding().clone();
    while shedding.wait_for(|shedding| *shedding).await.is_ok() {
        core.pauses().send_modify(|pauses| *pauses += 1);
        drop(shedding.wait_for(|shedding| !shedding).await);
        core.pauses().send_modify(|pauses| *pauses -= 1);
    }
}
