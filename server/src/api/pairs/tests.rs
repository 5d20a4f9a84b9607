use std::sync::Arc as StdArc;

use varve_backend::MemoryEngine;
use varve_mvcc::store::{SortOrder, SortTarget, Store};

use super::*;

/// Keys `k00` to `k49` with values of all lengths, each written three times and some deleted again.
fn store() -> Store {
    let store = Store::open_engine(StdArc::new(MemoryEngine::new())).unwrap();
    for round in 0..3 {
        for key in 0..50 {
            let mut txn = store.write();
            let key = format!("k{key:02}");
            if round == 2 && key.ends_with('7') {
                txn.delete_range(&key.into(), &Bytes::new()).unwrap();
            } else {
                let value = "v".repeat(key.len() * 40 * round);
                txn.put(key.into(), value.into(), 0).unwrap();
            }
            txn.end();
        }
    }
    store
}

#[test]
fn a_range_in_steps_is_the_same_as_at_once() {
    let store = store();
    let view = store.read();
    let all = RangeOptions::prefix("k");
    let newest_first = RangeOptions {
        sort: SortOrder::Descend,
        target: SortTarget::Mod,
        ..all.clone()
    };
    let recent = RangeOptions {
        min_mod_revision: 60,
        ..all.clone()
    };
    for options in [all, newest_first, recent] {
        for revision in [0, 40, 90, 140] {
            for limit in [0, 1, 16, 17, 45, 50, 100] {
                for step_bytes in [1, 700, 1 << 20] {
                    let options = RangeOptions {
                        revision,
                        limit,
                        ..options.clone()
                    };
                    let expected = view.range(&options).unwrap();
                    let found = Pairs::find(view.clone(), &options, step_bytes).unwrap();
                    let (mut pairs, extent) = found;
                    let mut loaded = Vec::new();
                    loop {
                        let next = pairs.load().unwrap();
                        if next.is_empty() {
                            break;
                        }
                        loaded.extend(next);
                    }
                    assert_eq!(loaded, expected.kvs, "{options:?}");
                    let Extent {
                        revision,
                        count,
                        more,
                    } = extent;
                    let told = (revision, count, more);
                    let expected = (expected.revision, expected.count, expected.more);
                    assert_eq!(told, expected, "{options:?}");
                }
            }
        }
    }
}
