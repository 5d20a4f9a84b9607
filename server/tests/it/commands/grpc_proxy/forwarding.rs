//! Calls that a gRPC proxy forwards unchanged.
use varve_client::proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest, request_op::Request};
use varve_client::proto::prost::Message as _;
use varve_client::{Method, put};

use super::{block_on, client, proxied};

#[test]
fn a_deeply_nested_transaction_is_applied_and_invalidates_the_cache() {
    let proxied = proxied(&[]);
    block_on(async {
        let through = client(&proxied.address);
        let read = RangeRequest {
            key: "a".into(),
            serializable: true,
            ..RangeRequest::default()
        };
        assert_eq!(through.range(read.clone()).await.unwrap().count, 0);
        let nest = |request| TxnRequest {
            success: vec![RequestOp {
                request: Some(request),
            }],
            ..TxnRequest::default()
        };
        let mut txn = nest(Request::RequestPut(put("a", "1")));
        for _ in 0..60 {
            txn = nest(Request::RequestTxn(txn));
        }
        let message = txn.encode_to_vec();
        let method = Method::once("/etcdserverpb.KV/Txn");
        through.call(method, &message).await.unwrap();
        assert_eq!(through.range(read).await.unwrap().count, 1);
    });
}
