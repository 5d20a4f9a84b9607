use bytes::{BufMut, BytesMut};
use varve_proto::etcdserverpb::{PutRequest, RequestHeader, TxnRequest};
use varve_proto::prost::Message as _;

use super::super::request::encode_request;
use super::super::txn::{Op, nested_puts};
use super::*;

/// An unknown field that holds groups in groups.
fn groups(depth: usize) -> Vec<u8> {
    [vec![15 << 3 | 3; depth], vec![15 << 3 | 4; depth]].concat()
}

#[test]
fn a_transaction_is_read_however_deep_it_is_nested() {
    for depth in [1, 49, 60, 127, 200_000] {
        let data = encode_request(RequestKind::Txn, 77, &nested_puts(depth));
        let asked = v3(&data).unwrap();
        assert_eq!(asked.header.id, 77);
        let Request::Txn(txn) = asked.request else {
            panic!("{:?}", asked.request);
        };
        assert_eq!(txn.levels().len(), depth);
        assert!(matches!(
            txn.levels().last().unwrap().success[..],
            [Op::Put(_)]
        ));
    }
}

#[test]
fn unknown_groups_are_skipped_however_deep_they_are() {
    let put = PutRequest {
        key: Bytes::from_static(b"k"),
        ..PutRequest::default()
    };
    let op = [&[0x12, 0x03, 0x0a, 0x01, b'k'][..], &groups(100_000)].concat();
    let mut txn = BytesMut::new();
    wire::put_len_delimited(&mut txn, 2, &op);
    txn.put_slice(&groups(300));
    for (kind, request) in [
        (
            RequestKind::Put,
            [put.encode_to_vec(), groups(100_000)].concat(),
        ),
        (RequestKind::Txn, txn.to_vec()),
    ] {
        let asked = v3(&encode_request(kind, 1, &request)).unwrap();
        let found = match asked.request {
            Request::Put(put) => Some(put),
            Request::Txn(txn) => txn.operations().find_map(|op| match op {
                Op::Put(put) => Some(put.clone()),
                _ => None,
            }),
            Request::Other(_) => None,
        };
        assert_eq!(found, Some(put.clone()), "{kind:?}");
    }
}

/// Go checks no string of a proto2 message, and gogo none at all.
#[test]
fn strings_that_are_no_text_are_read() {
    fn check(shape: &Shape, wrap: &dyn Fn(&[u8]) -> Vec<u8>) -> usize {
        let mut count = 0;
        for &field in shape.texts {
            let mut message = BytesMut::new();
            wire::put_len_delimited(&mut message, field, b"a\xff\xfez");
            let asked = v3(&wrap(&message).into()).unwrap();
            let seen = format!("{:?}", asked.request);
            assert!(seen.contains("a\u{fffd}\u{fffd}z"), "field {field}: {seen}");
            count += 1;
        }
        for (field, inner) in shape.messages {
            count += check(inner, &|content| {
                let mut message = BytesMut::new();
                wire::put_len_delimited(&mut message, *field, content);
                wrap(&message)
            });
        }
        count
    }
    assert_eq!(check(&V3_REQUEST, &<[u8]>::to_vec), 29);
}

#[test]
fn requests_of_both_apis_are_told_apart() {
    // A path in a URL may be any bytes.
    for path in [&b"/1/a?b"[..], b"/1/a\xffb"] {
        let request = V2Request {
            id: 5,
            method: "QGET".into(),
            path: path.into(),
            prev_value: "x".into(),
            ..V2Request::default()
        };
        let data = request.encode();
        assert!(v3(&data.clone().into()).is_err());
        assert_eq!(v2(&data), Ok(request.clone()));
        let mut inside = BytesMut::new();
        wire::put_len_delimited(&mut inside, V2, &data);
        let inside = inside.freeze();
        let request_inside = v3(&inside).unwrap().request;
        assert!(matches!(request_inside, Request::Other(other) if other.v2.is_some()));
        assert_eq!(v2_inside(&inside), Ok(request));
    }
}

#[test]
fn who_asked_stands_beside_every_request() {
    // Where there is no header, an old etcd wrote the id on its own.
    let header = RequestHeader {
        id: 9,
        // Go checks no string.
        username: Bytes::from_static(b"u\xff"),
        auth_revision: 3,
    };
    let id_alone = RequestHeader {
        id: 8,
        ..RequestHeader::default()
    };
    for (stored, expected) in [(Some(header.clone()), &header), (None, &id_alone)] {
        let nothing = InternalRaftRequest {
            header: stored,
            id: 8,
            ..InternalRaftRequest::default()
        };
        let put = InternalRaftRequest {
            put: Some(PutRequest::default()),
            ..nothing.clone()
        };
        let txn = InternalRaftRequest {
            txn: Some(TxnRequest::default()),
            ..nothing.clone()
        };
        for request in [nothing, put, txn] {
            let asked = v3(&request.encode_to_vec().into()).unwrap();
            assert_eq!(&asked.header, expected, "{request:?}");
            let is_same = match &asked.request {
                Request::Put(put) => request.put.as_ref() == Some(put),
                Request::Txn(txn) => request.txn.as_ref().map(FlatTxn::from).as_ref() == Some(txn),
                Request::Other(other) => {
                    let without = InternalRaftRequest {
                        header: None,
                        ..request.clone()
                    };
                    **other == without && without.put.is_none() && without.txn.is_none()
                }
            };
            assert!(is_same, "{asked:?} of {request:?}");
        }
    }
}

#[test]
fn a_usual_transaction_decodes_alike_on_both_paths() {
    let mut put = BytesMut::new();
    wire::put_len_delimited(&mut put, 2, b"\x0a\x01k");
    let mut txn = BytesMut::new();
    wire::put_len_delimited(&mut txn, 2, &put);
    let usual = encode_request(RequestKind::Txn, 77, &txn);
    let general = v3_with(&usual, Mistyped::Reject).unwrap();
    assert_eq!(
        format!("{:?}", as_usual(&usual).unwrap()),
        format!("{general:?}")
    );

    let truncated = encode_request(RequestKind::Txn, 77, &txn[..txn.len() - 1]);
    assert!(as_usual(&truncated).is_none());
    assert!(v3(&truncated).is_err());
}

#[test]
fn a_put_with_anything_unusual_about_it_is_the_same_put() {
    let request = PutRequest {
        key: Bytes::from_static(b"k"),
        value: Bytes::from(vec![7; 300]),
        lease: -5,
        prev_kv: true,
        ..PutRequest::default()
    };
    let who = RequestHeader {
        id: 77,
        ..RequestHeader::default()
    };
    let usual = encode_request(RequestKind::Put, 77, &request.encode_to_vec());
    assert!(as_usual(&usual).is_some());
    let mut unknown_field = BytesMut::from(&usual[..]);
    wire::put_uint64(&mut unknown_field, 77, 1);
    let unknown_inside = [&request.encode_to_vec()[..], &[0x78, 1]].concat();
    let header_first = {
        let mut data = BytesMut::new();
        wire::put_len_delimited(&mut data, HEADER_FIELD, &who.encode_to_vec());
        wire::put_len_delimited(&mut data, 4, &request.encode_to_vec());
        data.freeze()
    };
    let unusual = [
        unknown_field.freeze(),
        encode_request(RequestKind::Put, 77, &unknown_inside),
        header_first,
    ];
    for data in unusual {
        assert!(as_usual(&data).is_none());
        let asked = v3(&data).unwrap();
        assert_eq!(asked.header, who);
        assert!(matches!(asked.request, Request::Put(put) if put == request));
    }
}
