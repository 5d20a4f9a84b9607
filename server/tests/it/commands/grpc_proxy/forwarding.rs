//! Calls that a gRPC proxy forwards unchanged.
use varve_client::proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, RangeRequest, RequestOp,
    TxnRequest, request_op::Request,
};
use varve_client::proto::prost::Message as _;
use varve_client::proto::v3electionpb::LeaderRequest;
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

#[test]
fn leases_are_renewed_while_forwarded_calls_hold_all_streams() {
    let mut proxied = proxied(&[]);
    proxied.server.stop();
    let limit = "--max-concurrent-streams=1".to_owned();
    proxied.member.flags.push(limit);
    let server = proxied.member.start();
    block_on(async {
        let through = client(&proxied.address);
        let request = LeaseGrantRequest { ttl: 600, id: 1 };
        through.lease_grant(request).await.unwrap();
        client(&server.url()).put("e/1", "leader").await.unwrap();
        let observe = Method::once("/v3electionpb.Election/Observe");
        let request = LeaderRequest { name: "e".into() }.encode_to_vec();
        let observer = through.call_for_many::<()>(observe, &request).await;
        let _observer = observer.unwrap();

        let method = Method::once("/etcdserverpb.Lease/LeaseKeepAlive");
        let stream = through.exchange::<LeaseKeepAliveResponse>(method);
        let mut stream = stream.await.unwrap();
        stream.send(&LeaseKeepAliveRequest { id: 1 });
        assert_eq!(stream.next().await.unwrap().unwrap().ttl, 600);
    });
}
