//! Who asks a stepped member, and what an administrator changes about that.
//!
//! Each request names its user, as the certificate of its connection would. So there are no passwords, and no
//! tokens.
use bytes::Bytes;
use varve_proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGrantRoleRequest,
    AuthUserRevokeRoleRequest,
};
use varve_proto::prost::Message as _;
use varve_rpc::{Status, decode, undecodable};
use varve_state::apply::FlatTxn;
use varve_state::apply::access::Access;
use varve_state::apply::request::RequestKind;
use varve_state::auth::Identity;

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
    /// Kind and message of its entry.
    pub(super) fn encode(&self) -> (RequestKind, Bytes) {
        let (kind, message) = match self {
            Self::Enable => (
                RequestKind::AuthEnable,
                AuthEnableRequest {}.encode_to_vec(),
            ),
            Self::Disable => (
                RequestKind::AuthDisable,
                AuthDisableRequest {}.encode_to_vec(),
            ),
            Self::UserAdd(add) => (RequestKind::AuthUserAdd, add.encode_to_vec()),
            Self::UserDelete(delete) => (RequestKind::AuthUserDelete, delete.encode_to_vec()),
            Self::UserChangePassword(change) => {
                (RequestKind::AuthUserChangePassword, change.encode_to_vec())
            }
            Self::UserGrantRole(grant) => (RequestKind::AuthUserGrantRole, grant.encode_to_vec()),
            Self::UserRevokeRole(revoke) => {
                (RequestKind::AuthUserRevokeRole, revoke.encode_to_vec())
            }
            Self::RoleAdd(add) => (RequestKind::AuthRoleAdd, add.encode_to_vec()),
            Self::RoleDelete(delete) => (RequestKind::AuthRoleDelete, delete.encode_to_vec()),
            Self::RoleGrantPermission(grant) => {
                (RequestKind::AuthRoleGrantPermission, grant.encode_to_vec())
            }
            Self::RoleRevokePermission(revoke) => (
                RequestKind::AuthRoleRevokePermission,
                revoke.encode_to_vec(),
            ),
        };
        (kind, message.into())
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
        who: &Identity,
        kind: RequestKind,
        request: &Bytes,
    ) -> Result<(), Status> {
        if !self.seeded.permits_when_proposed() {
            return Ok(());
        }
        let access = self.access(who);
        match kind {
            RequestKind::Put => access.put(&decode(request.clone())?)?,
            RequestKind::DeleteRange => access.delete_range(&decode(request.clone())?)?,
            RequestKind::Txn => {
                let txn = FlatTxn::decode(request).map_err(|error| undecodable(&error))?;
                access.txn(&txn)?;
            }
            _ => {}
        }
        Ok(())
    }
}
