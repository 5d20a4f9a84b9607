//! What correct members must agree on.
use bytes::Bytes;
use varve_backend::Bucket;
use varve_mvcc::schema;
use varve_proto::authpb::{Permission, Role, User};
use varve_proto::leasepb::Lease;
use varve_proto::prost::Message as _;

/// A member raises shorter TTLs to a minimum that follows from its election timeout, and is at most this.
const HIGHEST_MINIMUM_TTL: i64 = 75;

/// The part of a row's value that all members must agree on, or the whole value if it does not decode.
pub fn replicated(bucket: Bucket, value: Bytes) -> Bytes {
    if bucket == schema::AUTH_USERS
        && let Ok(mut user) = User::decode(&value[..])
    {
        // etcd 3.4 hashes a password on each member, with a random salt.
        user.password.clear();
        user.encode_to_vec().into()
    } else if bucket == schema::AUTH_ROLES
        && let Ok(mut role) = Role::decode(&value[..])
    {
        // The order of equal keys depends on the Go release that etcd was built with.
        role.key_permission
            .sort_by_cached_key(Permission::encode_to_vec);
        role.encode_to_vec().into()
    } else if bucket == schema::LEASE
        && let Ok(lease) = Lease::decode(&value[..])
    {
        // Whether checkpoints are stored depends on a member's flags.
        Bytes::copy_from_slice(&lease.ttl.max(HIGHEST_MINIMUM_TTL).to_be_bytes())
    } else {
        value
    }
}
