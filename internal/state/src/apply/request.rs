//! Requests as entries of the log: their envelope, and why one could not enter.
use bytes::{BufMut, Bytes, BytesMut};
use varve_proto::rpc::RpcError;
use varve_proto::wire;
use varve_raftnode::RequestError;

use crate::auth::Identity;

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

/// `InternalRaftRequest` around the client's bytes, with who made the request: fields ascending, so the header
/// precedes the requests from 1000 on.
pub fn encode_request_of(who: &Identity, kind: RequestKind, id: u64, request: &[u8]) -> Bytes {
    let field = kind as u32;
    let user_len = match who.user.len() {
        0 => 0,
        len => wire::len_delimited_size(2, len),
    };
    let header_len = wire::field_size(1, id) + user_len + wire::field_size(3, who.revision);
    let mut out = BytesMut::with_capacity(
        wire::len_delimited_size(field, request.len())
            + wire::len_delimited_size(HEADER_FIELD, header_len),
    );
    if field > HEADER_FIELD {
        put_header(&mut out, header_len, who, id);
    }
    wire::put_len_delimited(&mut out, field, request);
    if field < HEADER_FIELD {
        put_header(&mut out, header_len, who, id);
    }
    debug_assert!(
        out.remaining_mut() > 0 || out.len() == out.capacity(),
        "sized exactly"
    );
    out.freeze()
}

/// Bytes of a name that fit beside a header's other fields.
const LONGEST_SHORT_NAME: usize = 24;

fn put_header(out: &mut BytesMut, len: usize, who: &Identity, id: u64) {
    let mut fields = wire::Short::new()
        .len_delimited_head(HEADER_FIELD, len)
        .uint64(1, id);
    if who.user.len() > LONGEST_SHORT_NAME {
        fields.len_delimited_head(2, who.user.len()).put(out);
        out.extend_from_slice(&who.user);
        fields = wire::Short::new();
    } else if !who.user.is_empty() {
        fields = fields.len_delimited(2, &who.user);
    }
    fields.uint64(3, who.revision).put(out);
}

/// Whether an entry is a put. Members of any kind propose entries whose first field is the request.
pub(crate) fn is_put(entry: &[u8]) -> bool {
    /// The tag of [`RequestKind::Put`], length-delimited.
    const PUT: u8 = 4 << 3 | 2;
    entry.first() == Some(&PUT)
}

/// A request that nobody in particular made.
pub fn encode_request(kind: RequestKind, id: u64, request: &[u8]) -> Bytes {
    encode_request_of(&Identity::default(), kind, id, request)
}

#[cfg(test)]
mod tests;
