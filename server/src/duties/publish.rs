//! What a member tells the cluster of itself through the log: its attributes and the cluster version.
//!
//! etcd 3.5 writes both as v2 requests, which 3.4 members understand; 3.6 as requests 1301 and 1300.
//! Source: etcd `server/etcdserver/server.go` (publishV3, updateClusterVersion).
use bytes::Bytes;
use varve_proto::membershippb::{
    Attributes as ProtoAttributes, ClusterMemberAttrSetRequest, ClusterVersionSetRequest,
};
use varve_proto::prost::Message as _;
use varve_raftnode::membership::{Attributes, to_json};
use varve_rpc::Status;
use varve_state::apply::compat::publishes_through_v2;
use varve_state::apply::request::{RequestKind, encode_request_of};
use varve_state::auth::Identity;
use varve_v2store::Request;

use crate::config::Config;
use crate::member::core::Core;

/// Publishes this member's name and client URLs.
pub(crate) async fn attributes(core: &Core) -> Result<(), Status> {
    let config = core.config();
    let id = core.next_request_id();
    let entry = attributes_entry(id, core.member_id(), config);
    core.propose_and_wait(id, entry).await.map(drop)
}

/// The entry that tells a member's name and client URLs, with the id of its request.
pub(crate) fn attributes_entry(id: u64, member: u64, config: &Config) -> Bytes {
    let name = config.name.clone();
    let client_urls: Vec<String> = config
        .advertise_client_urls
        .iter()
        .map(ToString::to_string)
        .collect();
    if publishes_through_v2(config.compat) {
        let path = format!("/0/members/{member:x}/attributes");
        return v2_put(id, &path, &to_json(&Attributes { name, client_urls }));
    }
    let request = ClusterMemberAttrSetRequest {
        member_id: member,
        member_attributes: Some(ProtoAttributes { name, client_urls }),
    };
    encode_request_of(
        &Identity::default(),
        RequestKind::ClusterMemberAttrSet,
        id,
        &request.encode_to_vec(),
    )
}

/// Sets the cluster version. Only the leader of this term decides it: nothing happens once there is another.
pub(crate) async fn cluster_version(core: &Core, version: &str, term: u64) -> Result<(), Status> {
    if publishes_through_v2(core.config().compat) {
        let id = core.next_request_id();
        let entry = v2_put(id, "/0/version", version);
        return core.propose_in_term(id, entry, term).await.map(drop);
    }
    let request = ClusterVersionSetRequest {
        ver: version.to_owned(),
    };
    core.process_in_term(
        RequestKind::ClusterVersionSet,
        request.encode_to_vec().into(),
        term,
    )
    .await
    .map(drop)
}

/// A write of the v2 API.
fn v2_put(id: u64, path: &str, value: &str) -> Bytes {
    let request = Request {
        id,
        method: "PUT".into(),
        path: path.into(),
        value: value.into(),
        ..Request::default()
    };
    request.encode().into()
}
