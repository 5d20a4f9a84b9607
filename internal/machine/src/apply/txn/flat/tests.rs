use proptest::prelude::*;
use varve_proto::etcdserverpb::compare::TargetUnion;
use varve_proto::etcdserverpb::request_op::Request;
use varve_proto::etcdserverpb::{RequestOp, TxnRequest};

use super::*;

/// Transactions in transactions, with a put in the innermost, encoded. Made from the inside, since an
/// encoder would call itself.
pub(crate) fn nested_puts(depth: usize) -> Bytes {
    // The heads of all fields, innermost first, each written backwards.
    let mut reversed = vec![b'k', 1, 0x0a];
    let wrap = |reversed: &mut Vec<u8>, field: u32| {
        let mut head = bytes::BytesMut::new();
        wire::put_len_delimited_head(&mut head, field, reversed.len());
        reversed.extend(head.iter().rev());
    };
    wrap(&mut reversed, 2);
    wrap(&mut reversed, 2);
    for _ in 1..depth {
        wrap(&mut reversed, 4);
        wrap(&mut reversed, 2);
    }
    reversed.reverse();
    reversed.into()
}

/// The request again, nested.
fn nest(txn: &FlatTxn, place: usize) -> TxnRequest {
    let level = &txn.levels()[place];
    let branch = |ops: &[Op]| {
        let ops = ops.iter().map(|op| {
            let request = match op {
                Op::Range(range) => Some(Request::RequestRange(range.clone())),
                Op::Put(put) => Some(Request::RequestPut(put.clone())),
                Op::DeleteRange(delete) => Some(Request::RequestDeleteRange(delete.clone())),
                Op::Txn(inner) => Some(Request::RequestTxn(nest(txn, *inner))),
                Op::Nothing => None,
            };
            RequestOp { request }
        });
        ops.collect()
    };
    TxnRequest {
        compare: level.compare.clone(),
        success: branch(&level.success),
        failure: branch(&level.failure),
    }
}

fn leaf_op() -> impl Strategy<Value = Option<Request>> {
    let bytes = || prop::collection::vec(any::<u8>(), 0..5).prop_map(Bytes::from);
    prop_oneof![
        Just(None),
        (bytes(), any::<i64>()).prop_map(|(key, revision)| {
            Some(Request::RequestRange(RangeRequest {
                key,
                revision,
                ..RangeRequest::default()
            }))
        }),
        (bytes(), bytes(), any::<bool>()).prop_map(|(key, value, prev_kv)| {
            Some(Request::RequestPut(PutRequest {
                key,
                value,
                prev_kv,
                ..PutRequest::default()
            }))
        }),
        (bytes(), bytes()).prop_map(|(key, range_end)| {
            Some(Request::RequestDeleteRange(DeleteRangeRequest {
                key,
                range_end,
                prev_kv: false,
            }))
        }),
    ]
}

fn txn(ops: impl Strategy<Value = Option<Request>> + Clone) -> impl Strategy<Value = TxnRequest> {
    let ops = || prop::collection::vec(ops.clone().prop_map(|request| RequestOp { request }), 0..4);
    let compare = (0..4, any::<i64>()).prop_map(|(result, version)| Compare {
        result,
        key: Bytes::from_static(b"c"),
        target_union: Some(TargetUnion::Version(version)),
        ..Compare::default()
    });
    let compare = prop::collection::vec(compare, 0..3);
    (compare, ops(), ops()).prop_map(|(compare, success, failure)| TxnRequest {
        compare,
        success,
        failure,
    })
}

proptest! {
    #[test]
    fn a_transaction_read_flat_is_the_one_prost_reads(
        request in txn(leaf_op().prop_recursive(6, 60, 4, |inner| {
            txn(inner).prop_map(|txn| Some(Request::RequestTxn(txn)))
        }).boxed())
    ) {
        let flat = FlatTxn::decode(&request.encode_to_vec().into()).unwrap();
        prop_assert_eq!(nest(&flat, 0), request);
    }

    #[test]
    fn what_prost_reads_is_read(bytes in prop::collection::vec(any::<u8>(), 0..40)) {
        let bytes = Bytes::from(bytes);
        let ours = FlatTxn::decode(&bytes);
        prop_assert!(ours.is_ok() || TxnRequest::decode(bytes).is_err());
    }
}
