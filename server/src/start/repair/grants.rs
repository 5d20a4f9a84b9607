//! Detects a WAL whose result depends on the build of etcd that applied it.
//!
//! A repeated grant replaces a permission only if that one is the first with its key, and Go releases sort equal keys differently.
use std::collections::HashMap;

use varve_proto::authpb::Permission;
use varve_proto::etcdserverpb::InternalRaftRequest;
use varve_proto::prost::Message as _;
use varve_proto::raftpb::Entry;

pub(super) const AMBIGUOUS: &str = "it has grants that old releases apply differently";

/// Every Go release sorts this many permissions stably.
const STABLE_LEN: usize = 6;

/// Equal roles today would not show that each request in between was authorized alike.
pub(super) fn depend_on_order(entries: &[Entry]) -> bool {
    let mut roles = HashMap::<String, Vec<Permission>>::new();
    let mut grants = entries.iter().filter_map(|entry| {
        let grant = InternalRaftRequest::decode(entry.data.clone()?)
            .ok()?
            .auth_role_grant_permission?;
        Some((grant.name, grant.perm?))
    });
    grants.any(|(role, new)| {
        let earlier = roles.entry(role).or_default();
        let has = |is_same| {
            earlier
                .iter()
                .any(|old| old.key == new.key && (old.range_end == new.range_end) == is_same)
        };
        let is_ambiguous = earlier.len() > STABLE_LEN && has(true) && has(false);
        earlier.push(new);
        is_ambiguous
    })
}
