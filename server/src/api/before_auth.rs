//! The calls that a member refuses while it [waits for authentication](Core::awaits_auth) to be enabled.
use varve_proto::rpc::{Code, Method, RpcError, Status};

use crate::member::core::{AWAITS_AUTH, Core};

/// What remains is enough to form the cluster, to check it and to enable authentication.
pub(super) fn check(core: &Core, method: Method) -> Result<(), Status> {
    if !core.awaits_auth() || method.service() == Method::AuthEnable.service() {
        return Ok(());
    }
    match method {
        Method::Alarm
        | Method::HealthCheck
        | Method::HealthList
        | Method::HealthWatch
        | Method::MemberAdd
        | Method::MemberList
        | Method::MemberPromote
        | Method::Status => Ok(()),
        // Setup scripts wait for `etcdctl endpoint health`, which takes exactly this error for a healthy member.
        Method::Range => Err(RpcError::PermissionDenied.into()),
        _ => Err(Status::new(Code::PermissionDenied, AWAITS_AUTH)),
    }
}
