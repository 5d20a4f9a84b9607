//! Requests as entries of the log: their envelope, and why one could not enter.
use bytes::{Bytes, BytesMut};
use varve_proto::rpc::RpcError;
use varve_proto::wire;
use varve_raftnode::RequestError;

use crate::compat_version::CompatVersion;

/// Field numbers of `InternalRaftRequest` that services propose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum RequestKind {
    /// `PutRequest`
    Put = 4,
    /// `DeleteRangeRequest`
    DeleteRange = 5,
    /// `TxnRequest`
    Txn = 6,
    /// `CompactionRequest`
    Compaction = 7,
    /// `LeaseGrantRequest`
    LeaseGrant = 8,
    /// `LeaseRevokeRequest`
    LeaseRevoke = 9,
    /// `AlarmRequest`
    Alarm = 10,
    /// `LeaseCheckpointRequest`
    LeaseCheckpoint = 11,
    /// `AuthEnableRequest`
    AuthEnable = 1000,
    /// `AuthDisableRequest`
    AuthDisable = 1011,
    /// `InternalAuthenticateRequest`
    Authenticate = 1012,
    /// `AuthStatusRequest`
    AuthStatus = 1013,
    /// `AuthUserAddRequest`
    AuthUserAdd = 1100,
    /// `AuthUserDeleteRequest`
    AuthUserDelete = 1101,
    /// `AuthUserGetRequest`
    AuthUserGet = 1102,
    /// `AuthUserChangePasswordRequest`
    AuthUserChangePassword = 1103,
    /// `AuthUserGrantRoleRequest`
    AuthUserGrantRole = 1104,
    /// `AuthUserRevokeRoleRequest`
    AuthUserRevokeRole = 1105,
    /// `AuthUserListRequest`
    AuthUserList = 1106,
    /// `AuthRoleListRequest`
    AuthRoleList = 1107,
    /// `AuthRoleAddRequest`
    AuthRoleAdd = 1200,
    /// `AuthRoleDeleteRequest`
    AuthRoleDelete = 1201,
    /// `AuthRoleGetRequest`
    AuthRoleGet = 1202,
    /// `AuthRoleGrantPermissionRequest`
    AuthRoleGrantPermission = 1203,
    /// `AuthRoleRevokePermissionRequest`
    AuthRoleRevokePermission = 1204,
    /// `ClusterVersionSetRequest`
    ClusterVersionSet = 1300,
    /// `ClusterMemberAttrSetRequest`
    ClusterMemberAttrSet = 1301,
    /// `DowngradeInfoSetRequest`
    DowngradeInfoSet = 1302,
}

impl RequestKind {
    /// The oldest supported release that knows this request. An older one panics when it applies it.
    pub(crate) const fn since(self) -> CompatVersion {
        match self {
            Self::AuthStatus
            | Self::ClusterVersionSet
            | Self::ClusterMemberAttrSet
            | Self::DowngradeInfoSet => CompatVersion::V35,
            _ => CompatVersion::V34,
        }
    }

    /// Whether the request changes the auth store, which only an administrator may do.
    pub const fn changes_auth(self) -> bool {
        matches!(
            self,
            Self::AuthEnable
                | Self::AuthDisable
                | Self::AuthUserAdd
                | Self::AuthUserDelete
                | Self::AuthUserChangePassword
                | Self::AuthUserGrantRole
                | Self::AuthUserRevokeRole
                | Self::AuthRoleAdd
                | Self::AuthRoleDelete
                | Self::AuthRoleGrantPermission
                | Self::AuthRoleRevokePermission
        )
    }

