//! The memory that calls need follows their own data.

use std::sync::Arc;

use varve_backend::{Batch, Bucket, Engine as _, MemoryEngine};
use varve_mvcc::{Db, EngineKind, WriteBatch};

use super::metered::cost_of;
use super::support::Fixture;

#[test]
fn a_commit_in_memory_does_not_copy_the_database() {
    let cost = |keys: u32| {
        let (engine, mut batch) = (MemoryEngine::new(), Batch::new());
        let put = |batch: &mut Batch, n: u32| {
            batch.put(Bucket::new("a"), n.to_string().into(), "".into());
        };
        (0..keys).for_each(|n| put(&mut batch, n));
        engine.commit(&batch).unwrap();
        let mut batch = Batch::new();
        put(&mut batch, 7);
        cost_of(|| engine.commit(&batch).unwrap()).peak_bytes
    };
    assert!(cost(30_000) < 3 * cost(300));
}

#[test]
fn a_put_costs_the_same_at_a_hundred_times_the_keys_without_files() {
    let constructors: [fn() -> varve_mvcc::Result<Db>; 3] = [
        Db::in_memory,
        || Db::options().retain_revisions(0).in_memory(),
        || Db::options().open_engine(Arc::new(MemoryEngine::new())),
    ];
    for open in constructors {
        let cost = |keys: u32| {
            let db = open().unwrap();
            db.transaction(|tx| (0..keys).try_for_each(|n| tx.put(n.to_string(), "page")))
                .unwrap();
            // The background thread may do any one commit, and the first put frees what the transaction has left.
            let mut costs: Vec<_> = (0..41)
                .map(|_| cost_of(|| _ = db.put("7", "").unwrap()).allocations)
                .collect();
            costs.sort_unstable();
            costs[30]
        };
        let (small, large) = (cost(300), cost(30_000));
        assert!(large < 2 * small + 50, "{small} became {large}");
    }
}

/// Appends to a few lists, and now and then adds a key that would keep its buffer alive.
fn append_to_lists(mut put: impl FnMut(String, &[u8])) {
    let mut list = Vec::new();
    for n in 0..4000_u32 {
        list.extend(n.to_be_bytes());
        put(format!("list/{}", n % 3), &list);
        put(format!("item/{n}"), b"");
    }
}

#[test]
fn replaced_values_take_neither_memory_nor_disk_space() {
    let fixture = Fixture::new(EngineKind::Btree);
    let db = fixture.open();
    fixture
        .disk
        .limit_space(Some(fixture.disk.used_bytes() + (8 << 20)));
    let (mut tx, mut batch) = (db.begin().unwrap(), WriteBatch::new());
    tx.put("first", "old").unwrap();
    let mut earlier = None;
    let costs = [
        cost_of(|| append_to_lists(|key, value| batch.put(key, value).unwrap())),
        cost_of(|| {
            let view = db.keyspace("a").in_transaction_ref(&tx);
            view.put("list/0", "old").unwrap();
            let mut pairs = view.range(..).unwrap();
            append_to_lists(|key, value| view.put(key, value).unwrap());
            earlier = pairs.next();
        }),
    ];
    assert!(costs.iter().all(|it| it.peak_bytes < 3 << 20), "{costs:?}");
    assert_eq!(earlier.unwrap().unwrap(), ("list/0".into(), "old".into()));
    tx.commit().unwrap();
    db.write(batch).unwrap();
    let db = fixture.crashed().open();
    let len = db.len().unwrap() + db.keyspace("a").len().unwrap();
    assert_eq!(len, 1 + 2 * 4003);
    let list: Vec<_> = (0..4000_u32).flat_map(u32::to_be_bytes).collect();
    assert_eq!(db.get("list/0").unwrap().unwrap(), list);
    assert_eq!(db.keyspace("a").get("list/0").unwrap().unwrap(), list);
}

#[test]
fn what_a_transaction_has_read_keeps_no_replaced_values() {
    let db = Db::in_memory().unwrap();
    let (mut tx, mut kept) = (db.begin().unwrap(), Vec::new());
    let cost = cost_of(|| {
        append_to_lists(|key, value| {
            tx.put(&key, value).unwrap();
            if value.is_empty() {
                tx.put(&key, "small").unwrap();
                let pair = tx.range(&key[..]..).unwrap().next().unwrap().unwrap();
                kept.push((tx.get(&key).unwrap(), tx.get_pair(&key).unwrap(), pair));
            }
        });
    });
    assert!(cost.peak_bytes < 5 << 20, "{cost:?}");
}
