//! Records denied compactions. A client that compacts in the background only logs the error, while the database grows.
//!
//! Kubernetes' API server first updates `compact_rev_key`, and then compacts. Its role decides which of them is denied.
use bytes::Bytes;
use varve_machine::auth::Identity;
use varve_proto::etcdserverpb::PutRequest;
use varve_proto::rpc::{Code, RpcError, Status};
use varve_rpc::RequestCtx;

use crate::member::core::Core;
use crate::member::quota::COMPACTOR_KEY;
use crate::observe::metrics::Compactor;

/// Whether authentication is enabled, and `user` lacks the root role. A certificate can name a user that does not exist.
fn lacks_root(core: &Core, user: &Bytes) -> bool {
    let who = Identity {
        user: user.clone(),
        revision: core.auth().revision(),
    };
    core.auth().rules().check_admin(&who).is_err()
}

/// Whether the caller has a valid token or certificate. An anonymous one must not be able to raise an alert.
fn is_verified(core: &Core, ctx: &RequestCtx, who: &Identity) -> bool {
    !who.user.is_empty() || core.has_only_a_certificate(ctx)
}

/// Rejects a `Compact` call without the root role.
pub(super) async fn check_compact(core: &Core, ctx: &RequestCtx) -> Result<(), Status> {
    let who = core.identify(ctx).await?;
    let verdict = core.auth().rules().check_admin(&who);
    if verdict.is_err() && is_verified(core, ctx, &who) {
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
pub(super) fn compactor_failed(core: &Core, ctx: &RequestCtx, who: &Identity, error: &Status) {
    let is_refusal =
        error.code() == Code::PermissionDenied || error.message() == RpcError::UserEmpty.text();
    if is_refusal && is_verified(core, ctx, who) && lacks_root(core, &who.user) {
        let denials = core.metrics().denials();
        denials.record(Compactor::Kubernetes, &who.user);
    }
}

/// Called for each scrape, so that the metric falls as soon as a user has the role.
pub(super) fn refresh(core: &Core) {
    let denials = core.metrics().denials();
    denials.refresh(|user| lacks_root(core, user));
}
