//! Which watch events carry `prev_kv`.
use varve_mvcc::WatchOptions;
use varve_mvcc::store::WatchItem;

use crate::support::{event, open, put, stream};

#[test]
fn key_recreated_in_one_transaction_has_no_prev_kv() {
    let store = open();
    let options = WatchOptions {
        prev_kv: true,
        start_revision: put(&store, "a", "1") + 1,
        ..WatchOptions::prefix("")
    };
    let (live, historical) = (stream(&store), stream(&store));
    live.watch(options.clone()).unwrap();
    let mut txn = store.write();
    txn.delete("a").unwrap();
    txn.put("a".into(), "2".into(), 0).unwrap();
    txn.end();
    put(&store, "a", "3");
    historical.watch(options).unwrap();
    while store.step_watchers() {}

    for stream in [live, historical] {
        let mut previous = Vec::new();
        for item in stream.drain(usize::MAX) {
            if let WatchItem::Events { events, .. } = item {
                previous.extend(
                    events
                        .iter()
                        .map(|bytes| event(bytes).prev_kv.map(|kv| kv.value)),
                );
            }
        }
        assert_eq!(previous, [Some("1".into()), None, Some("2".into())]);
    }
}
