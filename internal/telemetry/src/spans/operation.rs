//! What a call does, as the span within its own tells it: since etcd 3.7.
//!
//! Source: etcd `server/etcdserver/{v3_server,tracing}.go` of 3.7.

use bytes::Bytes;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use varve_proto::etcdserverpb::request_op::Request;
use varve_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest,
    RangeRequest, RequestOp, TxnRequest,
};
use varve_proto::prost::Message as _;
use varve_proto::rpc::Method;

use super::attribute;

/// Name and attributes of the operation that a call asks for; none for calls without such a span, and for messages that
/// cannot be read.
pub(super) fn of(method: Method, message: &Bytes) -> Option<(&'static str, Vec<KeyValue>)> {
    let message = message.clone();
    Some(match method {
        Method::Range => ("range", {
            let range = RangeRequest::decode(message).ok()?;
            let mut attributes = listed(&range);
            attributes.push(attribute::flag("keys_only", range.keys_only));
            attributes
        }),
        Method::RangeStream => {
            let range = RangeRequest::decode(message).ok()?;
            ("range_streaming", listed(&range))
        }
        Method::Put => {
            let put = PutRequest::decode(message).ok()?;
            ("put", vec![attribute::text("key", &text(&put.key))])
        }
        Method::DeleteRange => {
            let delete = DeleteRangeRequest::decode(message).ok()?;
            ("delete_range", keys(&delete.key, &delete.range_end).into())
        }
        Method::Txn => ("txn", txn(&TxnRequest::decode(message).ok()?)),
        Method::Compact => {
            let compact = CompactionRequest::decode(message).ok()?;
            let attributes = vec![
                attribute::flag("is_physical", compact.physical),
                attribute::number("rev", compact.revision),
            ];
            ("compact", attributes)
        }
        Method::LeaseGrant => {
            let grant = LeaseGrantRequest::decode(message).ok()?;
            let attributes = vec![
                attribute::number("id", grant.id),
                attribute::number("ttl", grant.ttl),
            ];
            ("lease_grant", attributes)
        }
        Method::LeaseRevoke => {
            let revoke = LeaseRevokeRequest::decode(message).ok()?;
            ("lease_revoke", vec![attribute::number("id", revoke.id)])
        }
        _ => return None,
    })
}

fn listed(range: &RangeRequest) -> Vec<KeyValue> {
    let mut attributes = Vec::from(keys(&range.key, &range.range_end));
    attributes.extend([
        attribute::number("rev", range.revision),
        attribute::number("limit", range.limit),
        attribute::flag("count_only", range.count_only),
    ]);
    attributes
}

fn keys(begin: &[u8], end: &[u8]) -> [KeyValue; 2] {
    [
        attribute::text("range_begin", &text(begin)),
        attribute::text("range_end", &text(end)),
    ]
}

fn txn(txn: &TxnRequest) -> Vec<KeyValue> {
    let compared = txn.compare.iter().map(|compare| &compare.key);
    let done = txn.success.iter().filter_map(key);
    let kind = txn.success.iter().find_map(kind).unwrap_or_default();
    let lease = txn.success.iter().find_map(lease).unwrap_or(-1);
    let mut operations = txn.success.iter().chain(&txn.failure);
    let only_reads =
        operations.all(|operation| matches!(operation.request, Some(Request::RequestRange(_))));
    let count = |items: usize| i64::try_from(items).unwrap_or(i64::MAX);
    vec![
        attribute::text("compare_first_key", &first(compared)),
        attribute::text("success_first_key", &first(done)),
        attribute::text("success_first_type", kind),
        attribute::number("success_first_lease", lease),
        attribute::number("compare_len", count(txn.compare.len())),
        attribute::number("success_len", count(txn.success.len())),
        attribute::number("failure_len", count(txn.failure.len())),
        attribute::flag("read_only", only_reads),
    ]
}

/// The first key that is not empty.
fn first<'a>(mut keys: impl Iterator<Item = &'a Bytes>) -> String {
    keys.find(|key| !key.is_empty())
        .map_or_default(|key| text(key))
}

fn kind(operation: &RequestOp) -> Option<&'static str> {
    Some(match operation.request.as_ref()? {
        Request::RequestPut(_) => "put",
        Request::RequestRange(_) => "range",
        Request::RequestDeleteRange(_) => "delete_range",
        Request::RequestTxn(_) => "txn",
    })
}

fn lease(operation: &RequestOp) -> Option<i64> {
    match operation.request.as_ref()? {
        Request::RequestPut(put) => Some(put.lease),
        _ => None,
    }
}

fn key(operation: &RequestOp) -> Option<&Bytes> {
    match operation.request.as_ref()? {
        Request::RequestPut(put) => Some(&put.key),
        Request::RequestRange(range) => Some(&range.key),
        Request::RequestDeleteRange(delete) => Some(&delete.key),
        Request::RequestTxn(_) => None,
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
