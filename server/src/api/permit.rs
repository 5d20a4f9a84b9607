//! Which calls need whom, before their request is looked at.
//!
//! What depends on keys is checked where the keys are known: by the services for reads, by the apply thread
//! for writes (`apply::access`). Source: etcd `server/etcdserver/api/v3rpc` of 3.6.17.

use bytes::Bytes;
use varve_proto::etcdserverpb::AlarmRequest;
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::rpc::{Method, Status};
use varve_rpc::{RequestCtx, decode};

use super::denials;
use crate::member::core::Core;

/// Who may call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Caller {
    /// Everybody; the keys of the request may need permissions.
    Anybody,
    /// Whoever says who he is.
    User,
    /// A user with the role root.
    Admin,
    /// A user who only looks at alarms; one with the role root changes them.
    ByAlarmAction,
}

/// Refuses callers that may not make this call at all. Free while authentication is off.
pub(super) async fn check(core: &Core, ctx: &RequestCtx, message: &Bytes) -> Result<(), Status> {
    let caller = caller(ctx.method);
    if caller == Caller::Anybody || !core.auth().is_enabled() {
        return Ok(());
    }
    // Patroni lists members this way before it logs in. etcd allows it unless the request passed through the JSON
    // gateway with an `Accept` header.
    if ctx.method == Method::MemberList && core.has_only_a_certificate(ctx) {
        return Ok(());
    }
    let only_looks = caller == Caller::ByAlarmAction
        && decode::<AlarmRequest>(message.clone())?.action() == AlarmAction::Get;
    if caller == Caller::User || only_looks {
        core.require_user(ctx).await
    } else if ctx.method == Method::Compact {
        denials::check_compact(core, ctx).await
    } else {
        core.require_admin(ctx).await
    }
}

const fn caller(method: Method) -> Caller {
    match method {
        Method::Compact
        | Method::MemberAdd
        | Method::MemberRemove
        | Method::MemberUpdate
        | Method::MemberPromote
        | Method::Defragment
        | Method::Hash
        | Method::HashKv
        | Method::Snapshot
        | Method::MoveLeader
        | Method::Downgrade => Caller::Admin,
        Method::Alarm => Caller::ByAlarmAction,
        Method::LeaseGrant
        | Method::LeaseRevoke
        | Method::LeaseTimeToLive
        | Method::MemberList
        | Method::Status => Caller::User,
        _ => Caller::Anybody,
    }
}
