//! Records denied compactions. A client that compacts in the background only logs the error, while the database grows.
//!
//! Kubernetes' API server first updates `compact_rev_key`, and then compacts. Its role decides which of them is denied.
use bytes::Bytes;
use varve_proto::etcdserverpb::PutRequest;
use varve_rpc::{Code, RequestCtx, RpcError, Status};
use varve_state::auth::Identity;

use crate::member::core::Core;
use crate::member::quota::COMPACTOR_KEY;
use crate::observe::metrics::Compactor;

/// Whether authentication is enabled, and `user` exists without the root role.
fn lacks_root(core: &Core, user: &Bytes) -> bool {
    let who = Identity {
        user: user.clone(),
        revision: core.auth().revision(),
    };
    core.auth().rules().check_admin(&who) == Err(RpcError::PermissionDenied)
}

/// Rejects a `Compact` call without the root role.
pub(super) async fn check_compact(core: &Core, ctx: &RequestCtx) -> Result<(), Status> {
    let who = core.identify(ctx).await?;
    let verdict = core.auth().rules().check_admin(&who);
    if verdict == Err(RpcError::PermissionDenied) {
        let update = PutRequest {
            key: Bytes::from_static(COMPACTOR_KEY),
            ..PutRequest::default()
        };
        let has_key = core.store().read().range_size(COMPACTOR_KEY, b"").keys > 0;
        let compactor = if has_key && core.access(&who).put(&update).is_ok() {
            Compactor::Kubernetes
        } else {
            Compactor::Other
        };
        core.metrics().denials().record(compactor, &who.user);
    }
    Ok(verdict?)
}

/// The transaction that precedes Kubernetes' compaction has failed.
pub(super) fn compactor_failed(core: &Core, who: &Identity, error: &Status) {
    if error.code() == Code::PermissionDenied && lacks_root(core, &who.user) {
        let denials = core.metrics().denials();
        denials.record(Compactor::Kubernetes, &who.user);
    }
}

/// Called for each scrape, so that the metric falls as soon as a user has the role.
pub(super) fn refresh(core: &Core) {
    let denials = core.metrics().denials();
    denials.refresh(|user| lacks_root(core, user));
}
