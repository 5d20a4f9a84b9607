use std::sync::Arc;

use varve_backend::MemoryEngine;
use varve_proto::etcdserverpb::{RequestOp, TxnRequest, request_op::Request};

use super::*;

#[test]
fn a_request_is_charged_for_the_keys_that_it_visits() {
    let store = Store::open_engine(Arc::new(MemoryEngine::new())).unwrap();
    let mut write = store.write();
    for i in 0..100 {
        write
            .put(format!("a{i}").into(), vec![0; 1000].into(), 0)
            .unwrap();
    }
    write.end();
    let page = RangeRequest {
        key: "a".into(),
        range_end: "b".into(),
        limit: 10,
        ..RangeRequest::default()
    };
    let demand = Demand::range(&store.read(), &page);
    assert_eq!((demand.keys(), demand.read_bytes / 1000), (10, 10));
    let past = RangeRequest {
        revision: 2,
        ..page.clone()
    };
    let demand = Demand::range(&store.read(), &past);
    assert_eq!(
        (demand.read_keys, demand.scanned_keys),
        (10, PAST_RANGE_KEYS)
    );
    let get = RequestOp {
        request: Some(Request::RequestRange(RangeRequest {
            key: "a1".into(),
            ..RangeRequest::default()
        })),
    };
    let gets = TxnRequest {
        success: vec![get; 20],
        ..TxnRequest::default()
    };
    assert_eq!(
        Demand::txn(&store, &FlatTxn::from(&gets), 0).read_bytes / 1000,
        20
    );
    for whole in [
        RangeRequest {
            sort_target: SortTarget::Value.into(),
            ..page.clone()
        },
        RangeRequest {
            min_mod_revision: 1,
            ..page.clone()
        },
    ] {
        assert_eq!(Demand::range(&store.read(), &whole).keys(), 100);
    }

    let keys_only = RangeRequest {
        keys_only: true,
        ..page
    };
    let demand = Demand::range(&store.read(), &keys_only);
    assert_eq!((demand.read_keys, demand.scanned_keys), (0, 10));

    let delete = DeleteRangeRequest {
        key: "a".into(),
        range_end: "\0".into(),
        prev_kv: false,
    };
    assert_eq!(Demand::delete(&store, &delete, 0).written_keys, 100);
    let inner = TxnRequest {
        compare: vec![Compare {
            key: "a".into(),
            range_end: "b".into(),
            ..Compare::default()
        }],
        failure: vec![RequestOp {
            request: Some(Request::RequestDeleteRange(delete)),
        }],
        ..TxnRequest::default()
    };
    let outer = TxnRequest {
        success: vec![RequestOp {
            request: Some(Request::RequestTxn(inner)),
        }],
        ..TxnRequest::default()
    };
    let demand = Demand::txn(&store, &FlatTxn::from(&outer), 0);
    assert_eq!(
        (demand.read_keys, demand.scanned_keys, demand.written_keys),
        (0, 100, 100)
    );
    let by_value = TxnRequest {
        compare: vec![Compare {
            target: CompareTarget::Value.into(),
            key: "a".into(),
            range_end: "b".into(),
            ..Compare::default()
        }],
        ..TxnRequest::default()
    };
    let demand = Demand::txn(&store, &FlatTxn::from(&by_value), 0);
    assert_eq!((demand.read_keys, demand.read_bytes / 100_000), (100, 1));
}
