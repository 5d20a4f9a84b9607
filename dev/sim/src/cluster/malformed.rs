//! Invalid requests, which a member must reject without logging them.
use bytes::{Bytes, BytesMut};
use varve_proto::etcdserverpb::{InternalRaftRequest, RequestHeader};
use varve_proto::prost::Message as _;
use varve_proto::raftpb::{Entry, EntryType};
use varve_proto::rpc::Method;
use varve_proto::wire::{self, Fields};
use varve_server::stepped::{Call, Member, ROOT};

use super::fault_bugs::FaultBug;
use crate::check::{Checked, Property, Violation};

const HEADER_FIELD: u32 = 100;

/// The method, its field in the entry, and the message.
const REQUESTS: [(Method, u32, &[u8]); 6] = [
    (Method::LeaseRevoke, 9, b"\x0a\x04text"),
    (Method::Put, 4, b"\x0a\x09short"),
    (Method::DeleteRange, 5, b"\x0a\x00\x12\x00"),
    (Method::UserGet, 1102, b"\x0a\x04caf\xe9"),
    (Method::RoleAdd, 1200, b"\x0a\x01r\x08\x01"),
    (
        Method::RoleGrantPermission,
        1203,
        b"\x0a\x04root\x12\x06\x12\x01b\x1a\x01a",
    ),
];

/// Begins the invalid request that accompanies the client request with this `number`.
pub(super) fn send(member: &Member, number: u64, bug: Option<FaultBug>) -> Option<Call> {
    let (method, field, message) = REQUESTS[usize::try_from(number).unwrap_or(0) % REQUESTS.len()];
    if bug == Some(FaultBug::UnvalidatedProposal) {
        let header = RequestHeader {
            id: number,
            ..RequestHeader::default()
        };
        let mut entry = BytesMut::new();
        wire::put_len_delimited(&mut entry, field, message);
        wire::put_len_delimited(&mut entry, HEADER_FIELD, &header.encode_to_vec());
        let _rejected = member.node().propose(number, entry.freeze());
        return None;
    }
    Some(member.call_encoded(ROOT, method, Bytes::from_static(message)))
}

/// Every v3 entry must be canonical, because etcd's releases disagree about other encodings.
pub(super) fn check_canonical(entry: &Entry) -> Checked {
    let data = entry.data.clone().unwrap_or_default();
    let is_v3 = entry.r#type() == EntryType::EntryNormal
        && Fields::new(&data)
            .flatten()
            .any(|field| field.number == HEADER_FIELD);
    match InternalRaftRequest::decode(data.clone()) {
        _ if !is_v3 => Ok(()),
        Ok(request) if request.encode_to_vec() == data => Ok(()),
        Err(error) if error.to_string().contains("recursion limit") => Ok(()),
        _ => {
            let what = format!("entry {} is not canonical: {data:?}", entry.index);
            Err(Violation::new(Property::StateMachineSafety, what))
        }
    }
}
