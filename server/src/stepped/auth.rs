//! Who asks a stepped member, and what an administrator changes about that.
//!
//! Each request names its user, as the certificate of its connection would. So there are no passwords, and no
//! tokens.
use varve_proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGrantRoleRequest,
    AuthUserRevokeRoleRequest,
};
use varve_rpc::RpcError;
use varve_state::apply::access::Access;
use varve_state::auth::Identity;
use varve_state::propose::Proposable;

use super::Shared;

/// The user, and the role, that may do everything.
pub const ROOT: &str = "root";

/// A change of users, roles and permissions.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "etcd's own requests")]
pub enum AuthRequest {
    Enable,
    Disable,
    UserAdd(AuthUserAddRequest),
    UserDelete(AuthUserDeleteRequest),
    UserChangePassword(AuthUserChangePasswordRequest),
    UserGrantRole(AuthUserGrantRoleRequest),
    UserRevokeRole(AuthUserRevokeRoleRequest),
    RoleAdd(AuthRoleAddRequest),
    RoleDelete(AuthRoleDeleteRequest),
    RoleGrantPermission(AuthRoleGrantPermissionRequest),
    RoleRevokePermission(AuthRoleRevokePermissionRequest),
}

impl AuthRequest {
    pub(super) fn as_request(&self) -> &dyn Proposable {
        match self {
            Self::Enable => &AuthEnableRequest {},
            Self::Disable => &AuthDisableRequest {},
            Self::UserAdd(request) => request,
            Self::UserDelete(request) => request,
            Self::UserChangePassword(request) => request,
            Self::UserGrantRole(request) => request,
            Self::UserRevokeRole(request) => request,
            Self::RoleAdd(request) => request,
            Self::RoleDelete(request) => request,
            Self::RoleGrantPermission(request) => request,
            Self::RoleRevokePermission(request) => request,
        }
    }
}

impl Shared {
    /// What `who` may do, by the rules as they are now.
    pub(super) fn access<'a>(&'a self, who: &'a Identity) -> Access<'a> {
        Access::new(&self.auth, self.store.lessor(), who)
    }

    /// The first half of a seeded bug: permission is asked for where a request is proposed.
    pub(super) fn check_early(
        &self,
        user: &str,
        check: impl FnOnce(&Access<'_>) -> Result<(), RpcError>,
    ) -> Result<(), RpcError> {
        if !self.seeded.permits_when_proposed() {
            return Ok(());
        }
        check(&self.access(&self.auth.certified(user)))
    }
}
