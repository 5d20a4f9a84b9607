use varve_backend_btree::BtreeOptions;
use varve_vfs::SimFs;

use super::*;

#[test]
fn a_record_waits_until_the_engine_has_the_unlogged_revision_before_it() {
    let fs = SimFs::new().shared();
    let engine = BtreeEngine::open_unverified(fs.clone(), "/db", BtreeOptions::default());
    let engine = Arc::new(engine.unwrap());
    let log = WalLog::new(fs, &engine, true);
    log.bind(Lineage {
        session: 2,
        parent: 1,
        base_revision: 1,
    });
    log.remove().unwrap();
    let push = |revision, unlogged, in_engine| {
        log.push(
            revision,
            EncodedWrites::with_capacity(0, 0),
            unlogged,
            in_engine,
        );
    };
    let revisions = || -> Vec<_> {
        let records = log.read().unwrap().records;
        records.iter().map(|record| record.revision).collect()
    };

    // The writer of revision 2 gets its turn after the engine has committed that, and revision 3 has bypassed the log.
    push(2, 0, 1);
    push(4, 3, 2);
    assert!(log.sync(2, 1).unwrap());
    assert_eq!(revisions(), [0_i64; 0]);

    assert!(log.sync(4, 3).unwrap());
    assert_eq!(revisions(), [4]);
}

#[test]
fn writes_are_encoded_as_etcds_transaction() {
    use varve_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, TxnRequest};

    let (mut writes, mut txn) = (EncodedWrites::with_capacity(0, 0), TxnRequest::default());
    // These lengths cross the sizes at which each nested length takes another byte.
    for len in (0..140).chain(16_360..16_390) {
        let (key, value) = (bytes::Bytes::from("key"), bytes::Bytes::from(vec![7; len]));
        let lease = [0, 1, i64::MAX, -1][len % 4];
        writes.push(&key, Some(&value), lease);
        writes.push(&value, None, 0);
        let delete = DeleteRangeRequest {
            key: value.clone(),
            ..DeleteRangeRequest::default()
        };
        let put = PutRequest {
            key,
            value,
            lease,
            ..PutRequest::default()
        };
        let requests = [
            Request::RequestPut(put),
            Request::RequestDeleteRange(delete),
        ];
        txn.success.extend(requests.map(|request| RequestOp {
            request: Some(request),
        }));
    }
    let request = InternalRaftRequest {
        txn: Some(txn),
        ..InternalRaftRequest::default()
    };
    assert!(writes.finish(|_| ()) == request.encode_to_vec());
}
