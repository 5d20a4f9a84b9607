//! The request types that can be proposed, and the checks of each.
use bytes::{Bytes, BytesMut};
use varve_proto::authpb::permission;
use varve_proto::etcdserverpb::alarm_request::AlarmAction;
use varve_proto::etcdserverpb::{self as pb, AlarmType};
use varve_proto::prost::{DecodeError, Message};
use varve_proto::rpc::{Method, RpcError};
use varve_proto::{membershippb, wire};

use super::context::{Context, Rejection};
use super::validate;
use crate::apply::request::RequestKind;
use crate::auth::{Identity, RecordKey, is_range};
use crate::compat_version::CompatVersion;

/// Keeps other crates from implementing [`Proposable`].
pub trait Sealed {}

/// A decoded request that has a place in the log.
pub trait Proposable: Sealed + Send + Sync {
    fn kind(&self) -> RequestKind;
    /// Rejects a request that is invalid, or that members might apply differently.
    fn check(&self, who: &Identity, context: &Context<'_>) -> Result<(), Rejection>;
    /// Whether a NOSPACE alarm rejects it.
    fn needs_space(&self) -> bool {
        matches!(self.kind(), RequestKind::Put | RequestKind::LeaseGrant)
    }
    /// The length of the canonical encoding.
    fn size(&self) -> usize;
    /// The part of [`size`](Self::size) that the client did not send.
    fn added_size(&self) -> usize {
        0
    }
    /// Appends the canonical encoding.
    fn write(&self, out: &mut BytesMut);
}

/// Decodes the request of a method that logs it without preparation. Returns `None` for other methods.
pub fn decode(method: Method, message: Bytes) -> Option<Result<Box<dyn Proposable>, DecodeError>> {
    fn boxed<R: Proposable + Message + Default + 'static>(
        message: Bytes,
    ) -> Result<Box<dyn Proposable>, DecodeError> {
        Ok(Box::new(R::decode(message)?))
    }
    Some(match method {
        Method::Put => boxed::<pb::PutRequest>(message),
        Method::DeleteRange => boxed::<pb::DeleteRangeRequest>(message),
        Method::LeaseRevoke => boxed::<pb::LeaseRevokeRequest>(message),
        Method::AuthEnable => boxed::<pb::AuthEnableRequest>(message),
        Method::AuthDisable => boxed::<pb::AuthDisableRequest>(message),
        Method::AuthStatus => boxed::<pb::AuthStatusRequest>(message),
        Method::UserGet => boxed::<pb::AuthUserGetRequest>(message),
        Method::UserList => boxed::<pb::AuthUserListRequest>(message),
        Method::UserDelete => boxed::<pb::AuthUserDeleteRequest>(message),
        Method::UserGrantRole => boxed::<pb::AuthUserGrantRoleRequest>(message),
        Method::UserRevokeRole => boxed::<pb::AuthUserRevokeRoleRequest>(message),
        Method::RoleAdd => boxed::<pb::AuthRoleAddRequest>(message),
        Method::RoleGet => boxed::<pb::AuthRoleGetRequest>(message),
        Method::RoleList => boxed::<pb::AuthRoleListRequest>(message),
        Method::RoleDelete => boxed::<pb::AuthRoleDeleteRequest>(message),
        Method::RoleGrantPermission => boxed::<pb::AuthRoleGrantPermissionRequest>(message),
        Method::RoleRevokePermission => boxed::<pb::AuthRoleRevokePermissionRequest>(message),
        _ => return None,
    })
}

macro_rules! proposable {
    ($($kind:ident: $message:ty $(, $check:ident)?;)*) => {$(
        impl Sealed for $message {}

        impl Proposable for $message {
            fn kind(&self) -> RequestKind {
                RequestKind::$kind
            }

            #[allow(unused_variables, reason = "most requests have no check")]
            fn check(&self, who: &Identity, context: &Context<'_>) -> Result<(), Rejection> {
                $($check(self, who, context)?;)?
                Ok(())
            }

            fn size(&self) -> usize {
                self.encoded_len()
            }

            fn write(&self, out: &mut BytesMut) {
                self.encode_raw(out);
            }
        }
    )*};
}

