//! Who asks a stepped member, and what an administrator changes about that.
//!
//! Each request names its user, as the certificate of its connection would. So there are no passwords, and no
//! tokens.
use varve_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGrantPermissionRequest,
    AuthRoleRevokePermissionRequest, AuthUserAddRequest, AuthUserChangePasswordRequest,
    AuthUserDeleteRequest, AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest,
};
use varve_proto::prost::Message as _;
use varve_proto::rpc::Method;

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
    pub(super) fn encode(&self) -> (Method, Vec<u8>) {
        match self {
            Self::Enable => (Method::AuthEnable, Vec::new()),
            Self::Disable => (Method::AuthDisable, Vec::new()),
            Self::UserAdd(request) => (Method::UserAdd, request.encode_to_vec()),
            Self::UserDelete(request) => (Method::UserDelete, request.encode_to_vec()),
            Self::UserChangePassword(request) => {
                (Method::UserChangePassword, request.encode_to_vec())
            }
            Self::UserGrantRole(request) => (Method::UserGrantRole, request.encode_to_vec()),
            Self::UserRevokeRole(request) => (Method::UserRevokeRole, request.encode_to_vec()),
            Self::RoleAdd(request) => (Method::RoleAdd, request.encode_to_vec()),
            Self::RoleDelete(request) => (Method::RoleDelete, request.encode_to_vec()),
            Self::RoleGrantPermission(request) => {
                (Method::RoleGrantPermission, request.encode_to_vec())
            }
            Self::RoleRevokePermission(request) => {
                (Method::RoleRevokePermission, request.encode_to_vec())
            }
        }
    }
}
