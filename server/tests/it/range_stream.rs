//! RangeStream: its pieces make up what Range answers. etcd has it since 3.7, where these tests hold as well.

use bytes::Bytes;
use tonic::{Code, Status};
use varve_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use varve_proto::etcdserverpb::{CompactionRequest, PutRequest, RangeRequest, RangeResponse};

use crate::client::{Client, assert_refused, block_on, everything, get, op_put, put, txn};
use crate::harness::{Member, scratch};

/// The pieces of an answer, as they came.
async fn pieces(client: &mut Client, request: RangeRequest) -> Result<Vec<RangeResponse>, Status> {
    let mut stream = client.kv.range_stream(request).await?.into_inner();
    let mut pieces = Vec::new();
    while let Some(piece) = stream.message().await? {
        pieces.push(piece.range_response.unwrap());
    }
    Ok(pieces)
}

/// What protobuf's merge makes of them. Only the last may hold more than pairs.
fn merged(pieces: Vec<RangeResponse>) -> RangeResponse {
    let mut whole = RangeResponse::default();
    let last = pieces.len() - 1;
    for (n, piece) in pieces.into_iter().enumerate() {
        assert_eq!(piece.header.is_some(), n == last);
        whole.kvs.extend(piece.kvs);
        (whole.header, whole.more, whole.count) = (piece.header, piece.more, piece.count);
    }
    whole
}

#[test]
fn the_pieces_make_up_the_answer_of_a_range() {
    let dir = scratch();
    let member = Member::new(dir.path());
    let server = member.start();
    block_on(async {
        let mut client = Client::connect(&server).await;
        pieces(&mut client, get("k")).await.unwrap();
        for n in 0..30 {
            let pairs = (0..100).map(|m| {
                op_put(PutRequest {
                    value: vec![b'v'; 1500].into(),
                    ..put(&format!("k{n:02}{m:02}"), "")
                })
            });
            client.kv.txn(txn(pairs)).await.unwrap();
        }
        // Its version makes it the last of the first few.
        let raised = txn([op_put(put("k0000", "again"))]);
        client.kv.txn(raised).await.unwrap();
        let all = everything();
        let one = Bytes::from_static(b"k0000");
        for request in [
            all.clone(),
            RangeRequest {
                limit: 2500,
                ..all.clone()
            },
            RangeRequest {
                limit: 3000,
                ..all.clone()
            },
            RangeRequest {
                keys_only: true,
                ..all.clone()
            },
            RangeRequest {
                count_only: true,
                ..all.clone()
            },
            RangeRequest {
                count_only: true,
                limit: 2,
                ..all.clone()
            },
            RangeRequest {
                revision: 7,
                ..all.clone()
            },
            RangeRequest {
                key: one,
                range_end: Bytes::new(),
                ..all.clone()
            },
            get("nothing"),
            RangeRequest {
                sort_target: SortTarget::Version.into(),
                range_end: Bytes::from_static(b"k0005"),
                ..get("k0000")
            },
        ] {
            let expected = client.kv.range(request.clone()).await.unwrap().into_inner();
            let pieces = pieces(&mut client, request.clone()).await.unwrap();
            // 3,000 pairs of 1.5 KB do not go into one message.
            assert!(pieces.len() > 1 || expected.kvs.len() < 700 || request.keys_only);
            assert!(merged(pieces) == expected, "{request:?}");
        }
        let sorted = RangeRequest {
            sort_order: SortOrder::Descend.into(),
            sort_target: SortTarget::Key.into(),
            ..all.clone()
        };
        let text = "RangeStream does not support custom sort orders";
        assert_refused(pieces(&mut client, sorted).await, Code::Unimplemented, text);
        let compaction = CompactionRequest {
            revision: 9,
            physical: false,
        };
        client.kv.compact(compaction).await.unwrap();
        let text = "etcdserver: mvcc: required revision has been compacted";
        let old = RangeRequest { revision: 8, ..all };
        assert_refused(pieces(&mut client, old).await, Code::OutOfRange, text);
    });
    server.stop();
}