proposable! {
    DeleteRange: pb::DeleteRangeRequest, check_delete;
    LeaseRevoke: pb::LeaseRevokeRequest, check_revoke;
    Alarm: pb::AlarmRequest, check_alarm;
    AuthUserAdd: pb::AuthUserAddRequest, check_user_add;
    AuthUserChangePassword: pb::AuthUserChangePasswordRequest, check_password_change;
    AuthRoleGrantPermission: pb::AuthRoleGrantPermissionRequest, check_grant;
    Authenticate: pb::InternalAuthenticateRequest;
    Compaction: pb::CompactionRequest;
    LeaseGrant: pb::LeaseGrantRequest;
    LeaseCheckpoint: pb::LeaseCheckpointRequest;
    AuthEnable: pb::AuthEnableRequest;
    AuthDisable: pb::AuthDisableRequest;
    AuthStatus: pb::AuthStatusRequest;
    AuthUserDelete: pb::AuthUserDeleteRequest;
    AuthUserGet: pb::AuthUserGetRequest;
    AuthUserGrantRole: pb::AuthUserGrantRoleRequest;
    AuthUserRevokeRole: pb::AuthUserRevokeRoleRequest;
    AuthUserList: pb::AuthUserListRequest;
    AuthRoleList: pb::AuthRoleListRequest;
    AuthRoleAdd: pb::AuthRoleAddRequest, check_role_add;
    AuthRoleDelete: pb::AuthRoleDeleteRequest;
    AuthRoleGet: pb::AuthRoleGetRequest;
    AuthRoleRevokePermission: pb::AuthRoleRevokePermissionRequest;
    ClusterVersionSet: membershippb::ClusterVersionSetRequest;
    ClusterMemberAttrSet: membershippb::ClusterMemberAttrSetRequest;
    DowngradeInfoSet: membershippb::DowngradeInfoSetRequest;
}

impl Sealed for pb::PutRequest {}

impl Proposable for pb::PutRequest {
    fn kind(&self) -> RequestKind {
        RequestKind::Put
    }

    fn check(&self, _: &Identity, _: &Context<'_>) -> Result<(), Rejection> {
        validate::put(self).map_err(Rejection::Invalid)
    }

    fn size(&self) -> usize {
        self.encoded_len()
    }

    /// Writes the same bytes as prost, without changing the reference counts of the key and the value.
    fn write(&self, out: &mut BytesMut) {
        let Self {
            key,
            value,
            lease,
            prev_kv,
            ignore_value,
            ignore_lease,
        } = self;
        for (field, bytes) in [(1, key), (2, value)] {
            if !bytes.is_empty() {
                wire::put_len_delimited(out, field, bytes);
            }
        }
        wire::put_int64(out, 3, *lease);
        wire::put_bool(out, 4, *prev_kv);
        wire::put_bool(out, 5, *ignore_value);
        wire::put_bool(out, 6, *ignore_lease);
    }
}

fn check_delete(
    delete: &pb::DeleteRangeRequest,
    who: &Identity,
    context: &Context<'_>,
) -> Result<(), Rejection> {
    validate::delete_range(delete).map_err(Rejection::Invalid)?;
    if context.may_skip_permissions() {
        context.check_access(who, |access| access.delete_range(delete))?;
    }
    Ok(())
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "all checks have one signature"
)]
fn check_revoke(
    revoke: &pb::LeaseRevokeRequest,
    who: &Identity,
    context: &Context<'_>,
) -> Result<(), Rejection> {
    if context.may_skip_permissions() {
        context.check_access(who, |access| access.lease_revoke(revoke.id))?;
    }
    Ok(())
}

/// Only etcd 3.4 stores an alarm of type NONE, and etcd 3.5 panics on an unknown type.
fn check_alarm(alarm: &pb::AlarmRequest, _: &Identity, _: &Context<'_>) -> Result<(), Rejection> {
    match (AlarmAction::try_from(alarm.action), alarm.alarm()) {
        (Err(_), _) | (Ok(AlarmAction::Activate), AlarmType::None) => {
            Err(Rejection::Invalid(RpcError::NotCapable))
        }
        _ => Ok(()),
    }
}

fn check_user_add(
    add: &pb::AuthUserAddRequest,
    _: &Identity,
    _: &Context<'_>,
) -> Result<(), Rejection> {
    RecordKey::new(add.name.as_bytes())
        .map(drop)
        .map_err(Rejection::Invalid)
}

fn check_role_add(
    add: &pb::AuthRoleAddRequest,
    _: &Identity,
    _: &Context<'_>,
) -> Result<(), Rejection> {
    RecordKey::new(add.name.as_bytes())
        .map(drop)
        .map_err(Rejection::Invalid)
}

/// Without the plaintext, etcd 3.4 sets the empty password, and later releases set the hash.
fn check_password_change(
    change: &pb::AuthUserChangePasswordRequest,
    _: &Identity,
    context: &Context<'_>,
) -> Result<(), Rejection> {
    if context.oldest == CompatVersion::V34 && change.password.is_empty() {
        return Err(Rejection::Invalid(RpcError::NotCapable));
    }
    Ok(())
}

/// etcd before 3.4.25 panics without a permission, and before 3.4.25 and 3.5.8 it stores an invalid range. Varve 0.2
/// reads an unknown type as READ, for which etcd grants nothing.
fn check_grant(
    grant: &pb::AuthRoleGrantPermissionRequest,
    who: &Identity,
    context: &Context<'_>,
) -> Result<(), Rejection> {
    let error = match &grant.perm {
        None => RpcError::PermissionNotGiven,
        Some(perm)
            if is_range(&perm.key, &perm.range_end)
                && permission::Type::try_from(perm.perm_type).is_ok() =>
        {
            return Ok(());
        }
        Some(_) => RpcError::InvalidAuthMgmt,
    };
    context.check_admin(who)?;
    Err(Rejection::Invalid(error))
}
