//! The calls that a [fenced](crate::member::fence) member refuses.
use varve_proto::rpc::{Code, Kind, Method, OUTVOTED, Status};
use varve_rpc::RequestCtx;

use crate::member::core::Core;
use crate::seeded::RecoveryBug;

/// etcd's Go client repeats a write on its next endpoint after this message, because no server has executed it
/// (`isSafeRetryMutableRPC`). It repeats reads and streams after any `Unavailable`.
const NOT_SENT: &str = "there is no connection available";

/// Whether the member must not serve `method` now. What remains lets an operator examine it.
pub(super) fn forbids(core: &Core, method: Method) -> bool {
    if !core.fence().is_set() || RecoveryBug::OutvotedMemberServes.is_enabled() {
        return false;
    }
    match method {
        Method::Status | Method::HealthCheck | Method::HealthList | Method::HealthWatch => false,
        // This member's users decide who may call these, and its tokens are valid on all members.
        Method::Authenticate
        | Method::Alarm
        | Method::Defragment
        | Method::Hash
        | Method::HashKv
        | Method::MemberList
        | Method::MoveLeader => core.fence().verdict().is_some_and(|it| it.auth_differs),
        _ => true,
    }
}

/// The response to a call that has not been executed.
pub(super) fn refusal(ctx: &RequestCtx) -> Status {
    let agent = ctx
        .headers
        .get("user-agent")
        .and_then(|it| it.to_str().ok());
    let is_go = agent.is_some_and(|agent| agent.contains("grpc-go/"));
    let may_write = ctx.method.kind() == Kind::Unary && ctx.method != Method::Range;
    let text = if is_go && may_write {
        NOT_SENT
    } else {
        OUTVOTED
    };
    Status::new(Code::Unavailable, text)
}

/// Returns once a stream of `method` has to end.
pub(super) async fn ends_stream(core: &Core, method: Method) {
    core.fence().wait().await;
    if !forbids(core, method) {
        std::future::pending::<()>().await;
    }
}