    /// etcd's name of the request, as metrics label it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Put => "Put",
            Self::DeleteRange => "DeleteRange",
            Self::Txn => "Txn",
            Self::Compaction => "Compaction",
            Self::LeaseGrant => "LeaseGrant",
            Self::LeaseRevoke => "LeaseRevoke",
            Self::Alarm => "Alarm",
            Self::LeaseCheckpoint => "LeaseCheckpoint",
            Self::AuthEnable => "AuthEnable",
            Self::AuthDisable => "AuthDisable",
            Self::Authenticate => "Authenticate",
            Self::AuthStatus => "AuthStatus",
            Self::AuthUserAdd => "AuthUserAdd",
            Self::AuthUserDelete => "AuthUserDelete",
            Self::AuthUserGet => "AuthUserGet",
            Self::AuthUserChangePassword => "AuthUserChangePassword",
            Self::AuthUserGrantRole => "AuthUserGrantRole",
            Self::AuthUserRevokeRole => "AuthUserRevokeRole",
            Self::AuthUserList => "AuthUserList",
            Self::AuthRoleList => "AuthRoleList",
            Self::AuthRoleAdd => "AuthRoleAdd",
            Self::AuthRoleDelete => "AuthRoleDelete",
            Self::AuthRoleGet => "AuthRoleGet",
            Self::AuthRoleGrantPermission => "AuthRoleGrantPermission",
            Self::AuthRoleRevokePermission => "AuthRoleRevokePermission",
            Self::ClusterVersionSet => "ClusterVersionSet",
            Self::ClusterMemberAttrSet => "ClusterMemberAttrSet",
            Self::DowngradeInfoSet => "DowngradeInfoSet",
        }
    }
}

/// Field number of the header in `InternalRaftRequest`.
pub(super) const HEADER_FIELD: u32 = 100;

pub fn request_error(error: RequestError) -> RpcError {
    match error {
        RequestError::Stopped => RpcError::Stopped,
        RequestError::LeaderChanged => RpcError::LeaderChanged,
        RequestError::NoLeader => RpcError::NoLeader,
        RequestError::NoTransferee => RpcError::BadLeaderTransferee,
        _ => RpcError::TooManyRequests,
    }
}

/// Encodes an `InternalRaftRequest` around the `size` bytes that `write` appends. Fields are in ascending order, so
/// the header precedes the requests from 1000 on.
pub(crate) fn envelope(
    kind: RequestKind,
    id: u64,
    (user, revision): (&[u8], u64),
    size: usize,
    write: impl FnOnce(&mut BytesMut),
) -> Bytes {
    let field = kind as u32;
    let user_len = match user.len() {
        0 => 0,
        len => wire::len_delimited_size(2, len),
    };
    let header_len = wire::field_size(1, id) + user_len + wire::field_size(3, revision);
    let mut out = BytesMut::with_capacity(
        wire::len_delimited_size(field, size) + wire::len_delimited_size(HEADER_FIELD, header_len),
    );
    if field > HEADER_FIELD {
        put_header(&mut out, header_len, user, revision, id);
    }
    wire::put_len_delimited_head(&mut out, field, size);
    write(&mut out);
    if field < HEADER_FIELD {
        put_header(&mut out, header_len, user, revision, id);
    }
    debug_assert_eq!(
        out.len(),
        out.capacity(),
        "the request reported a wrong size"
    );
    out.freeze()
}

/// Bytes of a name that fit beside a header's other fields.
const LONGEST_SHORT_NAME: usize = 24;

fn put_header(out: &mut BytesMut, len: usize, user: &[u8], revision: u64, id: u64) {
    let mut fields = wire::Short::new()
        .len_delimited_head(HEADER_FIELD, len)
        .uint64(1, id);
    if user.len() > LONGEST_SHORT_NAME {
        fields.len_delimited_head(2, user.len()).put(out);
        out.extend_from_slice(user);
        fields = wire::Short::new();
    } else if !user.is_empty() {
        fields = fields.len_delimited(2, user);
    }
    fields.uint64(3, revision).put(out);
}

/// Whether an entry is a put. Members of any kind propose entries whose first field is the request.
pub(crate) fn is_put(entry: &[u8]) -> bool {
    /// The tag of [`RequestKind::Put`], length-delimited.
    const PUT: u8 = 4 << 3 | 2;
    entry.first() == Some(&PUT)
}

/// Wraps bytes without validating them, as Varve 0.2 did. For tests of the state machine.
#[cfg(test)]
pub(crate) fn encode_request(kind: RequestKind, id: u64, request: &[u8]) -> Bytes {
    envelope(kind, id, (b"", 0), request.len(), |out| {
        out.extend_from_slice(request);
    })
}

#[cfg(test)]
mod tests;
